"""Form field types: one definition each for rendering, parsing, validating, comparing and display.

Values are always JSON values. For example, a decimal is the string ``"1250.50"`` and a date is
``"2027-01-15"``. :func:`resolve_schema_type` selects the type for a JSON Schema.
"""

from airflow_handoff.hitl.fields.base import (
    CANONICAL,
    MESSAGE_FORMATS,
    FieldType,
    Formats,
    InvalidInput,
    Path,
)
from airflow_handoff.hitl.fields.schema import resolve_field_type, resolve_schema_type

__all__ = [
    "CANONICAL",
    "MESSAGE_FORMATS",
    "FieldType",
    "Formats",
    "InvalidInput",
    "Path",
    "resolve_field_type",
    "resolve_schema_type",
]
