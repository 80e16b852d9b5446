"""A copy of a user's unsent changes, which the pages' script keeps in the browser's storage.

It has only row keys and what the user has entered. The digest tells which values the user saw.
"""

from __future__ import annotations

import hashlib

from pydantic import BaseModel, ConfigDict, ValidationError

from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl.question import find_json_problems
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.services.users.identity import AnyUser


class BrowserDraft(BaseModel):
    """The stored changes. The browser can alter them, so they are validated like any other input.

    :param owner: The result of :func:`build_storage_key`.
    :param cells: The content of each edited control, by row key and column. It is ``None`` for a secret.
    :param fields: The same for the other controls, including the comment and the options, by name.
    :param inputs: The signed labels of those controls, in case their question is replaced. It is optional.
    :param replaced: Like *cells*, for the edits that an action on all matches has replaced. It is optional.
    """

    model_config = ConfigDict(defer_build=True)

    version: int = 1
    owner: str
    ti_id: str
    digest: str
    locale: str = ""
    zone: str = ""
    cells: dict[str, dict[str, list[str] | None]] = {}
    excluded: dict[str, str] = {}
    included: list[str] = []
    fields: dict[str, list[str] | None] = {}
    inputs: str = ""
    replaced: dict[str, dict[str, list[str]]] = {}

    @classmethod
    def parse(cls, text: str, owner: str) -> BrowserDraft:
        """Read the copy that a browser has sent.

        :raises ApiError: If it is damaged, or belongs to another user or request.
        """
        try:
            draft = cls.model_validate_json(text)
        except ValidationError:
            draft = None
        if (
            draft is None
            or draft.version != 1
            or draft.owner != owner
            or find_json_problems(draft.model_dump())
        ):
            raise ApiError(400, "The unsent changes in this browser could not be read. Enter them again.")
        return draft

    @property
    def comment(self) -> str:
        """The content of the comment box."""
        return "".join(self.fields.get("comment") or ())

    def select_field_texts(self) -> dict[str, list[str]]:
        """Return the stored content of the controls of form fields."""
        return {
            name: texts
            for name, texts in self.fields.items()
            if name.startswith("field-") and texts is not None
        }


def build_key_prefix(record: RequestRecord) -> str:
    """Return the prefix of the storage keys of all users for a task instance."""
    parts = [record.dag_id, record.run_id, record.task_id, record.map_index, record.iteration]
    return f"handoff-draft:{_hash_parts(parts)}:"


def build_storage_key(record: RequestRecord, user: AnyUser) -> str:
    """Return the storage key for one user, who may be logged in or have a signed link."""
    parts = [str(user.get_id()), record.dag_id, record.run_id, record.task_id, record.map_index]
    return build_key_prefix(record) + _hash_parts(parts)


def _hash_parts(parts: list[object]) -> str:
    return hashlib.sha256(ascii(parts).encode()).hexdigest()[:20]
