"""Mask secrets in the values that the API server records or shows."""

from __future__ import annotations

import functools
from collections.abc import Collection, Mapping
from typing import Any

from airflow_handoff.compat import secrets
from airflow_handoff.hitl.correction import MASK, Redact
from airflow_handoff.hitl.state import ShownResult


def masked(values: Mapping[str, Any], not_secret: Collection[str] = ()) -> dict[str, Any]:
    """Mask known secrets, and the values of fields with sensitive names that are not in *not_secret*."""
    if not not_secret:
        return dict(secrets.redacted_on_server(dict(values)))
    return {
        name: _inside(value, not_secret)
        if name in not_secret or not is_sensitive(name)
        else masked({name: value})[name]
        for name, value in values.items()
    }


def _inside(value: Any, not_secret: Collection[str]) -> Any:
    if isinstance(value, Mapping):
        return masked(value, not_secret)
    if isinstance(value, list | tuple):
        return [_inside(item, not_secret) for item in value]
    return secrets.redacted_on_server(value)


def for_result(result: ShownResult | None) -> Redact:
    """Return a function that masks the form values of a request with this result."""
    return functools.partial(masked, not_secret=result.not_secret if result else ())


def masked_cell(column: str, value: Any, not_secret: Collection[str]) -> Any:
    """Mask a cell of a table as its task does, which hides values of any type in a sensitive column."""
    if value is not None and column not in not_secret and is_sensitive(column):
        return MASK
    return _inside(value, not_secret)


def is_sensitive(name: str) -> bool:
    """Return whether Airflow hides the values of a field with this name."""
    return bool(secrets.redacted_on_server({name: "text"})[name] != "text")
