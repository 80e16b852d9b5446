"""Digests from every release can be verified."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from airflow_handoff.hitl import digest
from airflow_handoff.hitl.question import Question

VECTORS = json.loads(Path(__file__).with_name("digests.json").read_text(encoding="utf-8"))


@pytest.mark.parametrize("vector", VECTORS)
def test_digest_formulas_are_stable(vector: dict[str, Any]) -> None:
    """The first digest is current, and the others come from earlier releases."""
    asked = Question.model_validate(vector["question"])
    held = digest.hash_value(vector["held"]) if "held" in vector else None
    assert digest.hash_question(asked, held) == vector["digests"][0]
    other = asked.model_copy(update={"subject": "Another?"})
    for known in vector["digests"]:
        assert digest.matches_question(known, asked, held)
        assert not digest.matches_question(known, other, held)
    assert not digest.matches_question(vector["digests"][0], asked, "another result")


@pytest.mark.parametrize(
    ("value", "same"),
    [
        ({"b": 1, "a": (1, 2)}, {"a": [1, 2.0], "b": 1}),
        ({"x", "y", "z"}, ["x", "y", "z"]),
        (2**64, float(2**64)),
        (datetime(2026, 3, 1, tzinfo=UTC), "2026-03-01T00:00:00Z"),
    ],
)
def test_digest_is_independent_of_the_database(value: Any, same: Any) -> None:
    """Databases differ in key order and number formats."""
    assert digest.hash_value(value) == digest.hash_value(same)
    assert digest.hash_value(value) != digest.hash_value([value])
