"""Links to a request in the Airflow UI."""

from __future__ import annotations

import json
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit

import pytest
from hypothesis import given
from hypothesis import strategies as st

from airflow_handoff.hitl.delivery.links import build_required_actions_url, prefill_fields

BASE = "https://host/airflow/prod/"
RUN = "manual__2026-01-01T00:00:00+00:00"


def url(base: str = BASE, **kwargs: Any) -> str:
    """Build a link to the task ``group.ask`` of the Dag ``expenses``."""
    return build_required_actions_url(base, dag_id="expenses", run_id=RUN, task_id="group.ask", **kwargs)


def page_options(link: str) -> Any:
    """Read the options as Airflow's page does: URLSearchParams, then decodeURIComponent, then JSON."""
    return json.loads(unquote(parse_qs(urlsplit(link).query)["_options"][0], errors="strict"))


def test_link_format() -> None:
    """The path is kept, ids are encoded, a mapped task has its own route, options are JSON."""
    link = url(map_index=3, options=["a b"])
    assert link == (
        "https://host/airflow/prod/dags/expenses/runs/manual__2026-01-01T00%3A00%3A00%2B00%3A00"
        "/tasks/group.ask/mapped/3/required_actions?_options=%5B%22a%20b%22%5D"
    )


def test_an_unmapped_task_has_no_mapped_route_and_no_query() -> None:
    """Without values to preselect, the URL has no query string."""
    assert url("http://localhost:8080").endswith("/tasks/group.ask/required_actions")


def test_query_and_fragment_of_the_base_are_dropped() -> None:
    """Only the scheme, host and path of the base URL are used."""
    assert url("https://host/a?x=1#y") == url("https://host/a/")


@pytest.mark.parametrize("base", ["", "host/airflow", "/airflow", "ftp://host", "javascript:alert(1)"])
def test_invalid_base_url_is_rejected(base: str) -> None:
    """It would put a broken link in a message that cannot be edited."""
    with pytest.raises(ValueError, match="absolute http"):
        url(base)


def test_ids_with_reserved_characters_stay_one_path_segment() -> None:
    """Slash, question mark and hash in an id do not change the route."""
    link = build_required_actions_url(BASE, dag_id="d", run_id="a/b?c#d e", task_id="t")
    assert "/runs/a%2Fb%3Fc%23d%20e/tasks/" in link


@given(st.lists(st.text(alphabet=st.characters(exclude_categories=["Cs"]), min_size=1), min_size=1))
def test_every_option_survives_the_page_s_two_decodings(options: list[str]) -> None:
    """Percent signs, quotes, plus signs and any script arrive as they were."""
    assert page_options(url(options=options)) == options


def test_one_option_may_be_a_plain_string() -> None:
    """The standard operator takes both forms."""
    assert page_options(url(options="100 %")) == ["100 %"]


def test_fields_round_trip_through_a_link() -> None:
    """The form shows the same values and types."""
    values: dict[str, Any] = {
        "code": "007",
        "amount": 12.5,
        "urgent": False,
        "tags": ["a", "b&c"],
        "detail": {"k": "v=1"},
        "nothing": None,
    }
    types = {"code": "string", "amount": "number", "urgent": "boolean", "tags": "array", "detail": "object"}
    fields = {
        name: {"value": None, "description": None, "schema": {"type": types.get(name, "string")}}
        for name in values
    }
    filled = prefill_fields(fields, urlsplit(url(params_input=values)).query)
    assert {name: field["value"] for name, field in filled.items()} == values


def test_prefilling_ignores_unknown_fields() -> None:
    """Other query keys, options included, never become fields, and bare values are left alone."""
    fields = {"a": {"value": 1, "description": None, "schema": {}}, "bare": 5}
    assert prefill_fields(fields, "_options=%5B%5D&zzz=1&bare=6") == fields


def test_prefilling_takes_an_enum_value_as_it_is_written() -> None:
    """A choice "1" of an untyped enum stays the text that was offered."""
    fields = {"a": {"value": None, "schema": {"enum": ["1", "2"]}}}
    assert prefill_fields(fields, "a=1")["a"]["value"] == "1"


def test_prefilling_keeps_invalid_json_as_text() -> None:
    """The user can then correct it."""
    fields = {"a": {"value": None, "schema": {"type": "integer"}}}
    assert prefill_fields(fields, "a=ten")["a"]["value"] == "ten"


@pytest.mark.parametrize("text", ["NaN", "-Infinity", "1e999"])
def test_prefilling_produces_only_valid_json(text: str) -> None:
    """Python accepts numbers that the page cannot parse."""
    fields = {"a": {"value": None, "schema": {"type": "number"}}}
    assert prefill_fields(fields, f"a={text}")["a"]["value"] == text
