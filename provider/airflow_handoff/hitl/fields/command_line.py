"""Parse and describe form values on the command line, where input does not depend on a locale."""

from __future__ import annotations

import json
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from airflow_handoff.hitl.fields import CANONICAL, InvalidInput, resolve_schema_type
from airflow_handoff.hitl.fields.base import to_text
from airflow_handoff.hitl.fields.schema import list_json_types

_NOT_JSON = object()
_BOOLEANS = {"true": True, "false": False}


def parse_value(text: str, schema: Any, default: Any = None) -> Any:
    """Parse a value for a field. Invalid input is returned as is, for validation to report.

    :param default: The field's default, which determines the type if the schema does not.
    :raises ValueError: If the input is JSON that is nested too deeply.
    """
    value_type = resolve_schema_type(schema, default)
    if value_type.control in ("number", "time", "duration"):
        if value_type.nullable and text == "null":
            return None
        with suppress(InvalidInput):
            return value_type.parse(text, CANONICAL)
    for choice in value_type.schema.get("enum") or ():
        if text == to_text(choice):
            return choice
    types = _list_accepted_types(value_type.schema)
    value = _try_parse_json(text)
    if "string" in types:
        return value if _has_type(value, types) else text
    if value is not _NOT_JSON:
        return value
    if "boolean" in types:
        return _BOOLEANS.get(text.lower(), text)
    return text


def format_value(value: object) -> str:
    """Format a value as it would be typed."""
    return to_text(value)


def describe_input(schema: Any, default: Any = None) -> str:
    """Describe the input that a field accepts: its choices, format or JSON types."""
    value_type = resolve_schema_type(schema, default)
    if "enum" in value_type.schema:
        return "|".join(map(to_text, value_type.schema["enum"]))
    if value_type.control == "file":
        return "@PATH"
    if value_type.checks_type and "format" in value_type.schema:
        return str(value_type.schema["format"])
    return " or ".join(sorted(_list_accepted_types(value_type.schema) - {"null"})) or "any"


def _list_accepted_types(schema: Mapping[str, Any]) -> set[str]:
    types = list_json_types(schema)
    if not types and schema.keys() & {"format", "pattern", "maxLength"}:
        return {"string"}
    return types


def _has_type(value: object, types: set[str]) -> bool:
    if isinstance(value, bool):
        return "boolean" in types
    if isinstance(value, int | float):
        return "number" in types or ("integer" in types and value % 1 == 0)
    return (isinstance(value, list) and "array" in types) or (isinstance(value, dict) and "object" in types)


def _try_parse_json(text: str) -> Any:
    try:
        # int() raises for NaN and Infinity, which Python's parser would otherwise accept.
        return json.loads(text, parse_constant=int)
    except RecursionError:
        raise ValueError("is nested too deeply") from None
    except ValueError:
        return _NOT_JSON
