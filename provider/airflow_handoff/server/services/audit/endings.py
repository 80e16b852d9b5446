"""Work out how a request has ended, from its entries, its row and its task. This blocks on the database."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from pydantic import TypeAdapter, ValidationError

from airflow_handoff._schema import entries, keys
from airflow_handoff._store import xcoms
from airflow_handoff._store.records import RequestRow
from airflow_handoff.hitl.presentation.status import CountedAnswer, Ending, list_replies
from airflow_handoff.hitl.question import REJECT, Vote
from airflow_handoff.hitl.seating import seat_votes
from airflow_handoff.hitl.verdict import Approved, Counted, Rejected
from airflow_handoff.server.services.audit.other_providers import has_timed_out
from airflow_handoff.server.services.audit.outcomes import Outcome
from airflow_handoff.server.services.audit.requests import (
    RecordedRequest,
    build_recorded_ending,
    convert_voters,
)
from airflow_handoff.server.services.audit.round_entries import has_requested_changes
from airflow_handoff.server.services.request import RequestStatus, StoredRequest

_VOTES = TypeAdapter(list[Vote])
_VOTERS = TypeAdapter(list[entries.Voter])


def read_closed_ending(
    recorded: RecordedRequest, request: StoredRequest | None, outcome: Outcome | None
) -> Ending:
    """Return how a request of the history has ended, preferably from the audit log.

    :param request: Its task instance, if this is still its attempt.
    :param outcome: What that has pushed.
    """
    row = request.record.row if request else None
    if ending := recorded.find_ending(row.chosen_options if row else ()):
        return ending
    if request and row:
        request = request.copy_with_vote_counted()
        if request.status is RequestStatus.NOT_ASKED and row.responded_at:
            # Before Airflow 3.4, a cleared task keeps the row of its previous attempt.
            replies = (
                (CountedAnswer(row.responded_by["name"], row.chosen_options),) if row.responded_by else ()
            )
            return Ending("answered", replies, row.chosen_options, timedout=not replies)
        return Ending("unrecorded") if request.is_open else read_ending(request, outcome, recorded)
    if answer := recorded.final_answer:
        return Ending("answered", (answer.reply,))
    if recorded.filter_entries(entries.AirflowAnswer):
        return Ending("unconfirmed")
    return Ending("unreadable" if recorded.filter_entries(entries.Unreadable) else "unrecorded")


def read_ending(request: StoredRequest, outcome: Outcome | None, recorded: RecordedRequest) -> Ending:
    """Return why the current request of a task instance is not open.

    :param outcome: What its task has pushed.
    :param recorded: It must have at least its withdrawals and marks.
    """
    row = request.record.row
    if request.status is RequestStatus.NOT_ASKED and request.record.is_restarted and recorded.entries:
        return Ending("retrying")
    if row is None and outcome is None and recorded.filter_entries(entries.Requested):
        return recorded.intervention or _read_unrecorded_ending(request)
    if row is None:
        return _read_unasked_ending(request, outcome)
    if request.status is RequestStatus.NOT_ASKED:
        return Ending("cleared")
    replies = _list_recorded_replies(outcome) if outcome else ()
    if not replies and request.state:
        replies = list_replies(request.state.votes)
    if intervention := recorded.intervention:
        return intervention._replace(replies=replies)
    if withdrawal := request.withdrawal:  # Its entry is written after the task has been woken.
        return Ending("withdrawn", replies, by=withdrawal.by.name, note=withdrawal.note or "")
    if row.responded_at is not None and (row.responded_by or outcome is None):
        return _build_answered_ending(request, row, outcome, replies)
    if outcome is not None:
        return _convert_outcome(outcome, replies, row.chosen_options)
    return _read_unrecorded_ending(request)._replace(replies=replies)


def _build_answered_ending(
    request: StoredRequest, row: RequestRow, outcome: Outcome | None, replies: tuple[CountedAnswer, ...]
) -> Ending:
    """Return the ending of a request whose row has the last answer."""
    if row.responded_by is None:
        return Ending("answered", chosen_options=row.chosen_options, timedout=True)
    has_failed = outcome is None and request.record.state == "failed"
    if has_failed and row.chosen_options == (REJECT,) and has_requested_changes(request.record):
        reply = CountedAnswer(row.responded_by["name"], row.chosen_options, row.responded_at)
        return Ending("revision_failed", (reply,))
    if outcome is None and isinstance(decision := request.decision_in_row, Counted):
        rules = request.state.policy if request.state and isinstance(decision, Approved) else None
        replies = list_replies(seat_votes(rules, decision.votes) if rules else decision.votes)
        if request.is_being_revised:
            return Ending("revising", replies)
        if isinstance(decision, Approved | Rejected):
            return Ending("approved" if isinstance(decision, Approved) else "rejected", replies)
        return _read_unrecorded_ending(request)._replace(replies=replies)
    # Users may be able to edit the outcome XCom, so it counts only if it agrees with the row.
    if not replies or replies[-1].options != row.chosen_options or outcome is None:
        replies = (CountedAnswer(row.responded_by["name"], row.chosen_options, row.responded_at),)
    if outcome is not None and outcome["outcome"] in ("superseded", "refused", "rejected"):
        return Ending(outcome["outcome"], replies)
    return Ending("answered", replies)


def _list_recorded_replies(outcome: Outcome) -> tuple[CountedAnswer, ...]:
    try:
        if votes := _VOTES.validate_python(outcome.get("votes") or ()):
            return list_replies(votes)
        # With a custom XCom backend, only the voters are known.
        voters = _VOTERS.validate_python(outcome.get("voters") or ())
    except ValidationError:
        return ()
    return convert_voters(voters, delegators={})


def _convert_outcome(
    outcome: Outcome, replies: tuple[CountedAnswer, ...], row_options: Sequence[str] = ()
) -> Ending:
    answer = outcome.get("answer")
    options = answer.get("chosen_options") if isinstance(answer, Mapping) else None
    details = entries.Outcome(
        outcome=outcome["outcome"],
        chosen_options=list(map(str, options or ())),
        timedout=bool(outcome.get("timedout")),
    )
    ending = build_recorded_ending(details, replies, row_options)
    return ending._replace(note=str(outcome.get("explanation") or ""))


def _read_unasked_ending(request: StoredRequest, outcome: Outcome | None) -> Ending:
    if request.status is not RequestStatus.OVER:
        return Ending("not_created")
    if outcome is not None:
        return _convert_outcome(outcome, _list_recorded_replies(outcome))
    return Ending("failed_unasked" if request.record.state == "failed" else "finished_unasked")


def _read_unrecorded_ending(request: StoredRequest) -> Ending:
    """Explain why a task has finished without an answer or an outcome."""
    record = request.record
    if record.state == "skipped":
        run_deadline = request.run_deadline
        if run_deadline and record.updated_at and run_deadline <= record.updated_at:
            return Ending("run_timed_out")
    if record.state == "failed":
        reason = xcoms.read_task_xcoms([record], keys.XCom.NOT_OPENED).get(request.task_key)
        if isinstance(reason, str):
            return Ending("not_opened", note=reason)
    if has_timed_out(record):
        return Ending("timed_out", timedout=True)
    return Ending(f"task_{record.state}")
