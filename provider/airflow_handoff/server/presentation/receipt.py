"""Tell users what was approved and whether they are done. Blocks on the database."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal, NamedTuple

from airflow_handoff._store import records
from airflow_handoff._utils.text import shorten_text
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.fields.numbers import format_count, format_row_count
from airflow_handoff.hitl.presentation.description import Description
from airflow_handoff.hitl.presentation.rounds import REQUESTED_CHANGES
from airflow_handoff.hitl.presentation.status import Status, classify_answer, describe_choice
from airflow_handoff.hitl.question import APPROVE, FINAL_KEY, REJECT, Respondent
from airflow_handoff.hitl.tables.review import Patch, TableReview
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages.notices import Notice
from airflow_handoff.server.pages.table import index, sums
from airflow_handoff.server.services.answers.validation import Submission
from airflow_handoff.server.services.descriptions import read_description
from airflow_handoff.server.services.request import RequestStatus, StoredRequest
from airflow_handoff.server.services.users.display_names import DisplayNames
from airflow_handoff.server.services.users.identity import AnyUser, to_respondent

#: The errors of an answer to a request that is on hold.
HOLD_CODES = ("paused", "dag_gone")
SAVED = "Answer saved."
DONE = "Nothing more is needed from you."
_CHECKING = (
    "Your values are being checked. You can leave; if one needs correcting, "
    "the request returns to your inbox."
)
_REVISING = "Your part is done. The request returns to your inbox with the next draft."


class TableOutcome(NamedTuple):
    """What has become of a table."""

    title: str
    totals: Sequence[sums.FormattedSum] = ()


def needs_validation(request: StoredRequest, options: Sequence[str]) -> bool:
    """Return whether Dag code, which the API server cannot run, may still refuse the form values."""
    state = request.state
    rejects = state is not None and state.kind == "approval" and tuple(options) == (REJECT,)
    return state is not None and bool(state.question.form) and not rejects


def has_latest_answer(request: StoredRequest, user: AnyUser) -> bool:
    """Return whether the answer in the HITL row is the user's."""
    row = request.record.row
    return bool(
        row and row.responded_by and to_respondent(user).is_same_as(Respondent.from_value(row.responded_by))
    )


def has_answered(request: StoredRequest, user: AnyUser) -> bool:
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


def is_being_checked(request: StoredRequest, user: AnyUser) -> bool:
    """Return whether the task may still refuse the values of the user's answer."""
    row = request.record.row
    is_unprocessed = request.status not in (RequestStatus.OVER, RequestStatus.NOT_ASKED)
    return bool(
        row
        and is_unprocessed
        and has_latest_answer(request, user)
        and needs_validation(request, row.chosen_options)
    )


def _describe_action(request: StoredRequest, options: Sequence[str], *, is_final: bool = False) -> str:
    """Return the words between "you" and the subject."""
    if REJECT in options and request.state and request.state.offers_final_rejection and not is_final:
        return f"{REQUESTED_CHANGES} to"
    action = shorten_text(describe_choice(options), 100)
    if classify_answer(options) != "answered":
        return action
    return "answered" if len(request.question.options) == 1 else f"{action} for"


def _describe_remainder(
    request: StoredRequest, description: Description, user: AnyUser, names: DisplayNames
) -> str:
    """State whether the user is done."""
    status = description.describe_waiting(names.format_name)
    waiting = f"{status.text.removesuffix('.')}." if status.kind == "pending" else ""
    if is_being_checked(request, user):
        return f"{_CHECKING} {waiting}".strip()
    if waiting:
        return f"Your part is done. {waiting}"
    return _REVISING if request.is_being_revised else DONE


def build_receipt(
    request: StoredRequest,
    description: Description,
    user: AnyUser,
    names: DisplayNames,
    rows: str = "",
) -> Notice | None:
    """Return the receipt for the user's answer, if the request has one of theirs.

    :param request: The request as it is stored, without counting the vote in its row.
    :param rows: The rows that an approval releases, if the request has a table.
    """
    respondent = to_respondent(user, request.question.assigned_users)
    own_names = {*respondent.known_by, str(user.get_name())}
    replies = [reply for reply in description.replies if reply.name in own_names]
    row = request.record.row
    is_latest = row is not None and has_latest_answer(request, user)
    status = description.describe_status(names.format_name)
    if not (replies or is_latest) or (status.kind == "closed" and not request.is_being_revised):
        return None
    options = row.chosen_options if row and is_latest else replies[-1].options
    vote = description.state.find_vote(respondent) if description.state else None
    is_final = status.kind == "rejected" or bool(vote and vote.final)
    subject = rows if rows and APPROVE in options else "this"
    title = f"You {_describe_action(request, options, is_final=is_final)} {subject}"
    if replies and replies[-1].on_behalf_of:
        title += f" for {names[replies[-1].on_behalf_of]}"
    text = _describe_remainder(request, description, user, names)
    own_kind = classify_answer(options)
    if request.record.state == "failed" and "rejected" not in (status.kind, own_kind):
        advice = "If it should continue, tell an administrator."
        return Notice("bad", "This has stopped with an error.", f"{title}. {advice}", id="receipt")
    if request.is_being_revised and own_kind != "rejected":
        return Notice("neutral", "Changes were requested.", f"{title}. {text}", id="receipt")
    if status.kind in ("approved", "rejected") and status.kind != own_kind:
        kind: Literal["good", "bad"] = "good" if status.kind == "approved" else "bad"
        return Notice(kind, f"{status.text}.", f"{title}. {text}", id="receipt")
    return Notice("good", f"{title}.", text, id="receipt")


def confirm_answer(request: StoredRequest, answer: Submission, formats: Formats) -> Notice:
    """Return the receipt for an answer that was just saved, for a page that may not show the request.

    :param request: The request before that answer.
    """
    options = answer.chosen_options
    subject = f"“{shorten_text(request.question.subject, 120)}”"
    table = request.state.table if request.state else None
    if table and APPROVE in options and (rows := index.load_table(request.record, table)):
        patch = Patch.from_form_values(answer.params_input)
        subject = f"{describe_released_rows(rows.review, patch, formats)} of {subject}"
    action = _describe_action(request, options, is_final=FINAL_KEY in answer.params_input)
    text = ""
    if record := records.read_attempt(request.record.ti_id):
        current_request = StoredRequest.from_record_ignoring_errors(record)
        if has_answered(current_request, answer.user):
            description = read_description(current_request)
            text = _describe_remainder(current_request, description, answer.user, DisplayNames())
    return Notice("good", f"{SAVED} You {action} {subject}.", text)


def explain_error(error: ApiError, names: DisplayNames) -> str:
    """Return why an answer was not saved, without the IDs and the logins of an endpoint's message."""
    if answered_by := error.extra_fields.get("answered_by"):
        return f"This request has already been answered by {names[answered_by]}."
    if error.code in HOLD_CODES:
        return "This request is on hold. Answer again once an administrator has resumed it."
    if error.code == "file_missing":
        return "A file of this request cannot be opened. If this lasts, tell an administrator."
    if error.code == "asked_again":
        return "This request has changed since you opened it. Review it again."
    return error.detail


def describe_table(
    request: StoredRequest, status: Status, rows: index.PatchedRows, formats: Formats, *, has_receipt: bool
) -> TableOutcome | None:
    """Describe the outcome of a table, or the sums that the user has approved while there is none."""
    if status.kind == "rejected":
        return TableOutcome("No rows were approved.")
    if status.kind != "approved" and not has_receipt:
        return None
    totals = sums.format_sums(rows, sums.sum_released_rows(rows, range(len(rows.index.keys))), formats)
    if status.kind != "approved":
        return TableOutcome("", totals)
    return TableOutcome(f"Approved {describe_released_rows(rows.review, rows.patch, formats)}.", totals)
