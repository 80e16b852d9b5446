"""One value against the schema of its field."""

from __future__ import annotations

import threading
import time
from typing import Any

import jsonschema
import pytest

from airflow_handoff.hitl import values
from airflow_handoff.hitl.question import FormField
from airflow_handoff.hitl.values import describe_schema_errors

COSTLY = "^(a|aa)+$"


@pytest.mark.parametrize(
    ("schema", "value"),
    [
        ({"pattern": COSTLY}, "a" * 60 + "!"),
        ({"patternProperties": {COSTLY: {}}}, {"a" * 60 + "!": 1}),
        ({"patternProperties": {COSTLY: {}}, "additionalProperties": False}, {"a" * 60 + "!": 1}),
        ({"items": {"pattern": COSTLY}}, ["b", "a" * 60 + "!"]),
    ],
)
def test_slow_pattern_times_out(schema: dict[str, Any], value: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    """Other threads keep running, and the message explains the fix."""
    monkeypatch.setattr(values, "PATTERN_SECONDS", 0.2)
    turned = 0
    over = threading.Event()

    def turn() -> None:
        nonlocal turned
        while not over.is_set():
            turned += 1
            time.sleep(0.01)

    other = threading.Thread(target=turn)
    other.start()
    began = time.monotonic()
    reasons = list(describe_schema_errors(FormField("f", schema), value))
    took = time.monotonic() - began
    over.set()
    other.join()
    assert took < 30
    assert "owner of this form" in reasons[-1]
    assert turned > 3


@pytest.mark.parametrize(
    ("schema", "value"),
    [
        ({"pattern": r"^\d+\.\d+$"}, "1.2"),
        ({"pattern": r"^\d+\.\d+$"}, "1.x"),
        ({"pattern": "b"}, 5),
        ({"patternProperties": {"^n": {"type": "integer"}}}, {"n1": 1, "n2": "x", "m": "y"}),
        ({"properties": {"a": {}}, "additionalProperties": False}, {"a": 1, "b": 2}),
        ({"patternProperties": {"^n": {}}, "additionalProperties": {"type": "string"}}, {"n": 1, "b": 2}),
        ({"additionalProperties": True}, {"b": 2}),
        ({"additionalProperties": False}, 5),
    ],
)
def test_patterns_follow_json_schema(schema: dict[str, Any], value: Any) -> None:
    """The results and error paths match the library's validator."""
    theirs = list(jsonschema.Draft202012Validator(schema).iter_errors(value))
    ours = list(describe_schema_errors(FormField("f", schema), value))
    assert bool(ours) == bool(theirs)
    if theirs:
        assert "".join(f"[{step!r}]" for step in theirs[0].absolute_path) in ours[0]


@pytest.mark.parametrize(
    ("schema", "value", "said"),
    [
        ({"type": "integer"}, 399.5, "399.5 must be a whole number"),
        ({"type": ["number", "null"]}, "x", "'x' must be a number or empty"),
        ({"enum": ["a", 7]}, "b", "'b' is not one of a, 7"),
        ({"minLength": 3}, "ab", "'ab' must have at least 3 characters"),
        ({"format": "date"}, "soon", "'soon' does not have the format date"),
    ],
)
def test_validation_messages_are_readable(schema: dict[str, Any], value: Any, said: str) -> None:
    """They avoid schema terminology."""
    assert list(describe_schema_errors(FormField("f", schema), value)) == [f"field 'f': {said}."]


@pytest.mark.parametrize(
    ("format", "texts"),
    {
        "date-time": ["2026-12-24T09:00:00", "2026-12-24T09:00:00+01:00", "2026-12-24 09:00", ""],
        "date": ["2026-12-24", "24.12.2026"],
        "time": ["09:00:00", "09:00", "nine"],
        "duration": ["PT1H", "1 hour"],
        "email": ["ada@example.org", "ada"],
        "uri": ["https://example.org/a", "a b"],
        "ipv4": ["192.0.2.1", "192.0.2.256"],
    }.items(),
)
def test_date_time_without_an_offset(format: str, texts: list[str]) -> None:
    """Airflow accepts it as a param default, so the unchanged form does too."""
    sdk = pytest.importorskip("airflow.sdk", reason="needs Airflow")
    schema = {"type": "string", "format": format}
    for text in texts:
        taken = sdk.Param(text, **schema).resolve(suppress_exception=True) is not None
        assert taken is not any(describe_schema_errors(FormField("f", schema), text)), text
