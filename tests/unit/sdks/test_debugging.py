"""What an author learns from a timeout, a crash and a local run of a mapped task."""

from __future__ import annotations

import functools
import json

import pytest
from click.testing import CliRunner
from tests.unit.sdks.programs import build

from airflow_handoff.conformance.run_cli import run

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def run_task(tmp_path_factory):
    """Return a function that calls ``handoff run``, and returns its result and its output."""
    folder = tmp_path_factory.mktemp("debugging")
    build_once = functools.cache(build)

    def call_command(language, task, *options):
        command = build_once(language, "debugging", folder)
        output = (
            CliRunner().invoke(run, ["--json", f"--task=debugging.{task}", *options, "--", *command]).stdout
        )
        return json.loads(output), output

    return call_command


@pytest.mark.parametrize(
    ("language", "places"),
    [
        ("python", ["in hang", "in fetch_rates"]),
        ("go", ["main.fetchRates", "fetching rates: context canceled"]),
        ("rust", ["fetching rates: the task was cancelled"]),
    ],
)
def test_terminated_task_says_where_it_was(run_task, language, places):
    """It reports no state, because the supervisor decides that."""
    result, output = run_task(language, "hang")
    assert result["report"] is None
    assert [place for place in places if place not in output] == []


@pytest.mark.parametrize("language", ["go", "python", "rust"])
@pytest.mark.parametrize(
    ("options", "expected"),
    [
        (["--arg=region=us", "--arg=year=1999"], "us 1999"),
        (["--arg=region=us"], "us 2025"),
        (["--start=map_index=3"], "us 2026"),
    ],
)
def test_mapped_task_gets_the_given_arguments(run_task, language, options, expected):
    """An argument that is not given gets its first item."""
    result, _ = run_task(language, "load", *options)
    assert result["holdings"]["xcoms"] == {"return_value": expected}


def test_panic_in_a_goroutine_fails_the_task_unless_it_is_recovered(run_task):
    """A deferred call wakes the task before the process dies."""
    result, output = run_task("go", "crash")
    assert (result["report"], result["exit_code"]) == (None, 2)
    assert "panic: no rates" in output
    assert run_task("go", "recover")[0]["ended"] == "success"
