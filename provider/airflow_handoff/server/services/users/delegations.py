"""Create, list and end delegations.

Airflow authorizes answers by the assignees in the HITL row, so a delegation updates the rows of pending
requests. For later requests, the task reads the delegations Variable itself.
"""

from __future__ import annotations

import functools
import logging
import time
from collections import Counter
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, NamedTuple

from airflow_handoff._airflow import accounts, apiserver
from airflow_handoff._schema import entries
from airflow_handoff._store import answers, audit_log, variables
from airflow_handoff._store.records import RequestRecord
from airflow_handoff._utils.text import format_count_with_noun
from airflow_handoff._utils.timestamps import assume_utc
from airflow_handoff.hitl import delegation
from airflow_handoff.hitl.approvers import list_assignees_and_delegates, map_voters_to_delegators
from airflow_handoff.hitl.delegation import DelegationGrant
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.state import NOTIFY_KEY, Delegation, RequestState
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.services.answers.answer import (
    POLL_SECONDS,
    RUNNING_WAIT_SECONDS,
    resume_without_answer,
)
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users import first_logins, identity
from airflow_handoff.server.services.users.display_names import DisplayNames
from airflow_handoff.server.services.users.identity import to_respondent
from airflow_handoff.server.services.users.permissions import (
    has_answer_permission,
    require_self_or_variable_editor,
)
from airflow_handoff.server.services.users.respondents import (
    drop_delegations_of_deleted_accounts,
    find_unknown_users,
    read_delegations_variable,
)

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

log = logging.getLogger(__name__)


def list_delegations() -> list[DelegationGrant]:
    """Return the current and scheduled delegations."""
    return _parse_unexpired(read_delegations_variable())


def _parse_unexpired(variable_value: str | None) -> list[DelegationGrant]:
    now = datetime.now(UTC)
    return [
        grant
        for grant in drop_delegations_of_deleted_accounts(delegation.parse_delegations(variable_value))
        if grant.until > now
    ]


def create_delegation(
    user: BaseUser, delegator: str | None, receiver: str, until: datetime, start: datetime | None = None
) -> tuple[DelegationGrant, Reach]:
    """Let *receiver* answer on behalf of *delegator*, which defaults to the caller.

    It joins the periods between these users that it overlaps or adjoins. One that contains it is shortened
    instead, because the user can mean nothing else.

    :param start: Defaults to now.
    :returns: The delegation, and its effect on the pending requests.
    """
    now = datetime.now(UTC)
    approver = to_respondent(user)
    delegator, delegator_id = _resolve_delegator(user, delegator)
    receiver = identity.normalize_username(receiver)
    start, until = _resolve_period(start, until, now)
    receiving_user = Respondent.from_value(receiver)
    if find_unknown_users([receiving_user]):
        raise ApiError(400, f"Unknown user {receiver}. Check the username.")
    names = DisplayNames()
    if receiver in (delegator, delegator_id):
        raise ApiError(400, f"{names[receiver]} cannot delegate to themselves. Choose another user.")
    delegator_account = user if delegator_id else identity.find_account(Respondent.from_value(delegator))
    if not has_answer_permission(delegator_account, dag_id=None):
        raise ApiError(403, f"{names[delegator]} may not answer requests, and so cannot delegate.")
    if not has_answer_permission(identity.find_account(receiving_user), dag_id=None):
        raise ApiError(400, f"{names[receiver]} may not answer requests. Choose another user.")
    email = accounts.get_trusted_email(delegator_account) or None
    first_logins.record_accounts([delegator, receiver])
    new_delegation = DelegationGrant(
        delegator=delegator,
        delegator_id=delegator_id,
        delegator_email=email,
        receiver=receiver,
        until=until,
        start=start if start > now else None,
        by=approver.name,
        at=now,
    )
    omitted_fields = None if new_delegation.start else {"start"}
    fields = new_delegation.model_dump(mode="json", by_alias=True, exclude=omitted_fields)
    joined = delegation.JoinedPeriod(new_delegation)

    def add_delegation(grants: list[DelegationGrant]) -> list[DelegationGrant]:
        nonlocal joined
        joined = delegation.join_periods(new_delegation, grants, now)
        return _add_grant([grant for grant in grants if grant not in joined.parts], joined.grant)

    updated_records = _update_delegations(approver, add_delegation, entries.Delegation.model_validate(fields))
    if joined.grant.start is not None:
        return joined.grant, Reach(replaced=joined.shortened)
    reach = assess_reach(joined.grant)._replace(replaced=joined.shortened)
    if not any(part.is_active(now) for part in joined.parts):
        answerable_records = [record for record in updated_records if record.ti_id in reach.answerable]
        _notify_delegate(joined.grant, answerable_records)
    return joined.grant, reach


def _resolve_period(start: datetime | None, until: datetime, now: datetime) -> tuple[datetime, datetime]:
    """Return the start and the end of a new delegation, which cannot start in the past."""
    until = assume_utc(until)
    start = max(assume_utc(start or now), now)
    if until <= start:
        expected = "in the future" if start == now else "after start"
        raise ApiError(400, f"until must be {expected}, got {until.isoformat()}.")
    return start, until


def _add_grant(retained: list[DelegationGrant], new: DelegationGrant) -> list[DelegationGrant]:
    """Return the delegations with *new*, unless that exceeds a limit."""
    if len(retained) >= delegation.MAX_DELEGATIONS:
        raise ApiError(409, f"The limit of {len(retained)} delegations is reached. End one first.")
    if sum(grant.delegator == new.delegator for grant in retained) >= delegation.MAX_PER_USER:
        raise ApiError(409, f"A user can have {delegation.MAX_PER_USER} delegates. End a delegation first.")
    return [*retained, new]


def _notify_delegate(new_delegation: DelegationGrant, updated_records: Sequence[RequestRecord]) -> None:
    """Send one notification for all pending requests: that of the most urgent one, which counts the rest."""
    now = datetime.now(UTC)
    receiver = Respondent.from_value(new_delegation.receiver)
    pending_requests = []
    for request in map(StoredRequest.from_record_ignoring_errors, updated_records):
        if (state := request.state) is not None:
            state = state.model_copy(update={"delegations": new_delegation.to_request_delegations(state)})
            slots = (
                slot
                for voter, slot in map_voters_to_delegators(state, now).items()
                if slot and voter.is_one_of([receiver])
            )
            if any(state.find_vote(slot) is None for slot in slots):
                pending_requests.append((state, request.record.ti_id))
    note = ""
    if len(pending_requests) > 1:
        inbox_url = f"{apiserver.get_base_url().rstrip('/')}/handoff/inbox"
        name = DisplayNames()[new_delegation.delegator]
        note = (
            f"You now answer {len(pending_requests)} pending requests for {name}. "
            f"See all of them at {inbox_url}"
        )

    def get_urgency(pending_request: tuple[RequestState, str]) -> tuple[datetime, datetime]:
        request_state, _ = pending_request
        return request_state.deadline or delegation.NO_EXPIRY, request_state.asked_at or now

    for state, ti_id in sorted(pending_requests, key=get_urgency):
        if notify_assignees(state, ti_id, note):
            return


def list_user_delegations(user: BaseUser) -> tuple[list[DelegationGrant], list[DelegationGrant]]:
    """Return the current and scheduled delegations from *user* and those to them, earliest first."""
    approver = to_respondent(user)
    now = datetime.now(UTC)
    delegations = sorted(list_delegations(), key=lambda grant: (grant.start or now, grant.until))
    outgoing = [grant for grant in delegations if grant.delegator in approver.known_by]
    incoming = [grant for grant in delegations if grant.receiver in approver.known_by]
    return outgoing, incoming


def end_delegation(
    user: BaseUser, delegator: str | None, receiver: str, until: datetime | None = None
) -> int:
    """End the delegations between two users, and return how many open requests that changed.

    :param until: End only the one with this expiry.
    """
    delegator, _ = _resolve_delegator(user, delegator)

    def remove_delegation(delegations: list[DelegationGrant]) -> list[DelegationGrant]:
        retained = [
            grant
            for grant in delegations
            if (grant.delegator, grant.receiver) != (delegator, receiver) or until not in (None, grant.until)
        ]
        if len(retained) == len(delegations):
            raise ApiError(404, f"There is no delegation from {delegator} to {receiver}.")
        return retained

    details = entries.Delegation(delegator=delegator, receiver=receiver, ended=datetime.now(UTC))
    return len(_update_delegations(to_respondent(user), remove_delegation, details))


def notify_assignees(state: RequestState, ti_id: str, note: str) -> bool:
    """Resume the task to notify new assignees, if it has called notifiers before. Return whether it was.

    Notifiers are Dag code, so they must run in the task.
    """
    if not (state.notified or state.undelivered):
        return False
    event = {"error": "The assignees have changed.", "error_type": "timeout", NOTIFY_KEY: True, "note": note}
    return resume_without_answer(ti_id, event)


def may_delegate(user: BaseUser) -> bool:
    """Return whether *user* may answer the requests of any Dag, and so has something to delegate."""
    return has_answer_permission(user, dag_id=None)


def _resolve_delegator(user: BaseUser, delegator: str | None) -> tuple[str, str | None]:
    """Return the delegator's name, and their ID if the delegator is the caller."""
    approver = to_respondent(user)
    if delegator:
        delegator = identity.normalize_username(delegator)
    if not delegator or delegator in approver.known_by:
        name = approver.name if approver.name in approver.known_by else approver.id
        return name, approver.id
    require_self_or_variable_editor(user, delegator, delegation.VARIABLE, f"delegate for {delegator}")
    return delegator, None


def _describe_delegations(delegations: Sequence[Delegation]) -> str:
    descriptions = [
        f"{grant.receiver} for {grant.delegator} until {grant.until.isoformat()}" for grant in delegations
    ]
    if not descriptions:
        return "No active delegations."
    return f"Active delegations: {', '.join(descriptions)}."


def _update_delegations(
    caller: Respondent,
    apply_change: Callable[[list[DelegationGrant]], list[DelegationGrant]],
    details: entries.Delegation,
) -> list[RequestRecord]:
    """Change the delegations, and return the pending requests that were updated."""
    affected: set[DelegationGrant] = set()
    listed_value = read_delegations_variable()  # It may be in a secrets backend, and not in the database yet.

    def compute_value(variable_value: str | None) -> str:
        before = _parse_unexpired(variable_value or listed_value)
        after = apply_change(before)
        affected.update(set(before) ^ set(after))
        return delegation.serialize_delegations(after)

    variables.update_variable(
        delegation.VARIABLE, compute_value, audit_log.build_entry(details, about=None, owner=caller.name)
    )
    names = {name for grant in affected for name in grant.delegator_names}
    # A running task may have read the Variable just before the change, so let it suspend first.
    changed_at = datetime.now(UTC)
    list_running = functools.partial(answers.iter_pending_requests, names, running=True)
    while any(_is_suspending(record, changed_at) for record in list_running()):
        time.sleep(POLL_SECONDS)
    active_delegations = list_delegations()
    updated_records = []
    for record in answers.iter_pending_requests(names):
        if _update_request(record, active_delegations, caller.name):
            updated_records.append(record)
    return updated_records


def _is_suspending(record: RequestRecord, changed_at: datetime) -> bool:
    """Return whether a task started shortly before a change. One that runs for longer is not waited for."""
    if record.row is None or record.row.responded_at or record.queued_at is None:
        return False
    return datetime.now(UTC) - timedelta(seconds=RUNNING_WAIT_SECONDS) < record.queued_at <= changed_at


def _update_request(record: RequestRecord, active_delegations: list[DelegationGrant], username: str) -> bool:
    """Update a request's copy of the delegations, which is used for the inbox and for notifications."""
    state = StoredRequest.from_record_ignoring_errors(record).state
    if state is None:
        return False
    applicable_delegations = delegation.select_for_request(active_delegations, state, datetime.now(UTC))
    users = [
        assignee.model_dump()
        for assignee in list_assignees_and_delegates(
            state.model_copy(update={"delegations": applicable_delegations})
        )
    ]
    if set(applicable_delegations) == set(state.delegations):
        return False
    try:
        kwargs = RequestState.amend_kwargs(record.next_kwargs, delegations=applicable_delegations)
        return answers.store_assignees(
            record,
            kwargs,
            users,
            username,
            entries.Delegation(detail=_describe_delegations(applicable_delegations)),
        )
    except Exception:
        log.exception("Could not update the delegations of %s, run %s", record.task_id, record.run_id)
        return False


class Reach(NamedTuple):
    """The effect of a delegation on the delegator's pending requests.

    :param answerable: The attempt IDs of those that the delegate can answer.
    :param limits: One sentence for each reason why the delegate cannot answer others.
    :param replaced: The delegations that it has shortened, as they were. A running one has no start.
    """

    answerable: frozenset[str] = frozenset()
    limits: tuple[str, ...] = ()
    replaced: tuple[DelegationGrant, ...] = ()


def assess_reach(grant: DelegationGrant) -> Reach:
    """Examine the delegator's pending requests. Blocks on the database."""
    receiver = Respondent.from_value(grant.receiver)
    may_answer_dag = functools.cache(
        functools.partial(has_answer_permission, identity.find_account(receiver))
    )
    answerable = set()
    obstacles = Counter[str]()
    for record in answers.iter_pending_requests(grant.delegator_names):
        request = StoredRequest.from_record_ignoring_errors(record)
        state = request.state
        if state is not None and not grant.list_assigned_names(state):
            continue  # The row also lists those for whom the delegator is a delegate.
        if obstacle := _find_obstacle(request, receiver, may_answer_dag):
            obstacles[obstacle] += 1
        else:
            answerable.add(record.ti_id)
    limits = tuple(
        f"It does not apply to {format_count_with_noun(count, 'pending request')} {obstacle}."
        for obstacle, count in sorted(obstacles.items())
    )
    return Reach(frozenset(answerable), limits)


def _find_obstacle(
    request: StoredRequest, receiver: Respondent, may_answer_dag: Callable[[str], bool]
) -> str:
    state = request.state
    if state is None:
        return "of a kind that cannot be delegated"
    if not state.allows_delegation:
        return "for which delegation is not allowed"
    if not may_answer_dag(request.record.dag_id):
        return "for which the delegate has no permission"
    if state.policy is not None and state.policy.excludes(receiver):
        return "from which the delegate is excluded"
    return ""
