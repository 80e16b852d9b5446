"""What a user has entered on the request page, and the answer that it stands for.

Reading a table blocks on the database.
"""

from __future__ import annotations

import functools
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from airflow_handoff.hitl import KEEP_TOTALS_KEY, PATCH_FIELDS
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.fields.numbers import format_row_count
from airflow_handoff.hitl.presentation.result import get_correction_field_names, list_oversized_fields
from airflow_handoff.hitl.question import COMMENT, FINAL_KEY, REJECT, FormField, Question
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.tables.review import Patch, TableReview
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.localization import read_submitted_formats
from airflow_handoff.server.pages.request.controls import Form
from airflow_handoff.server.pages.table import index, selection
from airflow_handoff.server.pages.unsent.browser_storage import BrowserDraft
from airflow_handoff.server.pages.unsent.edits import Edit
from airflow_handoff.server.pages.unsent.passwords import has_sensitive_key, mark_passwords
from airflow_handoff.server.pages.unsent.table_input import DraftResult, UnsentEdits
from airflow_handoff.server.pages.unsent.unsent_input import (
    UnsentInput,
    describe_stored_edits,
    read_field_edits,
    read_unsent_input,
)
from airflow_handoff.server.services.answers import totals
from airflow_handoff.server.services.answers.shown_question import ShownQuestion
from airflow_handoff.server.services.answers.validation import (
    Submission,
    build_outdated_error,
    require_answerable,
)
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users.identity import AnyUser


class ConfirmationRequired(ApiError):
    """Raised if the user must see the summary before the answer counts."""

    def __init__(self, submission: Submission) -> None:
        super().__init__(200, "")
        self.submission = submission


@dataclass
class FormInput:
    """A user's input, moved to the request's current question if that has changed.

    :param table: The table's rows, unless the request has none or they are missing.
    :param shows_typed_secrets: Whether the table shows what approvers have typed into masked cells.
    :param is_current: Whether the user has seen the current question.
    :param is_kept: Whether the input in *form* belongs to it, or to an earlier version of its values.
    :param conflicts: The changes that could not be kept.
    :param lost_texts: The whole text of those that are long, for copying.
    :param repeated_exclusions: The number of the user's exclusions that the request already has.
    :param selected_options: The options to show as selected, or ``None`` for the defaults.
    """

    request: StoredRequest
    form: Form
    table: index.TableIndex | None
    shows_typed_secrets: bool
    form_data: forms.FormData = field(default_factory=forms.FormData)
    draft: UnsentEdits = field(default_factory=UnsentEdits)
    is_current: bool = True
    is_kept: bool = True
    conflicts: list[str] = field(default_factory=list)
    lost_texts: list[Edit] = field(default_factory=list)
    repeated_exclusions: int = 0
    selected_options: tuple[str, ...] | None = None

    @classmethod
    def from_request(
        cls, request: StoredRequest, formats: Formats, *, shows_typed_secrets: bool
    ) -> FormInput:
        """Return the untouched form of a request."""
        shown_table = request.state.table if request.state else None
        table = index.load_table(request.record, shown_table) if shown_table else None
        form = _build_form(request, request.question, formats)
        user_input = cls(request, form, table, shows_typed_secrets)
        if table and shows_typed_secrets:
            user_input.table = index.reveal_corrections(table, user_input.current_patch)
        return user_input

    @classmethod
    def from_form_data(
        cls, request: StoredRequest, form_data: forms.FormData, *, shows_typed_secrets: bool
    ) -> FormInput:
        """Read a submitted form."""
        user_input = cls.from_request(
            request, read_submitted_formats(form_data), shows_typed_secrets=shows_typed_secrets
        )
        if form_data.get("go") == "discard":
            user_input.form_data = forms.FormData(selection.list_selection_fields(form_data))
            return user_input
        user_input._merge_input(form_data, UnsentEdits.from_form_data(form_data))
        if user_input.is_current:
            user_input.selected_options = user_input.options
        return user_input

    @classmethod
    def from_browser_draft(
        cls, request: StoredRequest, browser_draft: BrowserDraft, *, shows_typed_secrets: bool
    ) -> FormInput:
        """Read the changes that a browser has kept, as if the page on which they were made was submitted."""
        origin = forms.FormData(browser_draft.model_dump(include={"ti_id", "digest", "locale", "zone"}))
        formats = read_submitted_formats(origin)
        user_input = cls.from_request(request, formats, shows_typed_secrets=shows_typed_secrets)
        displayed_question = None
        if browser_draft.ti_id == request.record.ti_id:
            displayed_question = _find_displayed_question(request, origin)
        if displayed_question is None:
            user_input._report_outdated_draft(browser_draft)
            return user_input
        inputs = _build_form(request, displayed_question, formats).group_texts_by_name()
        inputs |= browser_draft.select_field_texts() | {"comment": [browser_draft.comment]}
        pairs = [(name, text) for name, texts in inputs.items() for text in texts]
        form_data = forms.FormData([*origin.multi_items(), *pairs])
        displayed_form = _build_form(request, displayed_question, formats, form_data)
        if not displayed_form.reads_all_inputs(form_data):
            user_input._report_outdated_draft(browser_draft)
            return user_input
        draft = UnsentEdits()
        if user_input.review is not None:
            draft = UnsentEdits.from_browser_draft(
                browser_draft,
                user_input.review,
                user_input._read_patch(displayed_question),
                formats,
            )
        user_input._merge_input(form_data, draft, is_trusted=False)
        draft.restore_replaced_cells(browser_draft)
        user_input._report_withheld_secrets(browser_draft, displayed_form)
        if (options := browser_draft.fields.get("option")) is not None:
            option_data = forms.FormData([("option", option) for option in options])
            user_input.selected_options = forms.read_options(option_data, request.question.options)
        return user_input

    def _merge_input(self, form_data: forms.FormData, draft: UnsentEdits, *, is_trusted: bool = True) -> None:
        """Take over the input, and remove what conflicts with changes that the user has not seen.

        :param is_trusted: Whether the draft was signed, so that it can only have cells that are editable.
        """
        request = self.request
        formats = self.form.formats
        displayed_question = _find_displayed_question(self.request, form_data)
        self.form_data = form_data
        self.draft = draft
        has_current_values = form_data.get("digest") == request.digest
        form = _build_form(request, displayed_question, formats, form_data) if displayed_question else None
        self.is_kept = form is not None and form.reads_all_inputs(form_data)
        self.is_current = (
            self.is_kept and has_current_values and form_data.get("ti_id") == request.record.ti_id
        )
        if form is None or not self.is_kept:
            edits = read_field_edits(form_data, displayed_form=None)
            self._report_lost_edits(edits)
        elif has_current_values:
            self.form = form
        else:
            self._copy_field_edits(form)
        if self.review is not None and not (self.is_current and is_trusted):
            earlier_patch = self._read_patch(displayed_question) if displayed_question else Patch()
            self.repeated_exclusions = draft.drop_repeated_exclusions(self.current_patch)
            draft.record_labels(self.review, formats)
            cell_edits = draft.list_edits(formats)
            self.conflicts += draft.drop_conflicts(self.review, earlier_patch, self.current_patch, formats)
            kept_edits = set(draft.list_edits(formats))
            self.lost_texts += [edit for edit in cell_edits if edit.is_long and edit not in kept_edits]
        elif not self.is_current:  # The request no longer has a table.
            self._report_lost_edits(draft.list_edits(formats))

    def _copy_field_edits(self, displayed_form: Form) -> None:
        """Copy the edits of the values that no one has corrected since, and report the others."""
        self.conflicts += self.form.copy_edits(displayed_form)
        mark_passwords(self.form, self.request)  # The form may have new rows.
        kept_texts = {text for _, text in self.form.to_form_fields()}
        edits = read_field_edits(self.form_data, displayed_form)
        self.lost_texts += [edit for edit in edits if edit.is_long and edit.text not in kept_texts]

    def _report_lost_edits(self, edits: Iterable[Edit]) -> None:
        for edit in edits:
            if edit.is_long:
                self.lost_texts.append(edit)
            else:
                self.conflicts.append(edit.describe_briefly())

    def _report_outdated_draft(self, browser_draft: BrowserDraft) -> None:
        """Report the changes that a browser has kept for another question."""
        formats = self.form.formats
        self.is_current = False
        draft = UnsentEdits.from_browser_draft(browser_draft, self.review, Patch(), formats)
        if self.review is not None:
            draft.record_labels(self.review, formats)
        self._report_lost_edits(draft.list_edits(formats))
        self.conflicts += draft.describe_exclusions()
        controls = {control.id: control for control in self.form.walk()}
        has_secrets = any(control.is_secret for control in controls.values())
        texts_by_name = {}
        for name, texts in browser_draft.select_field_texts().items():
            # Before 0.13, a browser has also kept passwords.
            may_be_secret = controls[name].is_secret if name in controls else has_secrets
            if (browser_draft.inputs or not may_be_secret) and not has_sensitive_key(texts):
                texts_by_name[name] = texts
        self._report_lost_edits(describe_stored_edits(texts_by_name, browser_draft.inputs, formats))
        if browser_draft.comment:
            self.lost_texts.append(Edit("Comment", browser_draft.comment))

    def _report_withheld_secrets(self, browser_draft: BrowserDraft, displayed_form: Form) -> None:
        """Name the inputs that the user has changed, but whose content the browser has not stored."""
        names = {name for name, texts in browser_draft.fields.items() if texts is None}
        labels = [control.label for control in displayed_form.walk() if control.id in names]
        if review := self.review:
            for key, row in browser_draft.cells.items():
                labels += [
                    f"{review.format_row_name(key, self.form.formats)}, {review.labels[column]}"
                    for column, texts in row.items()
                    if texts is None and column in review.labels
                ]
        self.conflicts += [
            f"{label} was not kept, because it may contain a secret. Enter it again." for label in labels
        ]

    def collect_lost_input(self, *, can_answer: bool) -> UnsentInput:
        """Return the input that the page cannot show in its form. A disabled form cannot be copied from."""
        if can_answer:
            return UnsentInput(texts=self.lost_texts)
        return collect_unsent_input(self.request, self.form_data)

    def describe_repeated_exclusions(self) -> str:
        """Return a sentence about the exclusions that already apply, or an empty string."""
        if not self.repeated_exclusions:
            return ""
        rows = format_row_count(self.repeated_exclusions, self.form.formats)
        return (
            f"{rows} that you excluded {'is' if self.repeated_exclusions == 1 else 'are'} already excluded."
        )

    @property
    def comment(self) -> str:
        """The content of the comment box."""
        return self.form_data.get("comment", "")

    @property
    def has_edits(self) -> bool:
        """Whether the user has changed a field or a row."""
        return bool(self.draft or self.form.describe_edits())

    @property
    def review(self) -> TableReview | None:
        """The table and its rules."""
        return self.table.review if self.table else None

    @functools.cached_property
    def current_patch(self) -> Patch:
        """The patch of the request, without the draft."""
        return self._read_patch(self.request.question)

    def _read_patch(self, question: Question) -> Patch:
        patch = Patch.from_form_values(get_default_values(question.form))
        if self.shows_typed_secrets or not patch.changes:
            return patch
        return Patch.from_form_values(self.request.build_masker()(patch.to_form_values()))

    @functools.cached_property
    def draft_result(self) -> DraftResult:
        """The patch with the draft, and the errors in its cells."""
        if self.review is None or not self.draft:
            return DraftResult(self.current_patch, {})
        return self.draft.apply_to_patch(self.review, self.current_patch, self.form.formats)

    @functools.cached_property
    def values(self) -> dict[str, Any]:
        """The valid values of the other fields. Reading this marks the invalid controls."""
        return self.form.parse_values()

    def describe_cell_errors(self) -> list[str]:
        """Return the errors in the draft, each with its row and column."""
        review = self.review
        if review is None:
            return []
        errors = self.draft_result.errors
        return [
            f"{review.format_row_name(key, self.form.formats)}, {review.labels[name]}: {text}"
            for (key, name), text in errors.items()
        ]

    @property
    def options(self) -> tuple[str, ...]:
        """The options that the user has chosen."""
        return forms.read_options(self.form_data, self.request.question.options)

    @property
    def rejects(self) -> bool:
        """Whether the user rejects an approval, which needs no valid input."""
        state = self.request.state
        return self.options == (REJECT,) and state is not None and state.kind == "approval"

    @property
    def is_valid(self) -> bool:
        """Whether the input is good enough for the chosen option."""
        if self.rejects:
            return True
        return len(self.values) == len(self.form.fields) and not self.draft_result.errors

    @property
    def needs_summary(self) -> bool:
        """Whether the answer is about a table, or the user has corrected the result."""
        state = self.request.state
        edited_names = get_correction_field_names(state) if state else ()
        is_touched = any(
            control.touched for name, control in self.form.controls.items() if name in edited_names
        )
        has_totals = state is not None and not self.rejects and totals.may_need_confirmation(state)
        return len(self.options) == 1 and (self.review is not None or is_touched or has_totals)


def _build_form(
    request: StoredRequest, question: Question, formats: Formats, form_data: forms.FormData | None = None
) -> Form:
    form = Form(_get_editable_fields(request, question), formats, form_data)
    mark_passwords(form, request)
    return form


def _get_editable_fields(request: StoredRequest, question: Question) -> Mapping[str, FormField]:
    """Return the fields that have controls. The others keep their defaults, or are the table's patch."""
    state = request.state
    omitted: set[str] = set()
    if state is not None:
        omitted.update(list_oversized_fields(state))
        if state.table:
            omitted.update(PATCH_FIELDS)
    return {name: form_field for name, form_field in question.form.items() if name not in omitted}


def _find_displayed_question(request: StoredRequest, form_data: forms.FormData) -> Question | None:
    """Return the question that a form was rendered for, if at most corrections have changed it since."""
    state = request.state
    question = request.question
    digest = request.digest
    displayed_digest = form_data.get("digest")
    if state is not None:
        # Undo the corrections, latest first, until the question is the one that was displayed.
        for vote in reversed((*state.earlier, *state.votes)):
            if vote.changed and digest != displayed_digest:
                question = question.filled_in({name: old for name, (old, _) in vote.changed.items()})
                digest = state.replace_question(question).digest
    return question if digest == displayed_digest else None


def build_submission(
    user: AnyUser, form_data: forms.FormData, request: StoredRequest, channel: str
) -> Submission:
    """Convert a form to an answer to the question that the user saw.

    :raises InvalidForm: If a field is invalid, unless the user rejects an approval.
    :raises ConfirmationRequired: If the form is not the summary, and the answer needs one.
    """
    current_request = request.copy_with_vote_counted()
    require_answerable(current_request)
    user_input = FormInput.from_form_data(current_request, form_data, shows_typed_secrets=True)
    if not user_input.is_current and (current_request.question.form or user_input.review):
        raise build_outdated_error(current_request)  # The controls belong to other fields or rows.
    if not user_input.is_valid:
        raise forms.InvalidForm(400, "The form has errors.")
    values = dict(user_input.values)
    if user_input.review and not user_input.rejects:
        values |= user_input.draft_result.patch.to_form_values(current_request.question.form)
    values |= read_comment_and_flag(form_data)
    if kept_totals := form_data.getlist(KEEP_TOTALS_KEY):
        values[KEEP_TOTALS_KEY] = kept_totals
    expected = ShownQuestion(ti_id=form_data.get("ti_id", ""), digest=form_data.get("digest", ""))
    submission = Submission(user, user_input.options, values, channel, expected)
    if user_input.needs_summary and form_data.get("confirmed") != user_input.options[0]:
        raise ConfirmationRequired(submission)
    return submission


def read_comment_and_flag(form_data: forms.FormData) -> dict[str, Any]:
    """Return what an answer carries beside its form values: the comment, and whether it is final."""
    values: dict[str, Any] = {}
    if comment := form_data.get("comment", "").replace("\r\n", "\n").strip():
        values[COMMENT] = comment
    if FINAL_KEY in form_data:
        values[FINAL_KEY] = True
    return values


def collect_unsent_input(request: StoredRequest | None, form_data: forms.FormData) -> UnsentInput:
    """Return all of a user's input, for a page without a form."""
    if request is None or request.state is None:
        return read_unsent_input(form_data)
    return read_unsent_input(form_data, build_displayed_form(request, form_data))


def build_displayed_form(request: StoredRequest, form_data: forms.FormData) -> Form | None:
    """Return the form that the user saw, with their input, if at most corrections have changed it since."""
    displayed_question = _find_displayed_question(request, form_data)
    if displayed_question is None:
        return None
    return _build_form(request, displayed_question, read_submitted_formats(form_data), form_data)
