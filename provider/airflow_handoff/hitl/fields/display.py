"""Describe form values and corrections for pages and notifications."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from airflow_handoff.hitl.fields import rendering
from airflow_handoff.hitl.fields.base import Formats
from airflow_handoff.hitl.question import Vote
from airflow_handoff.hitl.tables.correction import Change, Form, Redact, between, record_of

__all__ = ["Change", "Form", "Redact", "as_markdown", "changes", "defaults", "original_values"]


def defaults(form: Form) -> dict[str, Any]:
    """Return the values that a form is prefilled with."""
    return {name: field.value for name, field in form.items() if field.has_default}


def original_values(form: Form, votes: Sequence[Vote]) -> dict[str, Any]:
    """Return the form's values as they were before the corrections in *votes*."""
    values = defaults(form)
    for vote in reversed(votes):
        for name, (old_value, _) in vote.changed.items():
            values[name] = old_value
    return values


def changes(
    form: Form, before: Mapping[str, Any], after: Mapping[str, Any], formats: Formats, redact: Redact = dict
) -> list[Change]:
    """Format the corrections between two sets of values."""
    return [correction.shown(formats) for correction in between(form, before, after, redact)]


def as_markdown(form: Form, values: Mapping[str, Any], formats: Formats, *, numbered: bool = False) -> str:
    """Format form values as Markdown tables."""
    if not values:
        return ""
    return rendering.of_type(record_of(form), values, formats, numbered=numbered)
