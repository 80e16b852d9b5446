"""Explain why a user's answer was not saved, and what has become of their input."""

from __future__ import annotations

from airflow_handoff._schema import entries
from airflow_handoff._utils.text import shorten_text
from airflow_handoff.hitl.question import OK, Respondent
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.tables.review import Patch
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.notices import NOT_SAVED, Notice, Retry
from airflow_handoff.server.pages.request.controls import Form
from airflow_handoff.server.pages.request.page import (
    Page,
    PendingPage,
)
from airflow_handoff.server.pages.request.refusals import mark_fields
from airflow_handoff.server.pages.table.grid import Grid
from airflow_handoff.server.pages.unsent.form_input import (
    ConfirmationRequired,
    FormInput,
    collect_unsent_input,
)
from airflow_handoff.server.pages.unsent.table_input import UnsentEdits
from airflow_handoff.server.presentation import receipt
from airflow_handoff.server.services.answers.answer import NotSavedYet
from airflow_handoff.server.services.audit import reading, submitted_values
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users.display_names import DisplayNames
from airflow_handoff.server.services.users.identity import AnyUser


def report_error(
    page: Page, user: AnyUser, form_data: forms.FormData | None, error: ApiError | None, *, keeps_input: bool
) -> None:
    """Add the notice for an error, or the form that sends a delayed answer again."""
    if error is None:
        return
    page.http_status = error.status
    if isinstance(error, NotSavedYet) and form_data:
        choice = f" “{shorten_text(', '.join(form_data.getlist('option')), 100)}”"
        title = f"Your answer{'' if page.request.question.options == (OK,) else choice} is not saved yet."
        page.retry = Retry(title, error.reason, page.target.action, form_data.multi_items())
    if isinstance(error, ConfirmationRequired | NotSavedYet):
        return
    # After a double click, the first answer was saved.
    if receipt.has_latest_answer(page.request, user) or error.code == "link_used":
        form_data = None
    page.notice = _build_error_notice(page.request, error, form_data, page.names, keeps_input=keeps_input)


def _build_error_notice(
    request: StoredRequest,
    error: ApiError,
    form_data: forms.FormData | None,
    names: DisplayNames,
    *,
    keeps_input: bool,
) -> Notice:
    """Explain an error."""
    reason = receipt.explain_error(error, names)
    is_replaced = form_data and form_data.get("ti_id") != request.record.ti_id and not keeps_input
    if is_replaced and "answered_by" not in error.extra_fields:
        reason = "This request was restarted. Answer again when it is back in your inbox."
    if not form_data or (keeps_input and error.code not in receipt.HOLD_CODES):
        return Notice("bad", reason)
    return Notice("bad", NOT_SAVED, reason)


def give_back_input(page: Page, form_data: forms.FormData) -> None:
    """Show the input for a request that is not pending. A button such as Back has no error to show."""
    page.unsent = collect_unsent_input(page.request, form_data)
    if page.unsent and not (page.notice or page.retry):
        page.notice = Notice("warning", "This request is no longer waiting for an answer.", is_local=True)


def report_filter_errors(page: Page, grid: Grid) -> None:
    """Add the errors in a table's filters."""
    if grid.selection.errors:
        lines = [(line, "") for line in grid.selection.errors]
        page.notice = Notice(
            "bad", "A filter cannot be applied.", "Correct or remove it.", lines, is_local=True
        )
        page.http_status = 400


def _build_change_notice(user_input: FormInput) -> Notice:
    title = "The request changed after you opened it."
    if user_input.options:
        title = "Your answer was not saved because the request changed after you opened it."
    text = f"{user_input.describe_repeated_exclusions()} Review it again.".lstrip()
    if user_input.form.fields and not user_input.is_kept:
        text += " The form has the new values, without your edits."
    elif user_input.has_edits:
        kept_changes = "other changes" if user_input.conflicts else "changes"
        text += f" Your {kept_changes} were kept."
    lines = [(line, "") for line in user_input.conflicts]
    is_harmless = user_input.repeated_exclusions and not lines
    return Notice("warning" if is_harmless else "bad", title, text, lines)


def explain_input(user_input: FormInput, error: ApiError | None) -> Notice | None:
    """Explain why an answer was not saved, and what has become of the input."""
    if not user_input.is_current and (error is None or error.code == "asked_again"):
        return _build_change_notice(user_input)
    if error is None or error.status not in (400, 413):
        return None
    lines = []
    if isinstance(error, forms.InvalidForm) and not user_input.is_valid:
        lines = user_input.form.list_errors() + [(text, "") for text in user_input.describe_cell_errors()]
    if not lines:
        reasons = error.extra_fields.get("reasons") or [error.detail]
        lines = mark_fields(user_input.form, reasons)
    return Notice("bad", NOT_SAVED, lines=lines)


def restore_refused_answer(page: PendingPage, user: Respondent, user_input: FormInput) -> bool:
    """Fill the form with the user's last answer from the audit log. Return whether it is there."""
    request = page.request
    log_entries = reading.read_entries_by_kind(request.task_key, entries.Answer, limit=1000)
    own_answers = (
        entry.details for entry in reversed(log_entries) if user.is_same_as(reading.get_respondent(entry))
    )
    last_answer = next(own_answers, None)
    if last_answer is None or last_answer.digest != request.digest:  # The question has changed since.
        return False
    form = user_input.form
    values = get_default_values(request.question.form) | submitted_values.read_values(last_answer).values
    if user_input.review:
        user_input.draft = UnsentEdits.from_patches(
            user_input.review, user_input.current_patch, Patch.from_form_values(values), form.formats
        )
    for name, value in values.items():
        if name in form.controls and value != form.controls[name].original:
            form.controls[name].fill(value)
    page.comment = last_answer.comment or ""
    return True


def explain_refusal(state: RequestState, user: Respondent, form: Form, *, has_input: bool) -> Notice:
    """Mark the fields for which the task has refused the user's last answer, and return its reasons."""
    own = [refusal for refusal in state.refused if refusal.respondent and refusal.respondent.is_same_as(user)]
    text = "Your input is kept below." if has_input else ""
    return Notice("bad", "Your answer was not accepted.", text, mark_fields(form, own[-1].reasons))
