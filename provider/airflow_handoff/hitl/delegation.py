"""Temporary delegations, stored in a Variable and copied into each request that they apply to."""

from __future__ import annotations

import json
import logging
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any, NamedTuple

from pydantic import AwareDatetime, BaseModel, ConfigDict, Field, ValidationError

from airflow_handoff._schema import formats, keys
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.state import Delegation, RequestState

log = logging.getLogger(__name__)

#: The Variable that holds all delegations, as a JSON list.
VARIABLE = keys.Variable.DELEGATIONS
#: The expiry of a reassignment, which is permanent.
NO_EXPIRY = datetime(9999, 1, 1, tzinfo=UTC)
#: Maximum number of stored delegations.
MAX_DELEGATIONS = 1_000
#: Maximum per delegator, so that one user cannot use up the overall limit.
MAX_PER_USER = 20
#: A day ends just before the next one begins.
_MAX_GAP = timedelta(seconds=1)


class DelegationGrant(BaseModel):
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

    def serialize(self) -> dict[str, Any]:
        """Return its entry in the Variable."""
        return self.model_dump(mode="json", by_alias=True)

    def to_request_delegations(self, state: RequestState) -> tuple[Delegation, ...]:
        """Return the entries to store in *state*."""
        if not state.allows_delegation:
            return ()
        names = self.list_assigned_names(state)
        return tuple(Delegation(delegator=name, receiver=self.receiver, until=self.until) for name in names)

    def list_assigned_names(self, state: RequestState) -> list[str]:
        """Return the names by which the request lists the delegator.

        Policies exclude users by name. An excluded delegator is never matched by ID, because the policy could
        not then detect that the delegate answers on their behalf.
        """
        rules = state.policy
        user = Respondent(id=self.delegator_id or self.delegator, name=self.delegator)
        is_excluded = rules is not None and rules.excludes(user) is not None
        assigned_names = []
        unmatched = list(state.question.assigned_users)
        names = [self.delegator] if is_excluded else self.delegator_names
        if self.delegator_email and not is_excluded:
            # Only FAB and Keycloak report email addresses, and both ignore the case of usernames.
            names += [assignee.id for assignee in unmatched if assignee.id.lower() == self.delegator.lower()]
        for name in names:
            delegator = Respondent(id=name, name=name)
            if delegator.is_one_of(unmatched):
                assigned_names.append(name)
                unmatched = [user for user in unmatched if not delegator.is_one_of([user])]
        return assigned_names


class JoinedPeriod(NamedTuple):
    """A new delegation, joined with the earlier ones that it touches.

    :param parts: Those delegations.
    :param shortened: Those of them that have lost days. A running one has no start.
    """

    grant: DelegationGrant
    parts: tuple[DelegationGrant, ...] = ()
    shortened: tuple[DelegationGrant, ...] = ()


def join_periods(new: DelegationGrant, grants: Iterable[DelegationGrant], now: datetime) -> JoinedPeriod:
    """Extend a delegation by those between the same users that it touches, unless they contain it."""
    new_start = start = new.start or now
    until = new.until
    parts = []
    shortened = []
    for old in grants:
        old_start = max(old.start or now, now)
        is_touching = old_start <= new.until + _MAX_GAP and new_start <= old.until + _MAX_GAP
        if (old.delegator, old.receiver) != (new.delegator, new.receiver) or not is_touching:
            continue
        parts.append(old)
        is_containing = old_start <= new_start and new.until <= old.until
        if not is_containing:
            start, until = min(start, old_start), max(until, old.until)
        elif old.is_active(now):
            start = now
        if is_containing and (old_start < start or new.until < old.until):
            shortened.append(old.model_copy(update={"start": None}) if old.is_active(now) else old)
    grant = new.model_copy(update={"start": start if start > now else None, "until": until})
    return JoinedPeriod(grant, tuple(parts), tuple(shortened))


def parse_delegations(variable_value: Any) -> tuple[DelegationGrant, ...]:
    """Parse the Variable. Invalid entries are logged and skipped."""
    entries = variable_value
    if isinstance(variable_value, str | None):
        try:
            entries = json.loads(variable_value or "[]")
        except ValueError as error:
            log.warning("Ignoring all delegations because Variable %s is not valid JSON: %s", VARIABLE, error)
            return ()
    formats.DELEGATIONS.check_version(entries)
    if not isinstance(entries, Sequence):
        return ()
    delegations = []
    for entry in entries:
        try:
            delegations.append(_parse_entry(entry))
        except (ValidationError, formats.FormatTooNew) as error:
            log.warning("Ignoring an invalid delegation in Variable %s: %s", VARIABLE, error)
    return tuple(delegations)


def _parse_entry(entry: object) -> DelegationGrant:
    formats.DELEGATION.check_version(entry)
    if isinstance(entry, dict) and entry.get("version") == 2 and entry.get("start"):
        entry = {**entry, "until": entry.get("end")}
    return DelegationGrant.model_validate(entry)


def parse_reassignments(reply: object) -> tuple[Delegation, ...]:
    """Parse the reassignments that the API server returns to a task, oldest first."""
    receivers = dict(reply) if isinstance(reply, list) else {}
    return tuple(
        Delegation(delegator=delegator, receiver=receiver, until=NO_EXPIRY)
        for delegator, receiver in receivers.items()
        if receiver != delegator  # It was taken back.
    )


def serialize_delegations(delegations: Iterable[DelegationGrant]) -> str:
    """Serialize delegations for the Variable."""
    return json.dumps([delegation.serialize() for delegation in delegations])


def select_for_request(
    delegations: Iterable[DelegationGrant], state: RequestState, now: datetime
) -> tuple[Delegation, ...]:
    """Return the delegations that are active at *now* and whose delegator is assigned to the request."""
    entries: list[Delegation] = []
    for delegation in delegations:
        if delegation.is_active(now):
            entries += delegation.to_request_delegations(state)
    return tuple(entries)
