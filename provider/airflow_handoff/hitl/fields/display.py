"""Describe form values and corrections for pages and notifications."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from airflow_handoff.hitl.fields import rendering
from airflow_handoff.hitl.fields.base import Formats
from airflow_handoff.hitl.fields.rendering import Layout
from airflow_handoff.hitl.question import Vote
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.tables.correction import (
    CorrectionText,
    Form,
    Redact,
    build_form_type,
    find_corrections,
)


def recover_original_values(form: Form, votes: Sequence[Vote]) -> dict[str, Any]:
    """Return the form's values as they were before the corrections in *votes*."""
    values = get_default_values(form)
    for vote in reversed(votes):
        for name, (old_value, _) in vote.changed.items():
            values[name] = old_value
    return values


def format_changes(
    form: Form, before: Mapping[str, Any], after: Mapping[str, Any], formats: Formats, redact: Redact = dict
) -> list[CorrectionText]:
    """Format the corrections between two sets of values."""
    return [correction.format_change(formats) for correction in find_corrections(form, before, after, redact)]


def format_as_markdown(
    form: Form, values: Mapping[str, Any], formats: Formats, *, layout: Layout = Layout.MESSAGE
) -> str:
    """Format form values as Markdown tables."""
    if not values:
        return ""
    return rendering.render_typed_value(build_form_type(form), values, formats, layout=layout)
