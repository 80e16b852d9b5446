"""Parsing and validation of operator arguments."""

from __future__ import annotations

from datetime import timedelta
from typing import Any

import pytest
from airflow.sdk import DAG, Param
from hypothesis import given
from hypothesis import strategies as st

from airflow_handoff._request.approvers.assignees import parse_users
from airflow_handoff._request.opening import build_question
from airflow_handoff._request.parsing.arguments import (
    is_literal,
    parse_duration,
    to_string_list,
    validate_approval_key,
)
from airflow_handoff._request.parsing.literals import check_literals
from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.question import Respondent


@pytest.mark.parametrize(
    ("value", "literal"),
    [
        ("a", True),
        ("{{ a }}", False),
        ("{% if a %}b{% endif %}", False),
        (["a", "{{ b }}"], False),
        ({"id": "{{ a }}"}, False),
        ([{"id": "1", "name": "ada"}], True),
        (timedelta(1), True),
        (None, True),
        (5, True),
        (object(), False),
    ],
)
def test_only_literals_are_checked_at_parse_time(value: Any, literal: bool) -> None:
    """Templates and other deferred values are checked at run time."""
    assert is_literal(value) is literal


def test_a_dag_param_is_resolved_later() -> None:
    """Airflow references are not literals at any depth."""
    with DAG("d", params={"x": Param(1)}) as dag:
        assert not is_literal([dag.param("x")])


def test_missing_and_templated_arguments_are_not_checked() -> None:
    """A mapped operator passes only some arguments."""
    check_literals("hitl", {}, {}, None)
    check_literals("hitl", {"options": "{{ a }}", "defaults": ["b"], "response_timeout": "{{ c }}"}, {}, None)
    with pytest.raises(InvalidQuestion, match="empty"):
        check_literals("hitl", {"options": None}, {}, None)


@pytest.mark.parametrize(
    ("value", "read"),
    [
        ("a", ["a"]),
        (["a", "b"], ["a", "b"]),
        ([["a", "b"], "c"], ["a", "b", "c"]),
        (5, ["5"]),
        ([True], ["True"]),
    ],
)
def test_rendered_values_are_converted_to_strings(value: Any, read: list[str]) -> None:
    """A native template turns text into numbers, and an element into a list."""
    assert to_string_list(value) == read


@pytest.mark.parametrize(
    ("value", "read"),
    [
        (None, ()),
        ("ada", (Respondent(id="ada", name="ada"),)),
        ({"id": 7, "name": "ada"}, (Respondent(id="7", name="ada"),)),
        (
            [{"id": "7", "name": "ada"}, "ben"],
            (Respondent(id="7", name="ada"), Respondent(id="ben", name="ben")),
        ),
    ],
)
def test_assignees_accept_one_or_several_users(value: Any, read: tuple[Respondent, ...]) -> None:
    """Assignees can be given as mappings or as IDs."""
    assert parse_users(value) == read


@pytest.mark.parametrize(
    "value",
    [
        [{"x": 1}],
        [None],
        [["ada"]],
        object(),
        "",
        [""],
        {"id": "", "name": ""},
        "[{'id': '7', 'name': 'ada'}]",
    ],
)
def test_invalid_assignees_are_rejected(value: Any) -> None:
    """The message says what is expected."""
    with pytest.raises(InvalidQuestion, match="assigned_users"):
        parse_users(value)


@pytest.mark.parametrize("value", ["", "soon", timedelta(0), -1, [], "0", "²"])
def test_invalid_timeouts_are_rejected(value: Any) -> None:
    """A timeout must be positive."""
    with pytest.raises(InvalidQuestion, match="response_timeout"):
        parse_duration(value)


@given(st.timedeltas(min_value=timedelta(seconds=1), max_value=timedelta(days=3000)))
def test_a_timeout_keeps_its_value(value: timedelta) -> None:
    """As timedelta, as seconds and as the ISO text that an XCom may hold."""
    from pydantic import TypeAdapter

    assert parse_duration(value) == value
    assert parse_duration(TypeAdapter(timedelta).dump_json(value).decode().strip('"')) == value
    assert abs(parse_duration(value.total_seconds()) - value) <= timedelta(milliseconds=1)  # type: ignore[operator]


@pytest.mark.parametrize("value", ["", "a/b", "a\n", "x" * 251, None, 5])
def test_approval_keys_must_be_url_safe(value: Any) -> None:
    """The approve route has the key in its path."""
    with pytest.raises(InvalidQuestion, match="approval_key"):
        validate_approval_key(value)


def test_invalid_rendered_question_reports_all_errors() -> None:
    """A string in place of a list gets a hint."""
    asked: dict[str, Any] = {
        "subject": "s",
        "body": None,
        "multiple": False,
        "form": {},
        "assigned_users": None,
        "defaults": None,
    }
    with pytest.raises(InvalidQuestion, match=r"empty.*subset"):
        build_question(**{**asked, "options": [], "defaults": ["a"]})
    with pytest.raises(InvalidQuestion, match="render_template_as_native_obj"):
        build_question(**{**asked, "options": "['a', 'b']"})
    with pytest.raises(InvalidQuestion, match="subject"):
        build_question(**{**asked, "options": ["a"], "subject": None})
    assert build_question(**{**asked, "options": ("1", "b"), "subject": 5}).subject == "5"


@pytest.mark.parametrize(
    ("part", "value"),
    [
        ("subject", "a\0b"),
        ("body", "half a pair \ud800"),
        ("options", ["a\0"]),
        ("assigned_users", {"id": "7", "name": "a\0"}),
    ],
)
def test_unstorable_text_fails_before_the_request_opens(part: str, value: Any) -> None:
    """The API server's error would not identify the argument."""
    asked: dict[str, Any] = {
        "subject": "s",
        "body": None,
        "options": ["a"],
        "defaults": None,
        "multiple": False,
        "form": {},
        "assigned_users": None,
    }
    with pytest.raises(InvalidQuestion, match=f'"{part}" contains'):
        build_question(**{**asked, part: value})


@pytest.mark.parametrize("value", [timedelta.max, 999_999_999 * 86_400, True, "P99999999D"])
def test_overflowing_timeout_is_rejected(value: Any) -> None:
    """It would otherwise fail at run time, when the deadline is computed."""
    with pytest.raises(InvalidQuestion, match="response_timeout"):
        parse_duration(value)
