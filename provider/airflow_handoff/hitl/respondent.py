"""The model of a user who may answer or has answered."""

from __future__ import annotations

import functools
from collections.abc import Iterable, Mapping
from typing import Any

from pydantic import BaseModel, ConfigDict, model_validator


class Respondent(BaseModel):
    """An assignee or respondent: the auth manager's user ID as a string, and a display name."""

    model_config = ConfigDict(defer_build=True, frozen=True, coerce_numbers_to_str=True)

    id: str
    name: str

    @model_validator(mode="before")
    @classmethod
    def _fill_id_and_name(cls, value: Any) -> Any:
        if type(value) is dict and "id" in value and "name" in value:  # The stored form.
            return value
        if isinstance(value, Mapping):
            user = value.get("id", value.get("name"))
            return {"id": user, "name": value.get("name", user)}
        if isinstance(value, Respondent):
            return value
        return {"id": value, "name": value}

    @classmethod
    def from_value(cls, value: object) -> Respondent:
        """Create a respondent from an ID, or from a mapping with an ID or a name."""
        return cls.model_validate(value)

    @property
    def known_by(self) -> frozenset[str]:
        """The identifiers that refer to this user: the ID, and the name unless it is numeric.

        Many auth managers use sequential IDs, so a numeric name could be another user's ID.
        """
        return _list_identifiers(self.id, self.name)

    def is_same_as(self, other: Respondent) -> bool:
        """Return whether both are the same user. A shared name alone is not a match.

        An ID may match a name, because Dags and signed links identify users by username even if the auth
        manager's IDs are numeric.
        """
        return self.id in other.known_by or other.id in self.known_by

    def is_one_of(self, users: Iterable[Respondent]) -> bool:
        """Return whether this user is in *users*, by ID or name."""
        known_by = self.known_by
        return any(not known_by.isdisjoint(other.known_by) for other in users)


@functools.lru_cache(maxsize=1024)  # Listing an inbox compares the same few users many times.
def _list_identifiers(user_id: str, name: str) -> frozenset[str]:
    identifiers = {user_id}
    if not name.isdecimal():
        identifiers.add(name)
    # An auth manager may return an empty name, which must not match anyone.
    return frozenset(identifiers - {""})
