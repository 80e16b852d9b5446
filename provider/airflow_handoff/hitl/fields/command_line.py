"""Parse and describe form values on the command line, where input does not depend on a locale."""

from __future__ import annotations

import json
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from airflow_handoff.hitl.fields import CANONICAL, InvalidInput, type_of
from airflow_handoff.hitl.fields.base import to_text
from airflow_handoff.hitl.fields.schema import json_types

_NOT_JSON = object()
_BOOLEANS = {"true": True, "false": False}


def read(text: str, schema: Any, default: Any = None) -> Any:
    """Parse a value for a field. Invalid input is returned as is, for validation to report.

    :param default: The field's default, which determines the type if the schema does not.
    :raises ValueError: If the input is JSON that is nested too deeply.
    """
    kind = type_of(schema, default)
    if kind.control in ("number", "time", "duration"):
        with suppress(InvalidInput):
            return None if kind.nullable and text == "null" else kind.parse(text, CANONICAL)
    for choice in kind.schema.get("enum") or ():
        if text == to_text(choice):
            return choice
    types = _types(kind.schema)
    value = _from_json(text)
    if "string" in types:
        return value if _has_type(value, types) else text
    if value is _NOT_JSON:
        return _BOOLEANS.get(text.lower(), text) if "boolean" in types else text
    return value


def shown(value: Any) -> str:
    """Format a value as it would be typed."""
    return to_text(value)


def describe_input(schema: Any, default: Any = None) -> str:
    """Describe the input that a field accepts: its choices, format or JSON types."""
    kind = type_of(schema, default)
    if "enum" in kind.schema:
        return "|".join(map(to_text, kind.schema["enum"]))
    if kind.checked and "format" in kind.schema:
        return str(kind.schema["format"])
    return " or ".join(sorted(_types(kind.schema) - {"null"})) or "any"


def _types(schema: Mapping[str, Any]) -> set[str]:
    return json_types(schema) or ({"string"} if schema.keys() & {"format", "pattern", "maxLength"} else set())


def _has_type(value: Any, types: set[str]) -> bool:
    if isinstance(value, bool):
        return "boolean" in types
    if isinstance(value, int | float):
        return "number" in types or ("integer" in types and value % 1 == 0)
    return (isinstance(value, list) and "array" in types) or (isinstance(value, dict) and "object" in types)


def _from_json(text: str) -> Any:
    try:
        # int() raises for NaN and Infinity, which Python's parser would otherwise accept.
        return json.loads(text, parse_constant=int)
    except RecursionError:
        raise ValueError("is nested too deeply") from None
    except ValueError:
        return _NOT_JSON
