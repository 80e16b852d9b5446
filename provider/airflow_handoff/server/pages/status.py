"""One-line descriptions of a request's status. These functions may block on the database."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime, timezone
from typing import NamedTuple

from airflow_handoff._schema.keys import Event
from airflow_handoff._store import requesters
from airflow_handoff.hitl.approvers import join_with_and
from airflow_handoff.hitl.policy import needed_approvals
from airflow_handoff.hitl.presentation.text import describe_run_trigger
from airflow_handoff.hitl.question import APPROVE, REJECT, Vote
from airflow_handoff.hitl.votes import count_filled_slots
from airflow_handoff.server.pages.users import DisplayNames
from airflow_handoff.server.services import quorum
from airflow_handoff.server.services.answers import withdrawal
from airflow_handoff.server.services.answers.validation import describe_finished_task
from airflow_handoff.server.services.audit import reading
from airflow_handoff.server.services.lists import approval_keys
from airflow_handoff.server.services.lists.runs import Outcome, read_outcomes
from airflow_handoff.server.services.request import RequestStatus, StoredRequest

_MAX_NAMES = 3
_SUPERSEDED_MESSAGE = "This request was cancelled because a newer run was approved."
_VERBS: dict[tuple[str, ...], str] = {(APPROVE,): "approved", (REJECT,): "rejected"}


class Status(NamedTuple):
    """A status line.

    :param kind: ``pending``, ``approved``, ``rejected``, ``answered`` or ``closed``.
    """

    kind: str
    text: str


def read_requester_name(request: StoredRequest) -> str:
    """Name the user or event that triggered the request's Dag run."""
    return read_requester_names([request])[0]


def read_requester_names(requests: Sequence[StoredRequest]) -> list[str]:
    """Like :func:`read_requester_name`, with one query. Usernames replace Airflow's display names."""
    records = [request.record for request in requests]
    accounts = {}
    if any(record.started_by for record in records):
        accounts = requesters.read_requesters(records)
    names = []
    for record in records:
        username = accounts.get(record.ti_id, {}).get("username", record.started_by)
        names.append(describe_run_trigger(username, record.run_type))
    return names


def classify_answer(options: Sequence[str]) -> str:
    """Return the kind of status that an answer has: ``approved``, ``rejected`` or ``answered``."""
    return _VERBS.get(tuple(options), "answered")


def describe_choice(options: Sequence[str]) -> str:
    """Describe an answer as ``approved``, ``rejected`` or ``chose a, b``."""
    return _VERBS.get(tuple(options)) or f"chose {', '.join(options)}"


def read_status(request: StoredRequest, names: DisplayNames | None = None) -> Status:
    """Summarize who the request is waiting for, who answered it, or why it is closed."""
    row = request.record.row
    status = request.status
    if names is None:
        names = DisplayNames()
    if row is None and status is RequestStatus.OVER:
        return _describe_task_that_never_asked(request)
    if row is None:
        return Status("closed", f"Task {request.record.task_id} has not created a request yet.")
    if status is RequestStatus.NOT_ASKED:
        return Status(
            "closed", "This request is not open. Its task was cleared or retried and will ask again."
        )
    # A withdrawal can fail the task before it has counted the vote in its row.
    may_be_withdrawn = request.is_withdrawn or (row.responded_at and request.record.state == "failed")
    if may_be_withdrawn and (withdrawal_message := withdrawal.read_withdrawal_message(request)):
        return Status("closed", withdrawal_message)
    if row.responded_at is not None:
        respondent_name = names[row.responded_by["name"]] if row.responded_by else None
        return build_answer_status(row.chosen_options, respondent_name)
    if status is RequestStatus.OVER:
        return Status("closed", read_closure_reason(request))
    return Status("pending", _describe_pending_assignees(request, names))


def _describe_task_that_never_asked(request: StoredRequest) -> Status:
    outcome = read_outcomes([request]).get(request.record.ti_id, {}).get("outcome", "")
    if outcome.endswith("_by_rule"):
        kind = outcome.removesuffix("_by_rule")
        return Status(kind, f"{kind.capitalize()} by rule, without asking")
    if outcome:
        return Status("closed", read_closure_reason(request))
    if request.record.state == "failed":
        return Status("closed", "This task failed before asking.")
    return Status("closed", "This task finished without asking.")


def build_answer_status(options: Sequence[str], user: str | None) -> Status:
    """Summarize an answer. It has no user if the defaults were applied."""
    kind = classify_answer(options)
    cause = f"by {user}" if user else "on timeout"
    text = f"{kind.capitalize()} {cause}"
    if kind == "answered":
        text += f": {', '.join(options)}"
    return Status(kind, text)


def read_final_status(
    request: StoredRequest, last_answer: Status, names: DisplayNames | None = None
) -> Status:
    """Replace the status of a quorum's last approval with that of the whole vote, once it is recorded.

    Mark Success overrides any answer.
    """
    if names is None:
        names = DisplayNames()
    for entry in reading.read_entries(request.task_key, Event.MARKED, limit=100):
        if entry.details.ti_id == request.record.ti_id:
            return Status("closed", f"Marked as successful by {names[entry.owner or '']}")
    if last_answer.kind != "approved":
        return last_answer
    outcome = read_outcomes([request]).get(request.record.ti_id)
    return build_outcome_status(outcome, last_answer, names)


def build_outcome_status(outcome: Outcome | None, last_answer: Status, names: DisplayNames) -> Status:
    """Name every approver of an outcome."""
    if outcome is None or last_answer.kind != "approved":
        return last_answer
    if outcome["outcome"] == "superseded":
        return Status("closed", _SUPERSEDED_MESSAGE)
    if outcome["outcome"] == "rejected":
        return Status("rejected", "Rejected because the quorum was not reached")
    approvers = []
    for vote in map(Vote.model_validate, outcome.get("votes") or ()):
        if vote.approved and vote.respondent:
            delegator = vote.on_behalf_of.name if vote.on_behalf_of else None
            approvers.append(names.format_with_delegator(vote.respondent.name, delegator))
    if not approvers:  # With a custom XCom backend, only the voters are known.
        voters = outcome.get("voters") or ()
        approvers = [names[voter["name"]] for voter in voters if voter["options"] == [APPROVE]]
    if not approvers:
        return last_answer
    return build_answer_status([APPROVE], join_with_and(approvers))


def _describe_pending_assignees(request: StoredRequest, display_names: DisplayNames) -> str:
    state = request.state
    now = datetime.now(timezone.utc)
    if state is None:
        names = [user.name for user in request.question.assigned_users]
        return f"Waiting for {_join_names(names, 'or', display_names)}"
    if state.callback is not None:
        return "Waiting for a callback"
    users = request.list_awaited_users(now)
    approval_count = 0
    needed_count = 1
    rules = state.policy
    if state.kind == "approval" and rules is not None:
        approval_count = count_filled_slots(rules, state.votes)
        needed_count = needed_approvals(rules)
    conjunction = "and" if needed_count - approval_count >= len(users) else "or"
    assignees = _join_names([user.name for user in users], conjunction, display_names)
    if approval_count and not users:
        assignees = "another approver"
    if needed_count > 1:
        return f"Waiting for {assignees}, {approval_count} of {needed_count}"
    return f"Waiting for {assignees}"


def _join_names(names: list[str], conjunction: str, display_names: DisplayNames) -> str:
    names = sorted(names, key=lambda name: name != display_names.viewer_name)
    labels = [display_names[name] for name in names[:_MAX_NAMES]]
    if len(names) > _MAX_NAMES:
        labels[-1] = f"{len(names) - _MAX_NAMES + 1} others"
    if len(labels) > 1:
        return f"{', '.join(labels[:-1])} {conjunction} {labels[-1]}"
    return "".join(labels) or "an answer"


def read_closure_reason(request: StoredRequest) -> str:
    """Explain why a request ended without an answer."""
    if withdrawal_message := withdrawal.read_withdrawal_message(request):
        return withdrawal_message
    outcome = read_outcomes([request]).get(request.record.ti_id)
    if outcome is None:
        run_deadline = request.run_deadline
        ended_at = request.record.updated_at
        if request.record.state == "skipped" and run_deadline and ended_at and run_deadline <= ended_at:
            return "This request is no longer open because its Dag run timed out."
        return quorum.read_not_opened_reason(request) or describe_finished_task(request)
    if outcome["outcome"] == "superseded":
        return _SUPERSEDED_MESSAGE
    if outcome.get("explanation"):
        return f"This request timed out. {outcome['explanation']}"
    if outcome["outcome"] == "timed_out":
        missing = "enough votes" if outcome.get("voters") else "an answer"
        return f"This request timed out without {missing}."
    reason = "timed out" if outcome.get("timedout") else "is no longer open"
    return f"This request {reason}. Outcome: {describe_task_result(request, outcome)}."


def describe_task_result(request: StoredRequest, outcome: Outcome | None) -> str:
    """Describe what the task did after the answer, or return an empty string if that is unknown."""
    record = request.record
    has_failed = record.state in ("failed", "up_for_retry")
    if request.status is RequestStatus.NOT_ASKED and not has_failed:
        # If there are kwargs, another provider's task is resuming with its answer.
        if record.row and record.next_kwargs is None:
            return "the task was later cleared or retried"
        return ""
    attempt = f"attempt {record.try_number}" if record.try_number > 1 else "the task"
    if outcome is not None:
        result = str(outcome["outcome"]).replace("_", " ")
        if record.try_number > 1:
            result += f" in {attempt}"
        if has_failed and not outcome.get("code"):
            result += ", then the task failed"
        return result
    if has_failed and not (record.row and record.row.responded_at):
        return f"{attempt} failed"
    if has_failed and _is_handoff_task(request) and not withdrawal.read_withdrawal_message(request):
        return f"{attempt} failed before processing the answer"
    return ""


def _is_handoff_task(request: StoredRequest) -> bool:
    record = request.record
    return record.task_id in approval_keys.read_approval_keys(record.dag_id, record.dag_version_id)
