"""Matching of received values against expectations."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest

from airflow_handoff.conformance.match import describe_mismatch, find_first_unmet


@pytest.mark.parametrize(
    ("expected", "found"),
    [
        ({"a": 1}, {"a": 1, "b": 2}),
        ({"a": None}, {}),
        ([1, {"a": 1}], [1, {"a": 1, "b": 2}]),
        ({"$any": 1}, 0),
        ({"a": {"$absent": 1}}, {"a": None}),
        ({"$matches": "^on"}, "one"),
        ({"$in": ["a", "b"]}, "b"),
        ({"$seconds": 5}, "PT5S"),
        ({"$seconds": 5}, "PT5.0S"),
        ({"$seconds": 90}, 90.0),
        ({"$length": 3}, "abc"),
        ({"$has": ["a"]}, ["b", "a"]),
        ({"$lacks": ["c"]}, ["b", "a"]),
    ],
)
def test_matching_values(expected, found):
    """Each value satisfies its matcher."""
    assert describe_mismatch(expected, found) is None


@pytest.mark.parametrize(
    ("expected", "found", "says"),
    [
        ({"a": {"b": 1}}, {"a": {"b": 2}}, "a.b: expected 1, got 2"),
        ([1, 2], [1], "2 items, got 1"),
        (True, 1, "expected true, got 1"),
        (1, True, "expected 1, got true"),
        ({"a": {"$any": 1}}, {}, "got null"),
        ({"a": {"$absent": 1}}, {"a": 0}, "got 0"),
        ({"$seconds": 5}, "PT6S", "PT6S"),
        ({"$seconds": 1}, True, "true"),
        (5, 5.0, "expected 5, got 5.0"),
        ({"$lacks": ["a"]}, ["a"], "got"),
        ({"a": 1}, "text", "expected a map"),
    ],
)
def test_mismatch_reports_path(expected, found, says):
    """The message locates the difference."""
    assert says in (describe_mismatch(expected, found) or "it fits")


def test_timestamp_must_be_recent_and_have_a_time_zone():
    """A naive timestamp and one in the wrong time zone do not match."""
    now = datetime.now(UTC)
    assert describe_mismatch({"$moment": 1}, now) is None
    assert "got" in describe_mismatch({"$moment": 1}, now.replace(tzinfo=None))
    assert "got" in describe_mismatch({"$moment": 1}, now + timedelta(minutes=345))


def test_expectations_are_met_in_order_with_others_between():
    """The first unmet expectation is reported with the closest mismatch."""
    found = [{"type": "A"}, {"type": "B", "n": 1}, {"type": "A"}]
    assert find_first_unmet([{"type": "A"}, {"type": "A"}], found) is None
    assert find_first_unmet([{"type": "A"}, {"type": "A"}, {"type": "B"}], found) == (
        2,
        "nothing similar was received",
    )
    assert find_first_unmet([{"type": "B", "n": 2}], found) == (0, "n: expected 2, got 1")
    records = [{"event": "loading"}, {"event": "fields", "rows": "3"}, {"event": "done"}]
    reported = find_first_unmet([{"event": "fields", "rows": 3}], records)
    assert reported == (0, 'rows: expected 3, got "3"')
    assert find_first_unmet([{"event": "end"}], records) == (0, 'event: expected "end", got "done"')


def test_matchers_are_described_in_words():
    """A failure is readable without knowing the case syntax."""
    (reported,) = [describe_mismatch({"people": {"$any": 1}}, {"people": None})]
    assert reported == "people: expected (anything), got null"


@pytest.mark.parametrize(
    ("sent", "received", "problem"),
    [
        ({"a": [0.0, None]}, {"a": [0, None]}, None),
        ({"a": [0]}, {"a": [False]}, "value.a[0]: sent 0, got false"),
        ({"a": None}, {}, 'value: sent {"a": null}, got {}'),
        ({}, {"a": 1}, 'value: sent {}, got {"a": 1}'),
        ("\ufeffid", "id", "value, after 0 characters: sent '\\ufeffid', got 'id'"),
        ([], {}, "value: sent [], got {}"),
        ("x" * 300 + "\n", "x" * 300, 'value, after 300 characters: sent "\\n", got ""'),
    ],
)
def test_a_sent_value_must_return_unchanged(sent, received, problem):
    """The problem shows the part that differs."""
    assert describe_mismatch({"$sent": sent}, received) == problem
