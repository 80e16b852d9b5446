"""Tell users what was approved, whether their answer has counted, and who is next. Blocks on the database."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from airflow_handoff._store import records
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.fields.numbers import format_count, format_row_count
from airflow_handoff.hitl.question import APPROVE, REJECT, Respondent
from airflow_handoff.hitl.tables.review import Patch, Review
from airflow_handoff.hitl.values import shortened
from airflow_handoff.server.pages.status import Status, status_of, verb
from airflow_handoff.server.pages.table import index, sums
from airflow_handoff.server.services.answers.validation import Submission
from airflow_handoff.server.services.request import OpenRequest
from airflow_handoff.server.services.users.identity import respondent


class Receipt(NamedTuple):
    """What has become of a table."""

    title: str
    text: str = ""
    totals: Sequence[sums.FormattedSum] = ()


def needs_validation(request: OpenRequest, options: Sequence[str]) -> bool:
    """Return whether Dag code, which the API server cannot run, may still refuse the form values."""
    state = request.state
    rejects = state is not None and state.kind == "approval" and tuple(options) == (REJECT,)
    return state is not None and bool(state.question.form) and not rejects


def has_latest_answer(request: OpenRequest, user: Any) -> bool:
    """Return whether the answer in the HITL row is the user's."""
    row = request.record.row
    return bool(row and row.responded_by and respondent(user).is_same_as(Respondent.of(row.responded_by)))


def has_answered(request: OpenRequest, user: Any) -> bool:
    """Return whether the user has a vote or has sent the latest answer."""
    vote = request.state.vote_of(respondent(user)) if request.state else None
    return vote is not None or has_latest_answer(request, user)


def describe_released_rows(review: Review, patch: Patch, formats: Formats) -> str:
    """Return a phrase such as ``19,714 of 20,000 rows``."""
    released = len(review.released_keys(patch))
    text = format_row_count(released, formats)
    if review.before is None and released != review.table.rows:
        text = f"{format_count(released, formats)} of {format_row_count(review.table.rows, formats)}"
    # Other fields of the result may have rows too.
    return f"{text} in {review.table.label}" if review.table.field else text


def describe_next_approvers(request: OpenRequest) -> str:
    """Return who must answer once the latest vote has counted, or an empty string if no one must."""
    status = status_of(request.once_counted())
    return f"{status.text}." if status.kind == "pending" else ""


def describe_answer(request: OpenRequest, options: Sequence[str]) -> str:
    """Name what the user has just answered."""
    action = shortened(verb(options), 100)
    subject = shortened(request.question.subject, 120)
    if needs_validation(request, options):
        return f"Your answer to “{subject}” counts once its values have been validated."
    return f"You {action}{' for' if ' ' in action else ''} “{subject}”"


def confirm_answer(asked: OpenRequest, answer: Submission, formats: Formats) -> str:
    """Describe an answer that was just saved, for a page that may not show its request.

    :param asked: The request before that answer.
    """
    sentences = [describe_answer(asked, answer.chosen_options).removesuffix(".") + "."]
    table = asked.state.table if asked.state and APPROVE in answer.chosen_options else None
    if table and (rows := index.load(asked.record, table)):
        released = describe_released_rows(rows.review, Patch.of(answer.params_input), formats)
        sentences.append(f"You approved {released}.")
    record = records.read_attempt(asked.record.ti_id)
    if record is not None and has_answered(current := OpenRequest.leniently(record), answer.user):
        sentences.append(describe_next_approvers(current))
    return " ".join(sentences).strip()


def build_receipt(
    request: OpenRequest, status: Status, user: Any, rows: index.Rows, formats: Formats, *, is_counting: bool
) -> Receipt | None:
    """Describe the outcome of a table, or the user's approval while there is none.

    :param is_counting: Whether the task has yet to count the user's vote.
    """
    if status.kind == "rejected":
        return Receipt("No rows were released.")
    vote = request.state.vote_of(respondent(user)) if request.state else None
    is_unchecked = status.kind == "checking" and is_counting
    has_approved = status.kind == "pending" and vote is not None and vote.approved
    if not (status.kind == "approved" or is_unchecked or has_approved):
        return None
    released = describe_released_rows(rows.review, rows.patch, formats)
    totals = sums.format_sums(rows.index, sums.sum_released_rows(rows, range(len(rows.index.keys))), formats)
    if status.kind == "approved":
        action = "Released" if request.record.state == "success" else "Approved"
        return Receipt(f"{action} {released}.", totals=totals)
    effect = "Your approval has counted."
    if is_counting:
        effect = "Your approval is saved, and has not been counted yet."
    following = describe_next_approvers(request) or "No other approval is needed."
    return Receipt(f"You approved {released}.", f"{effect} {following}", totals)
