"""Delegations, reassignments and link revocation.

Airflow authorizes answers by the assignees in the HITL row, so a delegation updates the rows of pending
requests. For later requests, the task reads the delegations Variable itself.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Sequence
from datetime import datetime, timedelta, timezone
from typing import Any

from airflow_handoff._airflow import accounts, apiserver
from airflow_handoff._schema import entries
from airflow_handoff._store import answers, audit_log, variables
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl import delegation
from airflow_handoff.hitl.approvers import open_to, turns
from airflow_handoff.hitl.delegation import Delegated
from airflow_handoff.hitl.delivery import revocations
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.state import NOTIFY, Delegation, RequestState
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.services.answers.answer import POLL_INTERVAL, RUNNING_WAIT, wake
from airflow_handoff.server.services.answers.validation import require_pending
from airflow_handoff.server.services.request import OpenRequest, RequestStatus
from airflow_handoff.server.services.users import first_logins, identity
from airflow_handoff.server.services.users.access import Viewer
from airflow_handoff.server.services.users.identity import respondent
from airflow_handoff.server.services.users.respondents import (
    unknown_users,
    with_live_rules,
    without_inherited,
)

log = logging.getLogger(__name__)


def listed() -> list[Delegated]:
    """Return the current and scheduled delegations."""
    return _holding(variables.stored(delegation.VARIABLE))


def _holding(stored: str | None) -> list[Delegated]:
    now = datetime.now(timezone.utc)
    return [one for one in without_inherited(delegation.read(stored)) if one.until > now]


def delegate(
    user: Any, delegator: str | None, receiver: str, until: datetime, start: datetime | None = None
) -> tuple[Delegated, int]:
    """Let *receiver* answer on behalf of *delegator*, which defaults to the caller.

    It replaces the delegations between these users that overlap it.

    :param start: Defaults to now.
    :returns: The delegation, and the number of pending requests that were updated.
    """
    now = datetime.now(timezone.utc)
    approver = respondent(user)
    delegator, delegator_id = _resolve_delegator(user, delegator)
    receiver = identity.as_in_account(receiver)
    until = _aware(until)
    start = max(_aware(start or now), now)
    if until <= start:
        expected = "in the future" if start == now else "after start"
        raise ApiError(400, f"until must be {expected}, got {until.isoformat()}.")
    to = Respondent.of(receiver)
    if unknown_users([to]):
        raise ApiError(400, f"Unknown user {receiver}. Check the username.")
    if receiver in (delegator, delegator_id):
        raise ApiError(400, f"{receiver} cannot delegate to themselves. Choose another user.")
    if not _may_answer(user if delegator_id else identity.find_account(Respondent.of(delegator)), None):
        raise ApiError(403, f"{delegator} may not answer requests, and so cannot delegate.")
    if not _may_answer(identity.find_account(to), None):
        raise ApiError(400, f"{receiver} may not answer requests. Choose another user.")
    email = (
        accounts.email_of(user if delegator_id else identity.find_account(Respondent.of(delegator))) or None
    )
    first_logins.record([delegator, receiver])
    made = Delegated(
        delegator=delegator,
        delegator_id=delegator_id,
        delegator_email=email,
        receiver=receiver,
        until=until,
        start=start if start > now else None,
        by=approver.name,
        at=now,
    )

    def add(known: list[Delegated]) -> list[Delegated]:
        retained = [
            one
            for one in known
            if (one.delegator, one.receiver) != (delegator, receiver)
            or one.until <= start
            or (one.start or now) >= until
        ]
        if len(retained) >= delegation.MOST:
            raise ApiError(409, f"The limit of {len(retained)} delegations is reached. End one first.")
        if sum(one.delegator == delegator for one in retained) >= delegation.MAX_PER_USER:
            raise ApiError(
                409, f"{delegator} already has {delegation.MAX_PER_USER} delegates. End a delegation first."
            )
        return [*retained, made]

    fields = made.model_dump(mode="json", by_alias=True, exclude=None if made.start else {"start"})
    updated = _change(approver, add, entries.Delegation.model_validate(fields))
    if made.start is None:
        _notify_delegate(made, updated)
    return made, len(updated)


def _aware(at: datetime) -> datetime:
    return at.replace(tzinfo=at.tzinfo or timezone.utc)


def _notify_delegate(made: Delegated, updated: Sequence[RequestRecord]) -> None:
    """Send one notification for all pending requests: that of the most urgent one, which counts the rest."""
    now = datetime.now(timezone.utc)
    receiver = Respondent.of(made.receiver)
    waiting = []
    for request in map(OpenRequest.leniently, updated):
        if (state := request.state) is not None:
            state = state.model_copy(update={"delegations": made.within(state)})
            slots = (slot for one, slot in turns(state, now).items() if slot and one.is_one_of([receiver]))
            if any(state.vote_of(slot) is None for slot in slots):
                waiting.append((state, request.record.ti_id))
    inbox = f"{apiserver.base_url().rstrip('/')}/handoff/inbox"
    note = f"You now answer {len(waiting)} pending requests for {made.delegator}. See all of them at {inbox}"
    waiting.sort(key=lambda one: (one[0].deadline or delegation.NO_EXPIRY, one[0].asked_at or now))
    any(_notify_assignees(state, ti_id, note if len(waiting) > 1 else "") for state, ti_id in waiting)


def concerning(user: Any) -> tuple[list[Delegated], list[Delegated]]:
    """Return the current and scheduled delegations from *user* and those to them, earliest first."""
    approver = respondent(user)
    now = datetime.now(timezone.utc)
    known = sorted(listed(), key=lambda one: (one.start or now, one.until))
    given = [one for one in known if one.delegator in approver.known_by]
    return given, [one for one in known if one.receiver in approver.known_by]


def end(user: Any, delegator: str | None, receiver: str, until: datetime | None = None) -> int:
    """End the delegations between two users, and return how many open requests that changed.

    :param until: End only the one with this expiry.
    """
    delegator, _ = _resolve_delegator(user, delegator)

    def remove(known: list[Delegated]) -> list[Delegated]:
        retained = [
            one
            for one in known
            if (one.delegator, one.receiver) != (delegator, receiver) or until not in (None, one.until)
        ]
        if len(retained) == len(known):
            raise ApiError(404, f"There is no delegation from {delegator} to {receiver}.")
        return retained

    ended = entries.Delegation(delegator=delegator, receiver=receiver, ended=datetime.now(timezone.utc))
    return len(_change(respondent(user), remove, ended))


def reassignable(request: OpenRequest, user: Any) -> tuple[list[Respondent], list[Respondent]]:
    """Return the assignments that *user* may reassign, as their own and those of other users.

    Reassigning another user, even a deactivated one, requires permission to edit Variables, which also allows
    creating any delegation.
    """
    access = Viewer(user).access(request)
    if (state := access.request.state) is None or request.status is not RequestStatus.OPEN:
        return [], []
    users = state.question.assigned_users
    mine = list[Respondent]()
    if access.denial is None:
        mine = (
            [access.on_behalf_of] if access.on_behalf_of else [*filter(access.respondent.is_same_as, users)]
        )
    others = users if apiserver.may_edit_variable(user, delegation.VARIABLE) else ()
    return mine, [one for one in others if one not in mine]


def reassign(request: OpenRequest, user: Any, delegator: str | None, receiver: str, note: str) -> Delegation:
    """Reassign a request from *delegator*, which defaults to the caller, to *receiver*.

    This applies to all of the task's requests in this Dag run, until *delegator* is reassigned again.
    """
    require_pending(request)
    receiver = identity.as_in_account(receiver)
    state = request.state
    record = request.record
    caller = respondent(user)
    new = Respondent.of(receiver)
    if state is None or not state.question.assigned_users:
        raise ApiError(
            409, "This request has no assignees. Any user with permission on the Dag can answer it."
        )
    own, others = reassignable(request, user)
    found = [one for one in (*own, *others) if delegator in one.known_by] if delegator else own
    if not found:
        names = ", ".join(one.name for one in state.question.assigned_users)
        raise ApiError(
            403,
            f"Assignees ({names}) can reassign only their own assignment. Reassigning another "
            "user requires permission to edit Variables.",
        )
    assignee = found[0]
    if objection := _against(with_live_rules(request, user).state or state, record.dag_id, new):
        raise ApiError(400, objection)
    given = Delegation(delegator=assignee.id, receiver=receiver, until=delegation.NO_EXPIRY)
    reassignments = (*(one for one in state.reassignments if one.delegator != assignee.id), given)
    users = open_to(state.model_copy(update={"reassignments": reassignments}), datetime.now(timezone.utc))
    kwargs = RequestState.amended(record.next_kwargs, reassignments=reassignments)
    detail = f"{new.name} for {assignee.name}, reassigned by {caller.name}"
    details = entries.Reassigned(detail=detail, note=note, delegator=assignee.id, receiver=receiver)
    if not answers.reassign(record, kwargs, [one.model_dump() for one in users], caller.name, details):
        raise ApiError(409, "This request has changed. Reload it and try again.")
    _notify_assignees(state, record.ti_id, note)
    return given


def _notify_assignees(state: RequestState, ti_id: str, note: str) -> bool:
    """Resume the task to notify new assignees, if it has sent notifications before. Return whether it was.

    Notifiers are Dag code, so they must run in the task.
    """
    event = {"error": "The assignees have changed.", "error_type": "timeout", NOTIFY: True, "note": note}
    return bool(state.notified) and wake(ti_id, event)


def can_verify_user(name: str) -> bool:
    """Return whether the auth manager supports checking that a user exists."""
    return unknown_users([Respondent.of(name)]) is not None


def _against(state: RequestState, dag_id: str, user: Respondent) -> str | None:
    """Return why the request cannot be reassigned to *user*, or ``None``."""
    if user.is_one_of(state.question.assigned_users):
        return f"{user.name} is already assigned. Choose another user."
    if unknown_users([user]):
        return f"Unknown user {user.name}. Check the username."
    if state.policy and (reason := state.policy.excludes(user)):
        return reason
    if not _may_answer(identity.find_account(user), dag_id):
        return f"{user.name} may not answer requests of the Dag {dag_id}. Choose another user."
    return None


def may_delegate(user: Any) -> bool:
    """Return whether *user* may answer the requests of any Dag, and so has something to delegate."""
    return _may_answer(user, None)


def _may_answer(account: Any, dag_id: str | None) -> bool:
    """Return whether an account may answer requests of a Dag (or any Dag). True if it is unknown."""
    return account is None or apiserver.may_access(account, "PUT", "HITL_DETAIL", dag_id)


def _resolve_delegator(user: Any, delegator: str | None) -> tuple[str, str | None]:
    """Return the delegator's name, and their ID if the delegator is the caller."""
    approver = respondent(user)
    delegator = delegator and identity.as_in_account(delegator)
    if not delegator or delegator in approver.known_by:
        return (approver.name if approver.name in approver.known_by else approver.id), approver.id
    _check_variables(user, delegator, delegation.VARIABLE, f"delegate for {delegator}")
    return delegator, None


def _check_variables(user: Any, approver: str, name: str, what: str) -> None:
    """Require that the caller is *approver* or has permission to edit Variables."""
    if approver not in respondent(user).known_by and not apiserver.may_edit_variable(user, name):
        raise ApiError(403, f"Only {approver}, or a user with permission to edit Variables, can {what}.")


def _sentence(holding: Any) -> str:
    descriptions = [f"{one.receiver} for {one.delegator} until {one.until.isoformat()}" for one in holding]
    return f"Active delegations: {', '.join(descriptions)}." if descriptions else "No active delegations."


def revoke_links(user: Any, approver: str) -> tuple[datetime, int]:
    """Revoke all existing links of *approver*, given by ID or name.

    :returns: The revocation time, and the number of pending requests with signed links assigned to the user.
    """
    caller = respondent(user)
    now = datetime.now(timezone.utc)
    _check_variables(user, approver, revocations.VARIABLE, f"revoke the links of {approver}")
    entry = audit_log.entry(entries.LinksRevoked(person=approver, ended=now), None, caller.name)
    variables.change(
        revocations.VARIABLE, lambda stored: revocations.add_revocation(stored, approver, now), entry
    )
    states = (OpenRequest.leniently(record).state for record in answers.pending([approver]))
    return now, sum(state.signed_links for state in states if state)


def _change(
    who: Respondent, changed: Callable[[list[Delegated]], list[Delegated]], details: entries.Delegation
) -> list[RequestRecord]:
    """Change the delegations, and return the pending requests that were updated."""
    affected: set[Delegated] = set()

    def update(stored: str | None) -> str:
        after = changed(before := _holding(stored))
        affected.update(set(before) ^ set(after))
        return delegation.written(after)

    variables.change(delegation.VARIABLE, update, audit_log.entry(details, None, who.name))
    names = {name for one in affected for name in one.delegator_names}
    # A running task may have read the Variable just before the change, so let it suspend first.
    changed_at = datetime.now(timezone.utc)
    while any(_is_suspending(one, changed_at) for one in answers.pending(names, running=True)):
        time.sleep(POLL_INTERVAL)
    active = listed()
    return [record for record in answers.pending(names) if _update_request(record, active, who.name)]


def _is_suspending(record: RequestRecord, changed_at: datetime) -> bool:
    """Return whether a task started shortly before a change. One that runs for longer is not waited for."""
    if record.row is None or record.row.responded_at or record.queued_at is None:
        return False
    return datetime.now(timezone.utc) - timedelta(seconds=RUNNING_WAIT) < record.queued_at <= changed_at


def _update_request(record: RequestRecord, active: list[Delegated], who: str) -> bool:
    """Update a request's copy of the delegations, which is used for the inbox and for notifications."""
    state = OpenRequest.leniently(record).state
    if state is None:
        return False
    current = delegation.concerning(active, state, datetime.now(timezone.utc))
    users = [one.model_dump() for one in open_to(state.model_copy(update={"delegations": current}))]
    if set(current) == set(state.delegations):
        return False
    try:
        kwargs = RequestState.amended(record.next_kwargs, delegations=current)
        return answers.reassign(record, kwargs, users, who, entries.Delegation(detail=_sentence(current)))
    except Exception:
        log.exception("Could not update the delegations of %s, run %s", record.task_id, record.run_id)
        return False
