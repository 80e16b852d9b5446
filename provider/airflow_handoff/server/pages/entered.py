"""What a user has entered on the request page, and the answer that it stands for.

Reading a table blocks on the database.
"""

from __future__ import annotations

import functools
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from airflow_handoff.hitl.fields import Formats, display
from airflow_handoff.hitl.question import COMMENT, PATCH_FIELDS, REJECT, FormField, Question
from airflow_handoff.hitl.result import editing_fields, too_long_to_edit
from airflow_handoff.hitl.review import Patch, Review
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.controls import Form
from airflow_handoff.server.pages.draft import Draft
from airflow_handoff.server.pages.localization import submitted_formats
from airflow_handoff.server.services import files
from airflow_handoff.server.services.request import OpenRequest
from airflow_handoff.server.services.validation import Submission, asked_again, require_answerable


class Unconfirmed(ApiError):
    """Raised if the user must see the summary before the answer counts."""


@dataclass
class Entered:
    """A user's input, moved to the request's current question if that has changed.

    :param review: The table's rows, unless the request has none or they are missing.
    :param is_current: Whether the user has seen the current question.
    :param is_kept: Whether the input in *form* belongs to it, or to an earlier version of its values.
    :param conflicts: The changes that could not be kept.
    """

    request: OpenRequest
    form: Form
    review: Review | None
    sent: forms.Sent = field(default_factory=forms.Sent)
    draft: Draft = field(default_factory=Draft)
    is_current: bool = True
    is_kept: bool = True
    conflicts: list[str] = field(default_factory=list)

    @classmethod
    def initial(cls, request: OpenRequest, formats: Formats) -> Entered:
        """Return the untouched form of a request."""
        table = request.state.table if request.state else None
        review = files.read_table(request.record, table) if table else None
        return cls(request, Form(_fields(request, request.question), formats), review)

    @classmethod
    def of(cls, request: OpenRequest, sent: forms.Sent) -> Entered:
        """Read a submitted form."""
        formats = submitted_formats(sent)
        found, seen = cls.initial(request, formats), _seen(request, sent)
        found.sent, found.draft, found.is_kept = sent, Draft.of(sent), seen is not None
        found.is_current = (sent.get("ti_id"), sent.get("digest")) == (request.record.ti_id, request.digest)
        if seen is not None:
            form = Form(_fields(request, seen), formats, sent)
            if sent.get("digest") == request.digest:
                found.form = form
            else:
                found.conflicts += found.form.take_over(form)
        if found.review is not None and not found.is_current:
            earlier = Patch.of(display.defaults(seen.form) if seen else {})
            found.conflicts += found.draft.drop_conflicts(found.review, earlier, found.current, formats)
        return found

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
        review, errors = self.review, self.applied[1].items()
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


def _fields(request: OpenRequest, question: Question) -> Mapping[str, FormField]:
    """Return the fields that have controls. The others keep their defaults, or are the table's patch."""
    state = request.state
    omitted = {*too_long_to_edit(state), *(PATCH_FIELDS if state.table else ())} if state else ()
    return {name: one for name, one in question.form.items() if name not in omitted}


def _seen(request: OpenRequest, sent: forms.Sent) -> Question | None:
    """Return the question that a form was rendered for, if at most corrections have changed it since."""
    state, question, digest = request.state, request.question, request.digest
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
    if "unconfirmed" in sent and entered.needs_summary:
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
