"""What a user has entered on the request page, and the answer that it stands for.

Reading a table blocks on the database.
"""

from __future__ import annotations

import functools
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from airflow_handoff.hitl.fields import Formats, display
from airflow_handoff.hitl.presentation.result import editing_fields, too_long_to_edit
from airflow_handoff.hitl.question import COMMENT, PATCH_FIELDS, REJECT, FormField, Question
from airflow_handoff.hitl.tables.review import Patch, Review
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.drafts.browser_storage import Saved
from airflow_handoff.server.pages.drafts.table_draft import Draft, Texts
from airflow_handoff.server.pages.localization import submitted_formats
from airflow_handoff.server.pages.request.controls import Form, Table, quoted
from airflow_handoff.server.pages.table import index, selection
from airflow_handoff.server.services.answers.validation import Submission, asked_again, require_answerable
from airflow_handoff.server.services.request import OpenRequest


class Unconfirmed(ApiError):
    """Raised if the user must see the summary before the answer counts."""


@dataclass
class Entered:
    """A user's input, moved to the request's current question if that has changed.

    :param table: The table's rows, unless the request has none or they are missing.
    :param is_current: Whether the user has seen the current question.
    :param is_kept: Whether the input in *form* belongs to it, or to an earlier version of its values.
    :param conflicts: The changes that could not be kept.
    """

    request: OpenRequest
    form: Form
    table: index.TableIndex | None
    sent: forms.Sent = field(default_factory=forms.Sent)
    draft: Draft = field(default_factory=Draft)
    is_current: bool = True
    is_kept: bool = True
    conflicts: list[str] = field(default_factory=list)

    @classmethod
    def initial(cls, request: OpenRequest, formats: Formats) -> Entered:
        """Return the untouched form of a request."""
        shown = request.state.table if request.state else None
        table = index.load(request.record, shown) if shown else None
        return cls(request, Form(_fields(request, request.question), formats), table)

    @classmethod
    def of(cls, request: OpenRequest, sent: forms.Sent) -> Entered:
        """Read a submitted form."""
        found = cls.initial(request, submitted_formats(sent))
        if sent.get("go") == "discard":
            found.sent = forms.Sent(selection.carried(sent))
            return found
        found._read(sent, Draft.of(sent))
        return found

    @classmethod
    def restored(cls, request: OpenRequest, saved: Saved) -> Entered:
        """Read the changes that a browser has kept, as if the page on which they were made was submitted."""
        origin = forms.Sent(saved.model_dump(include={"ti_id", "digest", "locale", "zone"}))
        formats = submitted_formats(origin)
        found = cls.initial(request, formats)
        seen = _seen(request, origin) if saved.ti_id == request.record.ti_id else None
        if seen is None:
            found.conflicts += Draft.restored(saved, None, Patch(), formats).described()
            found.conflicts += [f"You entered {quoted(texts)}" for texts in saved.fields.values()]
            return found
        inputs = _by_name(Form(_fields(request, seen), formats).inputs())
        inputs |= {name: texts for name, texts in saved.fields.items() if name.startswith("field-")}
        pairs = [(name, text) for name, texts in inputs.items() for text in texts]
        draft = Draft()
        if found.review is not None:
            draft = Draft.restored(saved, found.review, Patch.of(display.defaults(seen.form)), formats)
        found._read(forms.Sent([*origin.multi_items(), *pairs]), draft, is_trusted=False)
        draft.restore_replaced_cells(saved)
        return found

    def _read(self, sent: forms.Sent, draft: Draft, *, is_trusted: bool = True) -> None:
        """Take over the input, and remove what conflicts with changes that the user has not seen.

        :param is_trusted: Whether the draft was signed, so that it can only have cells that are editable.
        """
        request = self.request
        formats = self.form.formats
        seen = _seen(self.request, sent)
        self.sent = sent
        self.draft = draft
        self.is_kept = seen is not None
        self.is_current = (sent.get("ti_id"), sent.get("digest")) == (request.record.ti_id, request.digest)
        if seen is not None:
            form = Form(_fields(request, seen), formats, sent)
            if sent.get("digest") == request.digest:
                self.form = form
            else:
                self.conflicts += self.form.take_over(form)
        if self.review is not None and not (self.is_current and is_trusted):
            earlier = Patch.of(display.defaults(seen.form) if seen else {})
            self.conflicts += draft.drop_conflicts(self.review, earlier, self.current, formats)

    def saved(self, owner: str) -> Saved | None:
        """Return the changes for the browser to keep. Only a request with rows has any."""
        request = self.request
        form = self.form
        has_list = any(isinstance(control, Table) for control in form.controls.values())
        if self.table is None and not (has_list and request.state and request.state.result):
            return None
        untouched = _by_name(Form(form.fields, form.formats).inputs())
        inputs = _by_name(form.inputs())
        edited = (name for name in {**untouched, **inputs} if untouched.get(name) != inputs.get(name))
        return Saved(
            owner=owner,
            ti_id=request.record.ti_id,
            digest=request.digest,
            locale=form.formats.locale or "",
            zone=str(form.formats.zone),
            cells=_collect_entered_texts(self.draft.cells),
            replaced=_collect_entered_texts(self.draft.replaced_cells),
            excluded=self.draft.excluded,
            included=self.draft.included,
            fields={name: inputs.get(name, []) for name in edited},
        )

    @property
    def review(self) -> Review | None:
        """The table and its rules."""
        return self.table.review if self.table else None

    @property
    def current(self) -> Patch:
        """The patch of the request, without the draft."""
        return Patch.of(display.defaults(self.request.question.form))

    @functools.cached_property
    def applied(self) -> tuple[Patch, dict[tuple[str, str], str]]:
        """The patch with the draft, and the errors in its cells."""
        if self.review is None or not self.draft:
            return self.current, {}
        return self.draft.applied(self.review, self.current, self.form.formats)

    @functools.cached_property
    def values(self) -> dict[str, Any]:
        """The valid values of the other fields. Reading this marks the invalid controls."""
        return self.form.values()

    def cell_errors(self) -> list[str]:
        """Return the errors in the draft, each with its row and column."""
        review = self.review
        errors = self.applied[1].items()
        return (
            [f"{review.name(key)}, {review.labels[name]}: {text}" for (key, name), text in errors]
            if review
            else []
        )

    @property
    def options(self) -> tuple[str, ...]:
        """The options that the user has chosen."""
        return tuple(self.sent.getlist("option"))

    @property
    def rejects(self) -> bool:
        """Whether the user rejects an approval, which needs no valid input."""
        state = self.request.state
        return self.options == (REJECT,) and state is not None and state.kind == "approval"

    @property
    def is_valid(self) -> bool:
        """Whether the input is good enough for the chosen option."""
        return self.rejects or not (len(self.values) < len(self.form.fields) or self.applied[1])

    @property
    def needs_summary(self) -> bool:
        """Whether the answer is about a table, or the user has corrected the result."""
        state = self.request.state
        edited = editing_fields(state) if state else ()
        is_touched = any(control.touched for name, control in self.form.controls.items() if name in edited)
        return len(self.options) == 1 and (self.review is not None or is_touched)


def _collect_entered_texts(edits: dict[str, dict[str, tuple[Texts, Texts]]]) -> dict[str, dict[str, Texts]]:
    return {key: {column: texts for column, (_, texts) in row.items()} for key, row in edits.items() if row}


def _by_name(inputs: Iterable[tuple[str, str]]) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for name, text in inputs:
        found.setdefault(name, []).append(text)
    return found


def _fields(request: OpenRequest, question: Question) -> Mapping[str, FormField]:
    """Return the fields that have controls. The others keep their defaults, or are the table's patch."""
    state = request.state
    omitted = {*too_long_to_edit(state), *(PATCH_FIELDS if state.table else ())} if state else ()
    return {name: one for name, one in question.form.items() if name not in omitted}


def _seen(request: OpenRequest, sent: forms.Sent) -> Question | None:
    """Return the question that a form was rendered for, if at most corrections have changed it since."""
    state = request.state
    question = request.question
    digest = request.digest
    for vote in reversed((*state.earlier, *state.votes) if state else ()):
        if state and vote.changed and digest != sent.get("digest"):
            question = question.filled_in({name: old for name, (old, _) in vote.changed.items()})
            digest = state.asking(question).digest
    return question if digest == sent.get("digest") else None


def submission(user: Any, sent: forms.Sent, asked: OpenRequest, channel: str) -> Submission:
    """Convert a form to an answer to the question that the user saw.

    :raises InvalidForm: If a field is invalid, unless the user rejects an approval.
    :raises Unconfirmed: If the form is not the summary, and the answer needs one.
    """
    current = asked.once_counted()
    require_answerable(current)
    entered = Entered.of(current, sent)
    if not entered.is_current and (current.question.form or entered.review):
        raise asked_again(current)  # The controls belong to other fields or rows.
    if not entered.is_valid:
        raise forms.InvalidForm(400, "The form has errors.")
    if entered.needs_summary and sent.get("confirmed") != entered.options[0]:
        raise Unconfirmed(200, "")
    values = dict(entered.values)
    if entered.review and not entered.rejects:
        values |= entered.applied[0].values(current.question.form)
    if comment := comment_in(sent):
        values[COMMENT] = comment
    expected = {"ti_id": sent.get("ti_id", ""), "digest": sent.get("digest", "")}
    return Submission(user, entered.options, values, channel, expected)


def comment_in(sent: forms.Sent) -> str:
    """Return the comment in a form."""
    return sent.get("comment", "").replace("\r\n", "\n").strip()


def unsent(request: OpenRequest | None, sent: forms.Sent) -> list[str]:
    """List a user's changes without revealing the current question."""
    seen = _seen(request, sent) if request and request.state else None
    edits = Form(_fields(request, seen), submitted_formats(sent), sent).edits() if request and seen else ()
    comment = [f"Comment: {text}"] if (text := sent.get("comment", "").strip()) else []
    return [*edits, *Draft.of(sent).described(), *comment]
