"""Give a user's input back for copying, if the next page cannot keep it in a form.

By then, the question that the user saw may be gone. Each form therefore has a signed description of its own
inputs, without their values.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from airflow_handoff.hitl.fields import Formats
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.localization import read_submitted_formats
from airflow_handoff.server.pages.request.controls import (
    Control,
    Form,
    GroupControl,
    TableControl,
    normalize_newlines,
)
from airflow_handoff.server.pages.request.notation import Notation
from airflow_handoff.server.pages.unsent.edits import Edit
from airflow_handoff.server.pages.unsent.passwords import has_sensitive_key
from airflow_handoff.server.pages.unsent.table_input import UnsentEdits

_SIGNATURE_AUDIENCE = "inputs"
#: The description must not make a large form exceed the limit for a request body.
_MAX_SIGNED_INPUTS = 300


class UnsentInput(NamedTuple):
    """The content of ``_unsent.html``.

    :param lines: The changes that fit on one line.
    :param texts: The longer edits and the comment, each in full.
    """

    lines: Sequence[str] = ()
    texts: Sequence[Edit] = ()

    def __bool__(self) -> bool:
        return bool(self.lines or self.texts)


class _Input(NamedTuple):
    """One input as a page has rendered it.

    :param checksum: Identifies its initial content.
    :param is_checkbox: Whether browsers omit it if it is empty.
    :param notation: The fields of its :class:`Notation`.
    """

    label: str
    checksum: int
    is_checkbox: bool
    notation: Sequence[Any] = ()

    def build_edit(self, texts: Sequence[str], formats: Formats) -> Edit:
        """Describe its new content."""
        if self.is_checkbox and not texts:
            return Edit(self.label, "not checked")
        return Edit.from_texts(self.label, Notation(*self.notation).format_texts(texts, formats))


def sign_inputs(form: Form) -> str:
    """Return the value of a form's hidden field ``inputs``, or an empty string if it needs none."""
    top_level_ids = {control.id for control in form.controls.values()}

    def rank_control(control: Control) -> tuple[bool, int]:
        return control.id in top_level_ids, len("".join(control.texts))

    controls = _list_repeatable_controls(form)
    if not controls:
        return ""
    if len(controls) > _MAX_SIGNED_INPUTS:
        controls = sorted(controls, key=rank_control, reverse=True)[:_MAX_SIGNED_INPUTS]
    return forms.sign_value(_describe_inputs(controls), _SIGNATURE_AUDIENCE)


def read_unsent_input(form_data: forms.FormData, displayed_form: Form | None = None) -> UnsentInput:
    """Return all that a user has entered, except passwords. It reveals nothing of the current question.

    :param displayed_form: The form that the user saw, with their input, if its question is still known.
    """
    try:
        draft = UnsentEdits.from_form_data(form_data, accepts_expired=True)
    except ApiError:  # Its signature is invalid.
        draft = UnsentEdits()
    edits = [
        *read_field_edits(form_data, displayed_form),
        *draft.list_edits(read_submitted_formats(form_data)),
    ]
    lines = [edit.describe_briefly() for edit in edits if not edit.is_long]
    if displayed_form is not None:
        lines += _describe_removed_rows(displayed_form)
    lines += draft.describe_exclusions()
    texts = [edit for edit in edits if edit.is_long]
    if comment := normalize_newlines(form_data.get("comment", "")).strip():
        texts.append(Edit("Comment", comment))
    return UnsentInput(lines, texts)


def read_field_edits(form_data: forms.FormData, displayed_form: Form | None) -> list[Edit]:
    """Return the inputs outside a table that the user has changed, except passwords."""
    if displayed_form is None:
        inputs = _read_signed_inputs(form_data.get("inputs", ""))
    else:
        inputs = _describe_inputs(_list_repeatable_controls(displayed_form))
    was_editable = "inputs" in form_data  # Browsers submit no checkbox of a disabled form.
    formats = read_submitted_formats(form_data)
    edits = []
    for name, rendered in inputs.items():
        texts = [normalize_newlines(text) for text in form_data.getlist(name)]
        if not texts and not (rendered.is_checkbox and was_editable):
            continue
        if _compute_checksum(texts) != rendered.checksum and not has_sensitive_key(texts):
            edits.append(rendered.build_edit(texts, formats))
    return edits


def describe_stored_edits(
    texts_by_name: Mapping[str, Sequence[str]], signed_inputs: str, formats: Formats
) -> list[Edit]:
    """Describe the content of the inputs of an earlier form, given the result of :func:`sign_inputs`."""
    inputs = _read_signed_inputs(signed_inputs)
    unknown_input = _Input("You entered", checksum=0, is_checkbox=False)
    return [
        inputs.get(name, unknown_input).build_edit(texts, formats) for name, texts in texts_by_name.items()
    ]


def _read_signed_inputs(text: str) -> Mapping[str, _Input]:
    inputs = forms.read_signed_value(text, _SIGNATURE_AUDIENCE, accepts_expired=True)
    if inputs is None:
        return {}
    return {name: _Input(*fields) for name, fields in inputs.items()}


def _list_repeatable_controls(form: Form) -> list[Control]:
    inputs = (control for control in form.walk() if not isinstance(control, GroupControl | TableControl))
    return [control for control in inputs if not control.is_secret]


def _describe_inputs(controls: Sequence[Control]) -> Mapping[str, _Input]:
    inputs = {}
    for control in controls:
        checksum = _compute_checksum(control.initial_texts)
        notation = Notation.from_type(control.kind)
        inputs[control.id] = _Input(control.label, checksum, control.is_checkbox, notation)
    return inputs


def _describe_removed_rows(form: Form) -> Iterator[str]:
    for control in form.walk():
        if isinstance(control, TableControl):
            yield from (f"{row.label} removed" for row in control.rows if row.id in control.removed)


def _compute_checksum(texts: Sequence[str]) -> int:
    return zlib.crc32(ascii(sorted(texts)).encode())
