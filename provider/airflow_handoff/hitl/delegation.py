"""Temporary delegations, stored in a Variable and copied into each request that they apply to."""

from __future__ import annotations

import json
import logging
from collections.abc import Iterable, Sequence
from datetime import datetime, timezone
from typing import Any

from pydantic import AwareDatetime, BaseModel, ConfigDict, Field, ValidationError

from airflow_handoff._schema import formats, keys
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.state import Delegation, RequestState

log = logging.getLogger(__name__)

#: The Variable that holds all delegations, as a JSON list.
VARIABLE = keys.Variable.DELEGATIONS
#: The audit log event for a reassignment. Also the XCom key that a task reads to get the reassignments made
#: before it started.
REASSIGNED = keys.Event.REASSIGNED
#: The expiry of a reassignment, which is permanent.
NO_EXPIRY = datetime(9999, 1, 1, tzinfo=timezone.utc)
#: Maximum number of stored delegations.
MOST = 1_000
#: Maximum per delegator, so that one user cannot use up the overall limit.
MAX_PER_USER = 20


class Delegated(BaseModel):
    """A delegation, as stored and as returned by the API.

    :param delegator: The ID or name of the delegator.
    :param delegator_id: The delegator's ID, if they created the delegation. A request may list them by ID or
        name.
    :param start: When it takes effect, if that is later than its creation.
    :param by: The user who created the delegation.
    :param at: When it was created.
    """

    model_config = ConfigDict(defer_build=True, frozen=True, populate_by_name=True)

    delegator: str = Field(alias="from", min_length=1, max_length=250)
    receiver: str = Field(alias="to", min_length=1, max_length=250)
    until: AwareDatetime
    start: AwareDatetime | None = None
    delegator_id: str | None = Field(None, alias="from_id")
    delegator_email: str | None = Field(None, alias="from_email")
    by: str | None = None
    at: datetime | None = None

    @property
    def delegator_names(self) -> list[str]:
        """Each way in which a request can refer to the delegator."""
        return list(filter(None, (self.delegator, self.delegator_id, self.delegator_email)))

    def is_active(self, now: datetime) -> bool:
        """Return whether it is in effect."""
        return (self.start or now) <= now < self.until

    def stored(self) -> dict[str, Any]:
        """Serialize it in the oldest format that fits."""
        item = self.model_dump(mode="json", by_alias=True, exclude=None if self.start else {"start"})
        return {"version": 2, "end": item.pop("until"), **item} if self.start else item

    def within(self, state: RequestState) -> tuple[Delegation, ...]:
        """Return the entries to store in *state*, identifying the delegator the same way as the request.

        Policies exclude users by name. An excluded delegator is never matched by ID, because the policy could
        not then detect that the delegate answers on their behalf.
        """
        rules = state.policy
        user = Respondent(id=self.delegator_id or self.delegator, name=self.delegator)
        is_out = rules is not None and rules.excludes(user) is not None
        found = []
        left = list(state.question.assigned_users)
        # Only FAB and Keycloak report email addresses, and both ignore the case of usernames.
        spellings = [
            one.id for one in left if self.delegator_email and one.id.lower() == self.delegator.lower()
        ]
        for called in [self.delegator] if is_out else [*self.delegator_names, *spellings]:
            delegator = Respondent(id=called, name=called)
            if delegator.is_one_of(left):
                found.append(Delegation(delegator=called, receiver=self.receiver, until=self.until))
                left = [user for user in left if not delegator.is_one_of([user])]
        return tuple(found)


def read(stored: Any) -> tuple[Delegated, ...]:
    """Parse the Variable. Invalid entries are logged and skipped."""
    try:
        items = json.loads(stored or "[]") if isinstance(stored, str | None) else stored
    except ValueError as error:
        log.warning("Ignoring all delegations because Variable %s is not valid JSON: %s", VARIABLE, error)
        return ()
    formats.DELEGATIONS.check(items)
    found = []
    for item in items if isinstance(items, Sequence) else ():
        try:
            formats.DELEGATION.check(item)
            is_scheduled = isinstance(item, dict) and item.get("version") == 2 and item.get("start")
            found.append(
                Delegated.model_validate({**item, "until": item.get("end")} if is_scheduled else item)
            )
        except (ValidationError, formats.FormatTooNew) as error:
            log.warning("Ignoring an invalid delegation in Variable %s: %s", VARIABLE, error)
    return tuple(found)


def read_reassignments(given: Any) -> tuple[Delegation, ...]:
    """Parse the reassignments that the API server returns to a task, oldest first."""
    slots = dict(given) if isinstance(given, list) else {}
    return tuple(
        Delegation(delegator=delegator, receiver=who, until=NO_EXPIRY) for delegator, who in slots.items()
    )


def written(delegations: Iterable[Delegated]) -> str:
    """Serialize delegations for the Variable."""
    return json.dumps([one.stored() for one in delegations])


def concerning(
    delegations: Iterable[Delegated], state: RequestState, now: datetime
) -> tuple[Delegation, ...]:
    """Return the delegations that are active at *now* and whose delegator is assigned to the request."""
    return tuple(found for one in delegations if one.is_active(now) for found in one.within(state))
