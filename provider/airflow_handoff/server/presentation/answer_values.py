"""Fit the values of an earlier answer into a line, and count what does not fit."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any, NamedTuple

from airflow_handoff.compat import secrets
from airflow_handoff.hitl import PATCH_FIELDS
from airflow_handoff.hitl.fields import Formats, rendering, resolve_field_type
from airflow_handoff.hitl.fields.containers import ListType
from airflow_handoff.hitl.fields.numbers import format_row_count
from airflow_handoff.hitl.masking import build_form_masker
from airflow_handoff.hitl.presentation.text import truncate_at_word
from airflow_handoff.hitl.question import COMMENT
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.tables.correction import Form

_MAX_LINE_CHARS = 160
_MAX_PART_CHARS = 100
#: The line has up to this many parts if they are changed values, however long that makes it.
_MAX_CHANGED_PARTS = 8
_EMPTY_VALUES: tuple[object, ...] = (None, "", [], {})


class FormValue(NamedTuple):
    """A value with its label, and whether a user has entered it."""

    text: str
    is_changed: bool


class AnswerSummary(NamedTuple):
    """An answer as one line, and its complete *parts*."""

    line: str
    parts: Sequence[str]
    omitted_count: int
    shortened_count: int


def describe_values(
    form: Form, entered: Mapping[str, Any], corrected_labels: Collection[str], formats: Formats
) -> list[FormValue]:
    """Describe the values that a form passed on: replaced defaults, then filled blanks, then the rest.

    :param corrected_labels: The fields that any voter has changed. Later voters get those values as defaults.
    """
    defaults = get_default_values(form)
    values = {**defaults, **entered}
    masked_values = build_form_masker(secrets.redact_on_server, form)(values)
    replaced, filled, unchanged = [], [], []
    for name, field in form.items():
        value = values.get(name)
        default = defaults.get(name)
        if name in (COMMENT, *PATCH_FIELDS) or (value in _EMPTY_VALUES and default in _EMPTY_VALUES):
            continue
        kind = resolve_field_type(field)
        label = kind.format_label(name)
        if value in _EMPTY_VALUES:
            text = "(empty)"
        elif isinstance(value, list) and isinstance(value[0], dict):
            text = format_row_count(len(value), formats)
        elif isinstance(masked_values[name], list):
            item_type = kind.item_type if isinstance(kind, ListType) else kind
            text = ", ".join(
                rendering.format_in_line(item_type, item, formats) for item in masked_values[name]
            )
        else:
            text = rendering.format_in_line(kind, masked_values[name], formats)
        is_lone_text = label == "Value" and kind.control == "text" and form.keys() <= {name, COMMENT}
        if not is_lone_text:
            text = f"{label}: {text}"
        description = FormValue(text, is_changed=value != default or label in corrected_labels)
        if not description.is_changed:
            unchanged.append(description)
        elif default in _EMPTY_VALUES:
            filled.append(description)
        else:
            replaced.append(description)
    return [*replaced, *filled, *unchanged]


def summarize_answer(choice: str, values: Sequence[FormValue]) -> AnswerSummary:
    """Put the choice and the changed values into a line, and then as many other values as fit."""
    parts = [FormValue(choice, is_changed=True), *values] if choice else values
    line: list[str] = []
    shortened_count = 0
    for part in parts:
        text = truncate_at_word(part.text, _MAX_PART_CHARS)
        is_needed = part.is_changed and len(line) < _MAX_CHANGED_PARTS
        if is_needed or len("; ".join([*line, text])) <= _MAX_LINE_CHARS:
            line.append(text)
            shortened_count += len(part.text) > _MAX_PART_CHARS
    return AnswerSummary(
        "; ".join(line), [part.text for part in parts], len(parts) - len(line), shortened_count
    )
