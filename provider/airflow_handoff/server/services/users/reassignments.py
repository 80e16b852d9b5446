"""Reassign one request from an assignee to another user."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import entries
from airflow_handoff._store import answers
from airflow_handoff.hitl import delegation
from airflow_handoff.hitl.approvers import list_assignees_and_delegates
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.state import Delegation, RequestState
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.services.answers.validation import require_pending
from airflow_handoff.server.services.request import RequestStatus, StoredRequest
from airflow_handoff.server.services.users import identity
from airflow_handoff.server.services.users.access import Viewer
from airflow_handoff.server.services.users.delegations import notify_assignees
from airflow_handoff.server.services.users.identity import to_respondent
from airflow_handoff.server.services.users.permissions import has_answer_permission
from airflow_handoff.server.services.users.respondents import (
    find_unknown_users,
    refresh_delegations_and_requester,
)

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser


def list_reassignable_assignees(
    request: StoredRequest, user: BaseUser
) -> tuple[list[Respondent], list[Respondent]]:
    """Return the assignments that *user* may reassign, as their own and those of other users.

    A delegate has none, because a reassignment would outlast the delegation. Neither has a receiver.

    Reassigning another user, even a deactivated one, requires permission to edit Variables, which also allows
    creating any delegation.
    """
    access = Viewer(user).check_access(request)
    if (state := access.request.state) is None or not request.is_pending or not state.allows_delegation:
        return [], []
    assignees = state.question.assigned_users
    own_assignments = []
    if access.denial is None and access.on_behalf_of is None:
        own_assignments = [assignee for assignee in assignees if access.respondent.is_same_as(assignee)]
    if not apiserver.may_edit_variable(user, delegation.VARIABLE, request.record.dag_id):
        return own_assignments, []
    return own_assignments, [assignee for assignee in assignees if assignee not in own_assignments]


def describe_delay(request: StoredRequest) -> str:
    """Explain why a pending request cannot be reassigned yet, or return an empty string."""
    if request.status is RequestStatus.OPEN:
        return ""
    if request.is_paused:
        return "This request can be reassigned once an administrator resumes it."
    return "An answer or a notification is being processed. Try again shortly."


def reassign_request(
    request: StoredRequest, user: BaseUser, delegator: str | None, receiver: str, note: str
) -> Delegation:
    """Reassign a request from *delegator*, which defaults to the caller, to *receiver*.

    This applies to all of the task's requests in this Dag run, until *delegator* is reassigned again.
    Reassigning it to *delegator* takes the reassignment back.
    """
    require_pending(request.copy_with_vote_counted())
    receiver = identity.normalize_username(receiver)
    state = request.state
    record = request.record
    caller = to_respondent(user)
    new_assignee = Respondent.from_value(receiver)
    if state is None or not state.question.assigned_users:
        raise ApiError(
            409, "This request has no assignees. Any user with permission on the Dag can answer it."
        )
    if not state.allows_delegation:
        raise ApiError(403, "This request cannot be reassigned, because it has allow_delegation=False.")
    own_assignments, other_assignments = list_reassignable_assignees(request, user)
    candidates = own_assignments
    if delegator:
        candidates = [
            assignee for assignee in (*own_assignments, *other_assignments) if delegator in assignee.known_by
        ]
    elif taken_back := _find_reassigned(state, [*own_assignments, *other_assignments], new_assignee):
        candidates = [taken_back]
    if not candidates:
        names = ", ".join(assignee.name for assignee in state.question.assigned_users)
        raise ApiError(
            403,
            f"Assignees ({names}) can reassign only their own assignment, and a delegate cannot reassign. "
            "Reassigning another user requires permission to edit Variables.",
        )
    if delay := describe_delay(request):
        raise ApiError(409, delay)
    assignee = candidates[0]
    reassignments = tuple(earlier for earlier in state.reassignments if earlier.delegator != assignee.id)
    if _find_reassigned(state, [assignee], new_assignee):
        reassignment = Delegation(delegator=assignee.id, receiver=assignee.id, until=delegation.NO_EXPIRY)
    else:
        current_state = refresh_delegations_and_requester(request, user).state or state
        if objection := _find_reassignment_problem(current_state, record.dag_id, new_assignee):
            raise ApiError(400, objection)
        reassignment = Delegation(delegator=assignee.id, receiver=receiver, until=delegation.NO_EXPIRY)
        reassignments += (reassignment,)
    users = list_assignees_and_delegates(
        state.model_copy(update={"reassignments": reassignments}), datetime.now(UTC)
    )
    kwargs = RequestState.amend_kwargs(record.next_kwargs, reassignments=reassignments)
    detail = f"{new_assignee.name} for {assignee.name}, reassigned by {caller.name}"
    details = entries.Reassigned(
        detail=detail, note=note, delegator=assignee.id, receiver=reassignment.receiver
    )
    assignees = [assignee.model_dump() for assignee in users]
    if not answers.store_assignees(record, kwargs, assignees, caller.name, details):
        raise ApiError(409, "This request has changed. Reload it and try again.")
    notify_assignees(state, record.ti_id, note)
    return reassignment


def _find_reassigned(
    state: RequestState, assignees: Sequence[Respondent], user: Respondent
) -> Respondent | None:
    """Return the one of *assignees* who is *user*, if their place is reassigned."""
    reassigned_ids = {reassignment.delegator for reassignment in state.reassignments}
    reassigned = [assignee for assignee in assignees if assignee.id in reassigned_ids]
    account = identity.find_account(user) if reassigned else None
    listed_user = to_respondent(account, reassigned) if account else user
    return next((assignee for assignee in reassigned if listed_user.is_one_of([assignee])), None)


def _find_reassignment_problem(state: RequestState, dag_id: str, user: Respondent) -> str | None:
    """Return why the request cannot be reassigned to *user*, or ``None``."""
    if user.is_one_of(state.question.assigned_users):
        return f"{user.name} is already assigned. Choose another user."
    if find_unknown_users([user]):
        return f"Unknown user {user.name}. Check the username."
    if state.policy and (reason := state.policy.excludes(user)):
        return reason
    if not has_answer_permission(identity.find_account(user), dag_id):
        return f"{user.name} may not answer requests of the Dag {dag_id}. Choose another user."
    return None
