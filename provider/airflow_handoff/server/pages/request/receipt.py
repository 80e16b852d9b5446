"""Tell users what was approved, whether their answer has counted, and who is next. Blocks on the database."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from airflow_handoff._store import records
from airflow_handoff._utils.text import shorten_text
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.fields.numbers import format_count, format_row_count
from airflow_handoff.hitl.presentation.rounds import REQUESTED_CHANGES
from airflow_handoff.hitl.presentation.status import Status, classify_answer, describe_choice
from airflow_handoff.hitl.question import APPROVE, FINAL_KEY, REJECT, Respondent
from airflow_handoff.hitl.tables.review import Patch, TableReview
from airflow_handoff.server.pages.table import index, sums
from airflow_handoff.server.services.answers.validation import Submission
from airflow_handoff.server.services.descriptions import read_description
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users.display_names import DisplayNames
from airflow_handoff.server.services.users.identity import to_respondent

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser
    from airflow_handoff.server.services.users.identity import SignedUser


class Receipt(NamedTuple):
    """What has become of a table."""

    title: str
    text: str = ""
    totals: Sequence[sums.FormattedSum] = ()


def needs_validation(request: StoredRequest, options: Sequence[str]) -> bool:
    """Return whether Dag code, which the API server cannot run, may still refuse the form values."""
    state = request.state
    rejects = state is not None and state.kind == "approval" and tuple(options) == (REJECT,)
    return state is not None and bool(state.question.form) and not rejects


def has_latest_answer(request: StoredRequest, user: BaseUser | SignedUser) -> bool:
    """Return whether the answer in the HITL row is the user's."""
    row = request.record.row
    return bool(
        row and row.responded_by and to_respondent(user).is_same_as(Respondent.from_value(row.responded_by))
    )


def has_answered(request: StoredRequest, user: BaseUser | SignedUser) -> bool:
    """Return whether the user has a vote or has sent the latest answer."""
    vote = request.state.find_vote(to_respondent(user)) if request.state else None
    return vote is not None or has_latest_answer(request, user)


def describe_released_rows(review: TableReview, patch: Patch, formats: Formats) -> str:
    """Return a phrase such as ``19,714 of 20,000 rows``."""
    released_count = len(review.list_released_keys(patch))
    text = format_row_count(released_count, formats)
    if review.before is None and released_count != review.table.rows:
        text = f"{format_count(released_count, formats)} of {format_row_count(review.table.rows, formats)}"
    # Other fields of the result may have rows too.
    if review.table.field:
        text += f" in {review.table.label}"
    return text


def describe_next_approvers(request: StoredRequest) -> str:
    """Return who must answer once the latest vote has counted, or an empty string if no one must."""
    status = read_description(request).describe_status(DisplayNames().format_name)
    return f"{status.text.removesuffix('.')}." if status.kind == "pending" else ""


def _describe_action(request: StoredRequest, options: Sequence[str], *, is_final: bool = False) -> str:
    """Return the words between "you" and the subject."""
    if REJECT in options and request.state and request.state.offers_final_rejection and not is_final:
        return f"{REQUESTED_CHANGES} to"
    action = shorten_text(describe_choice(options), 100)
    if classify_answer(options) != "answered":
        return action
    return "answered" if len(request.question.options) == 1 else f"{action} for"


def describe_answer(request: StoredRequest, options: Sequence[str]) -> str:
    """Name what the user has just answered."""
    subject = shorten_text(request.question.subject, 120)
    if needs_validation(request, options):
        return f"Your answer to “{subject}” counts once its values have been validated."
    return f"You {_describe_action(request, options)} “{subject}”"


def confirm_answer(request: StoredRequest, answer: Submission, formats: Formats) -> str:
    """Complete the sentence "Answer saved:", for a page that may not show the request.

    :param request: The request before that answer.
    """
    options = answer.chosen_options
    subject = f"“{shorten_text(request.question.subject, 120)}”"
    table = request.state.table if request.state else None
    if table and APPROVE in options and (rows := index.load_table(request.record, table)):
        patch = Patch.from_form_values(answer.params_input)
        subject = f"{describe_released_rows(rows.review, patch, formats)} of {subject}"
    action = _describe_action(request, options, is_final=FINAL_KEY in answer.params_input)
    sentence = f"you {action} {subject}"
    if APPROVE in options and needs_validation(request, options):
        sentence += ", which counts if its values are valid"
    record = records.read_attempt(request.record.ti_id)
    if record is not None:
        current_request = StoredRequest.from_record_ignoring_errors(record)
        if has_answered(current_request, answer.user) and (
            waiting := describe_next_approvers(current_request)
        ):
            return f"{sentence}. {waiting}"
    return f"{sentence}."


def build_receipt(
    request: StoredRequest,
    status: Status,
    user: BaseUser | SignedUser,
    rows: index.PatchedRows,
    formats: Formats,
    *,
    is_counting: bool,
) -> Receipt | None:
    """Describe the outcome of a table, or the user's approval while there is none.

    :param is_counting: Whether the task has yet to count the user's vote.
    """
    if status.kind == "rejected":
        return Receipt("No rows were released.")
    vote = request.state.find_vote(to_respondent(user)) if request.state else None
    is_unchecked = status.kind == "checking" and is_counting
    has_approved = status.kind == "pending" and vote is not None and vote.approved
    if not (status.kind == "approved" or is_unchecked or has_approved):
        return None
    released_rows = describe_released_rows(rows.review, rows.patch, formats)
    totals = sums.format_sums(rows, sums.sum_released_rows(rows, range(len(rows.index.keys))), formats)
    if status.kind == "approved":
        action = "Released" if request.record.state == "success" else "Approved"
        return Receipt(f"{action} {released_rows}.", totals=totals)
    effect = "Your approval has counted."
    if is_counting:
        effect = "Your approval is saved, and has not been counted yet."
    next_approvers = describe_next_approvers(request) or "No other approval is needed."
    return Receipt(f"You approved {released_rows}.", f"{effect} {next_approvers}", totals)
