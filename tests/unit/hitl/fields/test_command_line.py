"""Parsing typed input according to a field's schema."""

from __future__ import annotations

from typing import Any

import pytest

from airflow_handoff.hitl.fields import command_line


@pytest.mark.parametrize(
    ("schema", "text", "value"),
    [
        ({"type": "string"}, "12345", "12345"),
        ({"type": "string"}, "007", "007"),
        ({"type": "string", "format": "date"}, "2026-03-01", "2026-03-01"),
        ({"type": ["null", "string"]}, "null", "null"),
        ({"type": "string"}, '"quoted"', '"quoted"'),
        ({"format": "date-time"}, "2026", "2026"),
        ({"type": "integer"}, "5", 5),
        ({"type": "integer"}, "five", "five"),
        ({"type": ["null", "integer"]}, "null", None),
        ({"type": "number"}, "1e5", 100_000.0),
        ({"type": "boolean"}, "true", True),
        ({"type": "boolean"}, "True", True),
        ({"type": "array"}, "[1, 2]", [1, 2]),
        ({"type": "object"}, '{"a": 1}', {"a": 1}),
        ({"type": ["integer", "string"]}, "5", 5),
        ({"type": ["integer", "string"]}, "5.5", "5.5"),
        ({"type": ["number", "string"]}, "5.5", 5.5),
        ({"type": ["boolean", "string"]}, "5", "5"),
        ({"type": ["array", "string"]}, '["a"]', ["a"]),
        ({"anyOf": [{"type": "integer"}, {"type": "null"}]}, "null", None),
        ({"anyOf": [{"type": "string"}, {"type": "null"}]}, "null", "null"),
        ({"enum": [1, 2, "3"]}, "2", 2),
        ({"enum": [1, 2, "3"]}, "3", "3"),
        ({"enum": [None, True]}, "true", True),
        ({}, "5", 5),
        ({}, "words", "words"),
        ({}, "NaN", "NaN"),
        ({"type": "string"}, "", ""),
    ],
)
def test_string_fields_are_not_parsed(schema: dict[str, Any], text: str, value: Any) -> None:
    """Other fields are parsed as JSON."""
    read = command_line.parse_value(text, schema)
    assert (read, type(read)) == (value, type(value))


@pytest.mark.parametrize(
    ("default", "text", "value"),
    [("4711", "4712", "4712"), (3, "4", 4), (True, "False", False), (None, "5", 5), ([1], "[2]", [2])],
)
def test_type_is_inferred_from_the_default(default: Any, text: str, value: Any) -> None:
    """As on the page, ``params={"cost_center": "4711"}`` accepts strings."""
    assert command_line.parse_value(text, {}, default) == value


@pytest.mark.parametrize(
    ("schema", "reported"),
    [
        ({"type": ["null", "string"]}, "string"),
        ({"anyOf": [{"type": "integer"}, {"type": "string"}]}, "integer or string"),
        ({"enum": ["friendly", 2, None]}, "friendly|2|null"),
        ({}, "any"),
    ],
)
def test_field_type_description(schema: dict[str, Any], reported: str) -> None:
    """``handoff show`` prints it."""
    assert command_line.describe_input(schema) == reported


def test_deep_nesting_is_reported() -> None:
    """It exceeds the limit of Python's parser."""
    with pytest.raises(ValueError, match="is nested too deeply"):
        command_line.parse_value("[" * 100_000, {})
