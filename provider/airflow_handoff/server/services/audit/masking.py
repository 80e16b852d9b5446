"""Mask secrets in the values that the API server records or shows."""

from __future__ import annotations

import functools
from collections.abc import Collection, Mapping
from typing import Any

from airflow_handoff.compat import secrets
from airflow_handoff.hitl.question import FormField
from airflow_handoff.hitl.state import ShownResult
from airflow_handoff.hitl.tables.correction import Redact


def mask_values(values: Mapping[str, Any], not_secret: Collection[str] = ()) -> dict[str, Any]:
    """Mask known secrets, and the values of fields with sensitive names that are not in *not_secret*."""
    return dict(secrets.redact_on_server(values, not_secret))


def build_result_masker(result: ShownResult | None) -> Redact:
    """Return a function that masks the form values of a request with this result."""
    not_secret = result.not_secret if result else ()
    return functools.partial(mask_values, not_secret=not_secret)


def build_form_masker(form: Mapping[str, FormField], result: ShownResult | None = None) -> Redact:
    """Like :func:`build_result_masker`, but also mask the fields that have the format ``password``."""
    mask_secrets = build_result_masker(result)
    names = [name for name, field in form.items() if field.schema.get("format") == "password"]

    def mask_form_values(values: Mapping[str, Any]) -> dict[str, Any]:
        return {**mask_secrets(values), **{name: "***" for name in names if values.get(name)}}

    return mask_form_values


def mask_cell(column: str, value: Any, not_secret: Collection[str]) -> Any:
    """Mask a cell of a table."""
    return mask_values({column: value}, not_secret)[column]
