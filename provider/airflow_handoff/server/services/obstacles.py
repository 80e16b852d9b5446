"""Describe what blocks a request, and who can fix it, for every page, list and endpoint."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from typing import Literal

from pydantic import Field

from airflow_handoff._utils.text import abbreviate_names
from airflow_handoff.hitl.approvers import compute_escalation_level, join_with_and, list_users_at_level
from airflow_handoff.hitl.policy import needed_approvals
from airflow_handoff.hitl.presentation.checklist import NameFormatter
from airflow_handoff.hitl.question import APPROVE, Respondent, Vote
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.votes import has_quorum
from airflow_handoff.server.models import Obstacle
from airflow_handoff.server.services.outlook import Outlook
from airflow_handoff.server.services.request import RequestStatus, StoredRequest
from airflow_handoff.server.services.users.availability import Availability

_MAX_NAMED_TASKS = 5
#: A task that has a free slot usually starts within this time after an answer.
_USUAL_START_DELAY = timedelta(seconds=15)


class Hold(Obstacle):
    """An obstacle, with the words for approvers who do not know Airflow. Endpoints omit those."""

    headline: str = Field(default="On hold", exclude=True)
    explanation: str = Field(exclude=True)


def find_obstacles(
    request: StoredRequest,
    availability: Availability,
    outlook: Outlook | None = None,
    format_name: NameFormatter = str,
) -> list[Hold]:
    """Return what blocks a request. Blocks on the database.

    :param request: The request as it is stored, without counting the vote in its row.
    :param outlook: Lists omit this, and get only what needs no query per request.
    """
    is_pending = request.is_pending
    if not is_pending and request.status is not RequestStatus.ANSWERED:
        return []
    obstacles = [_check_dag_file(request), _check_pause(request), _check_slot(request, outlook)]
    if is_pending:
        obstacles.append(check_assignees(request.copy_with_vote_counted(), availability, format_name))
    if is_pending and outlook:
        obstacles.append(_check_dag_edit(outlook) or _check_later_tasks(outlook))
    return [obstacle for obstacle in obstacles if obstacle is not None]


def _check_dag_file(request: StoredRequest) -> Hold | None:
    if not request.record.dag_gone:
        return None
    return Hold(
        code="dag_gone",
        title="Dag is missing",
        detail="Airflow cannot load the Dag, so the run cannot continue.",
        remedy="Ask the Dag's author to restore or fix its file.",
        explanation="Nothing happens until an administrator repairs this process.",
    )


def _check_pause(request: StoredRequest) -> Hold | None:
    if not request.is_dag_paused:
        return None
    if not request.is_pending:
        detail = "The answer is saved, but the run cannot continue."
        explanation = "The answer is saved, but nothing happens until an administrator resumes this."
    elif request.is_paused and not request.accepts_answer:
        detail = "No further answer can be saved while it is paused."
        explanation = "No further answer can be saved until an administrator resumes this."
    else:
        detail = "The run cannot continue, even if this request is answered."
        explanation = "You can answer, but nothing happens until an administrator resumes this."
    remedy = "The Dag's owner or an Airflow administrator can unpause it."
    return Hold(code="paused", title="Dag is paused", detail=detail, remedy=remedy, explanation=explanation)


def _check_slot(request: StoredRequest, outlook: Outlook | None) -> Hold | None:
    record = request.record
    answered_at = record.row.responded_at if record.row else None
    if answered_at is None or record.state not in ("scheduled", "queued"):
        return None
    if request.is_paused or record.dag_gone or datetime.now(UTC) - answered_at < _USUAL_START_DELAY:
        return None
    detail = "The answer is saved, but Airflow has not yet started the task that processes it."
    if request.is_pending:
        detail = (
            "A vote is saved, but Airflow has not yet started the task that counts it. Other votes must wait."
        )
    if record.state == "queued":
        places = "the workers"
    elif outlook and outlook.may_read("TASK_INSTANCE"):
        places = f"the pool “{record.pool}”, the concurrency limits and the scheduler"
    else:
        places = "the task's pool, the concurrency limits and the scheduler"
    remedy = f"If this lasts, ask an Airflow administrator to check {places}."
    return Hold(
        code="no_slot",
        title="Waiting for a free slot",
        detail=detail,
        remedy=remedy,
        headline="Delayed",
        explanation="The last answer is saved, but not processed yet. If this lasts, tell an administrator.",
    )


def check_assignees(
    request: StoredRequest, availability: Availability, format_name: NameFormatter = str
) -> Hold | None:
    """Return an obstacle if too few assignees have an active account and the permission to answer."""
    state = request.state
    assignees = request.list_current_assignees(datetime.now(UTC))
    if not assignees or (state and state.callback):
        return None

    def can_answer(user: Respondent) -> bool:
        return availability.can_answer(user, request.record.dag_id)

    availability.load_accounts(assignees)
    remedy = "Ask an Airflow administrator to give them access."
    if state is not None and state.allows_delegation:
        remedy = "Ask an Airflow administrator to reassign it, or to give them access."
    code: Literal["no_assignee", "no_quorum"]
    users: Sequence[Respondent]
    if not any(map(can_answer, assignees)):
        are_inactive = all(map(availability.is_inactive, assignees))
        title = "No active assignee" if are_inactive else "No assignee may answer"
        code, problem, users = "no_assignee", "Nobody can answer now", assignees
    elif state and (voters := _find_missing_voters(state, can_answer)):
        title = "Quorum cannot be met"
        code, problem, users = "no_quorum", "This request cannot get enough approvals", tuple(voters)
    else:
        return None
    detail = f"{problem}, because {_explain_users(users, availability)}."
    names = join_with_and([format_name(user.name) for user in users])
    explanation = f"{problem}, because {names} cannot answer. {remedy}"
    return Hold(code=code, title=title, detail=detail, remedy=remedy, explanation=explanation)


def _find_missing_voters(state: RequestState, can_answer: Callable[[Respondent], bool]) -> list[Respondent]:
    """Return the assignees who cannot answer, if the quorum is out of reach without them."""
    rules = state.policy
    if rules is None or needed_approvals(rules) <= 1:
        return []
    now = datetime.now(UTC)
    level = compute_escalation_level(state, now)
    current_assignees = list_users_at_level(rules, level)
    if not current_assignees:
        return []
    delegations = [
        delegation for delegation in (*state.delegations, *state.reassignments) if now < delegation.until
    ]

    def can_vote(slot: Respondent) -> bool:
        delegates = (
            delegation.receiver for delegation in delegations if delegation.delegator in slot.known_by
        )
        return can_answer(slot) or any(can_answer(Respondent.from_value(name)) for name in delegates)

    approvals = [vote for vote in state.votes if vote.approved]
    later_assignees = [user for step in rules.levels[level:] for user in step.people]
    eligible_users = rules.able((*current_assignees, *later_assignees))
    approvers = [vote.counts_for for vote in approvals]
    slots = [user for user in eligible_users if not user.is_one_of(approvers)]
    missing_voters = []
    for slot in slots:
        if not can_vote(slot):
            missing_voters.append(slot)
            continue
        approvals.append(Vote(chosen_options=(APPROVE,), respondent=slot))
        if has_quorum(rules, approvals):
            return []
    return missing_voters


def _explain_users(users: Sequence[Respondent], availability: Availability) -> str:
    """Explain why these users cannot answer."""
    inactive_names = [user.name for user in users if availability.is_inactive(user)]
    denied_names = [user.name for user in users if not availability.is_inactive(user)]
    clauses = []
    for names, lack in (
        (inactive_names, "active account"),
        (denied_names, "permission to answer this Dag's requests"),
    ):
        if names:
            verb = "have" if len(names) > 1 else "has"
            clauses.append(f"{join_with_and(names)} {verb} no {lack}")
    return ", and ".join(clauses)


def _check_dag_edit(outlook: Outlook) -> Hold | None:
    problem = outlook.prediction.edit_problem
    if problem is None or not outlook.may_read("TASK_INSTANCE"):
        return None
    return Hold(
        code="work_blocked",
        title="Later tasks cannot run",
        detail=f"Whatever the answer, tasks that need this request will not run, because {problem.reason}.",
        remedy=problem.remedy,
        explanation="Whatever the answer, the next steps will not happen, because this process was changed.",
    )


def _check_later_tasks(outlook: Outlook) -> Hold | None:
    blocked = outlook.blocked_work
    if blocked is None:
        return None
    detail = f"Whatever the answer, {_name_tasks(blocked.tasks)} will not run, because "
    remedy = "The Dag's owner can clear those tasks."
    if blocked.failed:
        detail += f"{_name_tasks(blocked.failed)} failed."
        remedy = "The Dag's owner can fix the failure, and clear what failed with its downstream tasks."
    elif blocked.suspects:
        detail += "an earlier task failed."
    else:
        detail += "the run has already skipped that work."
    remedy += " An answer is still accepted, and stands unless this task is cleared too."
    step_names = outlook.prediction.step_names
    steps = abbreviate_names([f"“{step_names.get(name, name)}”" for name in blocked.tasks], _MAX_NAMED_TASKS)
    cause = "an earlier step failed" if blocked.failed or blocked.suspects else "that was already skipped"
    explanation = (
        f"Whatever the answer, {steps} will not happen until an administrator helps, because {cause}."
    )
    return Hold(
        code="work_blocked",
        title="Later tasks cannot run",
        detail=detail,
        remedy=remedy,
        explanation=explanation,
    )


def _name_tasks(task_ids: Sequence[str]) -> str:
    names = [f"“{task_id}”" for task_id in task_ids[:_MAX_NAMED_TASKS]]
    if len(task_ids) > _MAX_NAMED_TASKS:
        names.append(f"{len(task_ids) - _MAX_NAMED_TASKS:,} more (see the run in Airflow)")
    return f"the {'tasks' if len(names) > 1 else 'task'} {join_with_and(names)}"
