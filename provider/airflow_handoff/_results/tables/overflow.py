"""Attach the fields beside a table that are too large for a page, so that they are seen and recorded."""

from __future__ import annotations

import json
from collections.abc import Collection
from typing import Any, NamedTuple

from airflow_handoff._results import display, keys
from airflow_handoff.compat import secrets
from airflow_handoff.hitl.files import MAX_TABLE_BYTES
from airflow_handoff.hitl.question import to_field_name

FILE_NAME = "other-fields.json"
#: Shorter fields stay on the page.
_MIN_CHARS = 2_000


class Overflow(NamedTuple):
    """The content of the file, and the text that is shown instead of each field in it."""

    content: bytes
    placeholders: dict[str, str]


def extract_large_fields(
    result: Any, table_field: str | None, form_fields: Collection[str], not_secret: Collection[str]
) -> Overflow | None:
    """Return the large read-only fields, or ``None`` if there are none or they exceed the limit of a file."""
    values = {
        key: value
        for key, value in display.to_jsonable_without(result, table_field).items()
        if to_field_name(key) not in form_fields and len(json.dumps(value)) >= _MIN_CHARS
    }
    if not values or len(json.dumps(values)) > MAX_TABLE_BYTES:
        return None
    fields = keys.get_field_values(result)
    types = {key: display.infer_schema([fields.get(key)]) for key in values}
    document = {"values": secrets.redact_in_task(values, not_secret), "types": types}
    content = json.dumps(document, ensure_ascii=False, indent=0).encode(errors="backslashreplace")
    return Overflow(content, {key: _build_placeholder(value) for key, value in values.items()})


def _build_placeholder(value: object) -> str:
    description = f"{len(value):,} more rows" if isinstance(value, list) else "a long value"
    return f"Also released: {description}. See the attached file {FILE_NAME}."
