"""Collect the form of a pending request, and the facts around it. This blocks on the database."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import TypedDict

from airflow_handoff.hitl.comments import choose_comment_box
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.presentation import deadlines
from airflow_handoff.hitl.presentation.description import Description
from airflow_handoff.hitl.presentation.next_steps import Survivors, describe_consequence, describe_forecast
from airflow_handoff.hitl.presentation.status import Status
from airflow_handoff.hitl.presentation.text_changes import MAX_SHORT_CHARS
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.uploads import find_uploads
from airflow_handoff.hitl.vote_rounds import has_refused_answer
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.html import build_page_query
from airflow_handoff.server.pages.notices import NOT_SAVED, Notice
from airflow_handoff.server.pages.request import (
    asked_again,
    chosen_files,
    content,
    details,
    feedback,
    returns,
    rounds,
)
from airflow_handoff.server.pages.request.page import (
    PendingPage,
    SummaryPage,
    Target,
)
from airflow_handoff.server.pages.table import actions, corrections, index, summary
from airflow_handoff.server.pages.table.grid import Grid
from airflow_handoff.server.pages.unsent import browser_storage
from airflow_handoff.server.pages.unsent.form_input import (
    ConfirmationRequired,
    FormInput,
)
from airflow_handoff.server.pages.unsent.kept_input import KeptInput, build_restore_notice
from airflow_handoff.server.pages.unsent.unsent_input import sign_inputs
from airflow_handoff.server.services.answers.answer import AnswerService, NotSavedYet
from airflow_handoff.server.services.answers.validation import find_restriction
from airflow_handoff.server.services.outlook import Outlook
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.tasks import superseding
from airflow_handoff.server.services.users.access import Viewer
from airflow_handoff.server.services.users.display_names import DisplayNames
from airflow_handoff.server.services.users.identity import AnyUser, SignedUser, to_respondent

#: More options than this are shown as radio buttons.
MAX_BUTTONS = 6
#: The errors that the page explains in the second person anyway.
_DENIAL_CODES = ("not_assigned", "person", "excluded", "voted")
_FILE_CODES = ("file_store", "file_missing")


class Basics(TypedDict):
    """The fields that every page requires."""

    request: StoredRequest
    description: Description
    status: Status
    names: DisplayNames
    target: Target


class PendingPageBuilder:
    """Reads a user's input, and builds the form with it or the summary of it."""

    def __init__(
        self,
        basics: Basics,
        user: AnyUser,
        formats: Formats,
        allowed_options: Sequence[str] | None,
        form_data: forms.FormData | None,
        error: ApiError | None,
    ) -> None:
        self._basics = basics
        self._request = request = basics["request"]
        self._user = user
        self._respondent = to_respondent(user, request.question.assigned_users)
        self._formats = formats
        self._form_data = form_data
        self._error = None if isinstance(error, ConfirmationRequired | NotSavedYet) else error
        self._is_limited = allowed_options is not None
        self._options = tuple(
            option
            for option in request.question.options
            if allowed_options is None or option in allowed_options
        )
        self._restriction = find_restriction(request, Viewer(user), basics["names"].format_name)
        self._can_answer = not set(self._options) <= set(self._restriction.options)
        self._owner = browser_storage.build_storage_key(request.record, user)
        self._is_restoring = form_data is not None and form_data.get("go") == "restore"
        self._restore_error: ApiError | None = None
        self._input = self._read_input()

    def _read_input(self) -> FormInput:
        request, form_data = self._request, self._form_data
        if form_data and not self._is_restoring:
            return FormInput.from_form_data(request, form_data, shows_typed_secrets=self._can_answer)
        if form_data:
            try:
                draft = browser_storage.BrowserDraft.parse(form_data.get("saved", ""), self._owner)
                return FormInput.from_browser_draft(request, draft, shows_typed_secrets=self._can_answer)
            except ApiError as error:
                self._restore_error = error
        return FormInput.from_request(request, self._formats, shows_typed_secrets=self._can_answer)

    def create_page(self) -> PendingPage:
        """Return the right kind of page, with only its required fields."""
        user_input = self._input
        form = user_input.form
        if user_input.needs_summary and user_input.is_kept and user_input.is_valid:
            return SummaryPage(
                **self._basics,
                formats=form.formats,
                form=form,
                disabled=self._restriction,
                summary=summary.build_summary(user_input, to_respondent(self._user)),
                is_refused=self._error is not None,
            )
        return PendingPage(**self._basics, formats=form.formats, form=form, disabled=self._restriction)

    def complete_page(self, page: PendingPage, outlook: Outlook) -> None:
        """Add the rest to a page that has the content which closed requests have too."""
        page.read_only = not self._can_answer
        self._add_facts(page, outlook)
        self._add_options(page)
        self._add_input(page)
        self._add_browser_copy(page)
        _add_replaced_files(page)
        chosen_files.add_files(page, self._user, self._error)
        if page.file_problem and self._error and self._error.code in _FILE_CODES:  # It says as much.
            page.notice = None
            page.was_turned_away = True
        if page.was_turned_away:  # The message says so.
            page.timeline = [
                entry for entry in page.timeline if not (entry.is_unsaved and page.names[entry.user] == "you")
            ]
        if page.read_only:
            page.masked_fields = content.list_secret_fields(self._request)
        elif not self._request.is_dag_paused:
            _add_next_steps(page, outlook)

    def _add_facts(self, page: PendingPage, outlook: Outlook) -> None:
        request, description, names, formats = self._request, page.description, page.names, self._formats
        page.checklist = description.list_checklist_items(names.format_name)
        others = tuple(user for user in description.turned_away if not user.is_same_as(self._respondent))
        page.was_turned_away = others != description.turned_away
        page.uncounted = replace(description, turned_away=others).describe_uncounted_answers(
            names.format_name
        )
        is_logged_in = not isinstance(self._user, SignedUser)
        page.asked_again = asked_again.build_notice(
            request.record, description, outlook, names, formats, is_logged_in=is_logged_in
        )
        page.at_deadline = _describe_deadline_effect(request, description)
        page.details = list(details.iter_details(request, names, formats))
        page.newer = superseding.find_request_to_warn_about(request)
        page.newer_query = build_page_query(page.newer.record) if page.newer else ""
        state = request.state
        if state and state.policy and state.policy.max_rounds > 1:
            page.round_actions = rounds.build_actions(state, Viewer(self._user).check_access(request))
            page.round_changes = rounds.read_changes(request.task_key, state, formats)
        changes = corrections.describe_pending_corrections(self._input, to_respondent(self._user))
        page.corrections, page.row_changes, page.earlier_changes, page.marked = changes
        if state and state.earlier and self._can_answer:
            page.returned = returns.explain_return(state, self._respondent, page.corrections, names)

    def _add_options(self, page: PendingPage) -> None:
        request = self._request
        row = request.record.row
        page.options = self._options
        if request.question.multiple and not self._is_limited:
            page.pick = "checkbox"
        elif not _fit_on_buttons(self._options):
            page.pick = "radio"
        selected = self._input.selected_options
        page.chosen = self._list_default_options() if selected is None else selected
        page.comment_box = choose_comment_box(request.question, request.state, row.fields if row else ())
        page.comment_need = describe_comment_rule(request)
        resume_delay = AnswerService.from_settings().resume_delay
        page.delay = math.ceil(request.compute_resume_wait(datetime.now(UTC), resume_delay))

    def _list_default_options(self) -> list[str]:
        source = self._request.state or self._request.record.row
        defaults = source.defaults if source else None
        return [option for option in defaults or () if option in self._options]

    def _add_input(self, page: PendingPage) -> None:
        user_input = self._input
        page.comment = user_input.comment
        input_notice = self._explain_input(page)
        action = actions.perform_bulk_action(user_input, read_only=page.read_only)
        self._add_refusal(page)
        page.inputs = sign_inputs(user_input.form) if self._can_answer else ""
        page.unsent = user_input.collect_lost_input(can_answer=self._can_answer)
        if not user_input.is_current:
            page.retry = None  # After a correction, the user must confirm again.
        page.has_rows = user_input.table is not None
        page.is_unsent = user_input.has_edits
        if user_input.table and not isinstance(page, SummaryPage):
            is_refused = action is not None and action.is_refused
            page.grid = _build_grid(page, user_input, user_input.table, is_refused=is_refused)
            feedback.report_filter_errors(page, page.grid)
        if notice := action.notice if action else input_notice:
            page.notice = notice._replace(is_local=True)
        if action and action.is_refused:
            page.http_status = 400 if user_input.is_current else 409

    def _explain_input(self, page: PendingPage) -> Notice | None:
        """Say where the input comes from, or why it was not saved."""
        error = self._error
        if self._restore_error:
            return Notice("bad", self._restore_error.detail)
        if self._is_restoring:
            notice = build_restore_notice(self._input)
            if not (notice and notice.assumes_unsent):
                return notice
            page.restored = notice._replace(is_local=True)
            return None
        if error and error.code in _DENIAL_CODES and page.disabled.reason:
            page.notice = Notice("bad", NOT_SAVED, page.disabled.reason)
        return feedback.explain_input(self._input, error)

    def _add_refusal(self, page: PendingPage) -> None:
        """Say that the task has refused the user's last answer, until they send the next one."""
        state = self._request.state
        is_answering = self._error or page.retry or isinstance(page, SummaryPage)
        if is_answering or state is None or not has_refused_answer(state, self._respondent):
            return
        if self._form_data:
            has_input = self._input.has_edits
        else:
            has_input = feedback.restore_refused_answer(page, self._respondent, self._input)
        page.refusal = feedback.explain_refusal(state, self._respondent, page.form, has_input=has_input)
        if page.restored and self._input.is_current and not page.restored.lines:
            page.restored = None

    def _add_browser_copy(self, page: PendingPage) -> None:
        user_input = self._input
        if self._can_answer:
            kept_input = KeptInput(user_input)
            default_options = None if page.pick == "buttons" else self._list_default_options()
            page.saved = kept_input.build_draft(self._owner, page.inputs, default_options).model_dump()
            page.secret_inputs = kept_input.list_secret_inputs()
            page.submission = self._form_data.get("submission", "") if self._form_data else ""
            page.offers_restore = not self._form_data
        if user_input.review is not None:
            user_input.draft.record_labels(user_input.review, user_input.form.formats)
            page.draft = user_input.draft.to_signed_text()


def _add_replaced_files(page: PendingPage) -> None:
    """Add the files that a change can link to, and the replaced ones that no change names."""
    replaced = page.request.list_replaced_uploads()
    changed_files = [correction.change.files for correction in page.corrections]
    changed_files += [change.files for change in page.round_changes.fields] if page.round_changes else []
    named_hashes = {file.sha256 for files in changed_files for file in files}
    attached = [preview.file for preview in page.attachments]
    page.replaced_files = [file for file in replaced if file.sha256 not in named_hashes]
    page.readable_hashes = {file.sha256 for file in (*attached, *replaced)}
    page.has_only_uploads = set(attached) <= set(find_uploads(get_default_values(page.request.question.form)))


def _add_next_steps(page: PendingPage, outlook: Outlook) -> None:
    """Add what the answer does in one line, and each option's effect on the tasks, if that is known."""
    state = page.request.state
    prediction = outlook.prediction
    if state is None or not prediction.forecasts:
        return
    survivors = prediction.survivors or {}
    step_names = prediction.step_names if outlook.may_read("TASK") else None
    page.next_steps = describe_consequence(
        state, prediction.forecasts, prediction.unaffected, survivors, step_names
    )
    effects = {
        option: describe_forecast(forecast, survivors.get(option, Survivors()))
        for option, forecast in prediction.forecasts.items()
    }
    page.effects = [item for item in effects.items() if step_names and item[1]]


def _fit_on_buttons(options: Sequence[str]) -> bool:
    """Return whether to show options as buttons. Whole texts are easier to read and compare in a list."""
    if len(options) == 1:
        return True
    return len(options) <= MAX_BUTTONS and all(len(option) <= MAX_SHORT_CHARS for option in options)


def describe_comment_rule(request: StoredRequest) -> str:
    """Return when an answer needs a comment."""
    if not (request.state and request.state.policy):
        return "optional"
    rule = request.state.policy.comment
    if rule == "required_on_reject":
        return "required unless you approve" if request.state.offers_final_rejection else "required to reject"
    return rule or "optional"


def _describe_deadline_effect(request: StoredRequest, description: Description) -> str:
    row = request.record.row
    deadline = request.deadline
    if request.state is not None:
        return description.describe_timeout()
    if row and deadline is not None and deadline == request.record.times_out_at:
        return deadlines.describe_timeout_defaults(row.defaults)
    return ""


def _build_grid(
    page: PendingPage, user_input: FormInput, table: index.TableIndex, *, is_refused: bool
) -> Grid:
    patch, errors = user_input.draft_result
    return Grid(
        table,
        user_input.form.formats,
        user_input.current_patch,
        patch,
        user_input.draft,
        errors,
        user_input.form_data,
        _list_authors(page),
        read_only=page.read_only,
        is_refused=is_refused,
    )


def _list_authors(page: PendingPage) -> dict[str, list[str]]:
    """Return who has changed each row."""
    authors = defaultdict[str, list[str]](list)
    for group in page.row_changes:
        for row in group.rows:
            if group.step.by:
                authors[row.key].append(page.names[group.step.by])
    return authors
