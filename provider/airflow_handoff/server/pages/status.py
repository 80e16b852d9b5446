"""One-line descriptions of a request's status. These functions may block on the database."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime, timezone
from typing import NamedTuple

from airflow_handoff._schema.keys import Event
from airflow_handoff._store import requesters
from airflow_handoff.hitl.approvers import listed, turns
from airflow_handoff.hitl.policy import needed_approvals
from airflow_handoff.hitl.presentation.text import starter
from airflow_handoff.hitl.question import APPROVE, REJECT, Vote
from airflow_handoff.hitl.votes import can_fill, filled
from airflow_handoff.server.pages.users import Names
from airflow_handoff.server.services import quorum
from airflow_handoff.server.services.answers import withdrawal
from airflow_handoff.server.services.answers.validation import over
from airflow_handoff.server.services.audit import reading
from airflow_handoff.server.services.lists import approval_keys
from airflow_handoff.server.services.lists.runs import Outcome, outcomes_of
from airflow_handoff.server.services.request import OpenRequest, RequestStatus

_MAX_NAMES = 3
_SUPERSEDED = "This request was cancelled because a newer run was approved."
_VERBS: dict[tuple[str, ...], str] = {(APPROVE,): "approved", (REJECT,): "rejected"}


class Status(NamedTuple):
    """A status line.

    :param kind: ``pending``, ``approved``, ``rejected``, ``answered`` or ``closed``.
    """

    kind: str
    text: str


def requester(request: OpenRequest) -> str:
    """Name the user or event that triggered the request's Dag run."""
    return requesters_of([request])[0]


def requesters_of(requests: Sequence[OpenRequest]) -> list[str]:
    """Like :func:`requester`, with one query. Airflow may record a display name instead of the username."""
    records = [one.record for one in requests]
    found = requesters.recorded_for(records) if any(one.started_by for one in records) else {}
    return [
        starter(found.get(one.ti_id, {}).get("username", one.started_by), one.run_type) for one in records
    ]


def verb(options: Sequence[str]) -> str:
    """Describe an answer as ``approved``, ``rejected`` or ``chose a, b``."""
    return _VERBS.get(tuple(options)) or f"chose {', '.join(options)}"


def status_of(request: OpenRequest, names: Names | None = None) -> Status:
    """Summarize who the request is waiting for, who answered it, or why it is closed."""
    row = request.record.row
    status = request.status
    names = Names() if names is None else names
    if row is None and status is RequestStatus.OVER:
        outcome = outcomes_of([request]).get(request.record.ti_id, {}).get("outcome", "")
        if outcome.endswith("_by_rule"):
            kind = outcome.removesuffix("_by_rule")
            return Status(kind, f"{kind.capitalize()} by rule, without asking")
        ended = "failed before" if request.record.state == "failed" else "finished without"
        return Status("closed", why_closed(request) if outcome else f"This task {ended} asking.")
    if row is None:
        return Status("closed", f"Task {request.record.task_id} has not created a request yet.")
    if status is RequestStatus.NOT_ASKED:
        return Status(
            "closed", "This request is not open. Its task was cleared or retried and will ask again."
        )
    if row.responded_at is not None:
        return answer_status(
            row.chosen_options, names[row.responded_by["name"]] if row.responded_by else None
        )
    if status is RequestStatus.OVER:
        return Status("closed", why_closed(request))
    if status is RequestStatus.BUSY and (withdrawn := withdrawal.withdrawn(request)):
        return Status("closed", withdrawn)
    return Status("pending", _waiting_for(request, names))


def answer_status(options: Sequence[str], user: str | None) -> Status:
    """Summarize an answer. It has no user if the defaults were applied."""
    kind = _VERBS.get(tuple(options), "answered")
    chosen = f": {', '.join(options)}" if kind == "answered" else ""
    return Status(kind, f"{kind.capitalize()} {f'by {user}' if user else 'on timeout'}{chosen}")


def final_status(request: OpenRequest, last_answer: Status, names: Names | None = None) -> Status:
    """Replace the status of a quorum's last approval with that of the whole vote, once it is recorded.

    Mark Success overrides any answer.
    """
    names = Names() if names is None else names
    for line in reading.read_entries(request.task_key, Event.MARKED, limit=100):
        if line.details.ti_id == request.record.ti_id:
            return Status("closed", f"Marked as successful by {names[line.who or '']}")
    outcome = outcomes_of([request]).get(request.record.ti_id) if last_answer.kind == "approved" else None
    return decided_status(outcome, last_answer, names)


def decided_status(outcome: Outcome | None, last_answer: Status, names: Names) -> Status:
    """Name every approver of an outcome."""
    if outcome is None or last_answer.kind != "approved":
        return last_answer
    if outcome["outcome"] == "superseded":
        return Status("closed", _SUPERSEDED)
    if outcome["outcome"] == "rejected":
        return Status("rejected", "Rejected because the quorum was not reached")
    votes = map(Vote.model_validate, outcome.get("votes") or ())
    voters = outcome.get("voters") or ()
    approvers = [
        names.acting(vote.respondent.name, vote.on_behalf_of.name if vote.on_behalf_of else None)
        for vote in votes
        if vote.approved and vote.respondent
    ]
    # With a custom XCom backend, only the voters are known.
    approvers = approvers or [names[one["name"]] for one in voters if one["options"] == [APPROVE]]
    return answer_status([APPROVE], listed(approvers)) if approvers else last_answer


def _waiting_for(request: OpenRequest, display_names: Names) -> str:
    state = request.state
    now = datetime.now(timezone.utc)
    if state is None:
        names = [user.name for user in request.question.assigned_users]
        return f"Waiting for {_names(names, 'or', display_names)}"
    if state.callback is not None:
        return "Waiting for a callback"
    slots = {user: delegator or user for user, delegator in turns(state, now).items()}
    slots = {user: slot for user, slot in slots.items() if not state.vote_of(slot)}
    rules = state.policy if state.kind == "approval" else None
    done, needed = (filled(rules, state.votes), needed_approvals(rules)) if rules else (0, 1)
    if rules is not None and rules.groups:
        slots = {user: slot for user, slot in slots.items() if can_fill(rules, state.votes, slot)} or slots
    who = _names([user.name for user in slots], "and" if needed - done >= len(slots) else "or", display_names)
    if done and not slots:
        who = "another approver"
    return f"Waiting for {who}, {done} of {needed}" if needed > 1 else f"Waiting for {who}"


def _names(names: list[str], joiner: str, display_names: Names) -> str:
    names = sorted(names, key=lambda name: name != display_names.reader)
    shown = [display_names[name] for name in names[:_MAX_NAMES]]
    if len(names) > _MAX_NAMES:
        shown[-1] = f"{len(names) - _MAX_NAMES + 1} others"
    return f"{', '.join(shown[:-1])} {joiner} {shown[-1]}" if shown[1:] else "".join(shown) or "an answer"


def why_closed(request: OpenRequest) -> str:
    """Explain why a request ended without an answer."""
    if withdrawn := withdrawal.withdrawn(request):
        return withdrawn
    outcome = outcomes_of([request]).get(request.record.ti_id)
    if outcome is None:
        limit = request.run_deadline
        ended = request.record.updated_at
        if request.record.state == "skipped" and limit and ended and limit <= ended:
            return "This request is no longer open because its Dag run timed out."
        return quorum.why_not_opened(request) or over(request)
    if outcome["outcome"] == "superseded":
        return _SUPERSEDED
    if outcome["outcome"] == "timed_out":
        return f"This request timed out without {'enough votes' if outcome.get('voters') else 'an answer'}."
    reason = "timed out" if outcome.get("timedout") else "is no longer open"
    return f"This request {reason}. Outcome: {task_result(request, outcome)}."


def task_result(request: OpenRequest, outcome: Outcome | None) -> str:
    """Describe what the task did after the answer, or return an empty string if that is unknown."""
    record = request.record
    failed = record.state in ("failed", "up_for_retry")
    if request.status is RequestStatus.NOT_ASKED and not failed:
        # If there are kwargs, another provider's task is resuming with its answer.
        return "the task was later cleared or retried" if record.row and record.next_kwargs is None else ""
    attempt = f"attempt {record.try_number}" if record.try_number > 1 else "the task"
    if outcome is not None:
        result = str(outcome["outcome"]).replace("_", " ")
        result += f" in {attempt}" if record.try_number > 1 else ""
        return f"{result}, then the task failed" if failed and not outcome.get("code") else result
    if failed and not (record.row and record.row.responded_at):
        return f"{attempt} failed"
    if failed and record.task_id in approval_keys.of_dag(record.dag_id, record.dag_version_id):
        return f"{attempt} failed before processing the answer"
    return ""
