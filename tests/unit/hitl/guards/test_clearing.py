"""The tasks that a user must add to a clear of ``total`` in ``total >> describe >> ask``."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest
from tests.unit.hitl.guards.dags import ask, graph_of, group, step

from airflow_handoff.hitl.guards.clearing import Instance, find_tasks_to_clear
from airflow_handoff.operators.hitl import HITLEntryOperator


def ran(task_id, state, started=None, ended=None, marked=None, index=-1):
    """Describe an instance by the minutes at which it started, ended and was last changed."""
    start = datetime(2026, 1, 1, tzinfo=UTC)
    times = (
        None if one is None else start + timedelta(minutes=one) for one in (started, ended, marked or ended)
    )
    return Instance(task_id, index, None, state, *times)


DESCRIBED, PENDING, WAITING = ran("describe", "success", 3, 4), ran("ask", "deferred", 5), ran("ask", None)
BOTH = {"describe", "ask"}
CLEARS = {
    "result in an open request": (ran("total", "success", 1, 2), DESCRIBED, PENDING, BOTH),
    "result in a later request": (ran("total", "success", 1, 2), DESCRIBED, WAITING, {"describe"}),
    "result that nothing has read": (ran("total", "success", 1, 2), ran("describe", None), WAITING, set()),
    "next task failed": (ran("total", "success", 1, 2), ran("describe", "failed", 3, 4), WAITING, set()),
    "next task skipped": (ran("total", "success", 1, 2), ran("describe", "skipped", 3, 3), PENDING, {"ask"}),
    "failed before the others": (ran("total", "failed", 1, 2), DESCRIBED, PENDING, set()),
    "failed, and nothing was asked": (ran("total", "failed", 1, 2), DESCRIBED, WAITING, set()),
    "failed after the others started": (ran("total", "failed", 1, 9), DESCRIBED, PENDING, set()),
    "never ran": (ran("total", "upstream_failed", 2, 2), DESCRIBED, PENDING, set()),
    "skipped": (ran("total", "skipped", 2, 2), DESCRIBED, PENDING, set()),
    "marked as failed after it was read": (ran("total", "failed", 1, 2, 9), DESCRIBED, PENDING, BOTH),
    "marked as skipped after it was read": (ran("total", "skipped", 1, 2, 9), DESCRIBED, PENDING, BOTH),
    "marked as failed before it was read": (ran("total", "failed", 0, 1, 2), DESCRIBED, PENDING, set()),
}


@pytest.mark.parametrize("name", CLEARS)
def test_clear_of_an_input(name):
    cleared, *kept, expected = CLEARS[name]
    graph = graph_of(lambda: step("total") >> step("describe") >> ask())
    assert find_tasks_to_clear(graph, [cleared], kept) == expected
    assert find_tasks_to_clear(graph, [cleared, *kept], []) == set()


@pytest.mark.parametrize("state", ["upstream_failed", "skipped"])
@pytest.mark.parametrize(("ended", "expected"), [(3, set()), (7, {"cleanup"})], ids=["never ran", "ran"])
def test_only_a_request_that_ran_can_have_read_a_result(state, ended, expected):
    """The scheduler of Airflow 3.1 updates a failed task after it has applied the trigger rules."""
    graph = graph_of(lambda: step("total") >> step("cleanup") >> ask())
    cleared = [ran("total", "failed", 1, 2, marked=4), ran("ask", state, 3, ended)]
    assert find_tasks_to_clear(graph, cleared, [ran("cleanup", "success", 5, 6)]) == expected


def test_form_approves_nothing():
    graph = graph_of(lambda: step("total") >> HITLEntryOperator(task_id="ask", subject="Amount?"))
    assert find_tasks_to_clear(graph, [ran("total", "success", 1, 2)], [PENDING]) == set()


@pytest.mark.parametrize(("index", "expected"), [(0, set()), (1, {"ask"})])
def test_item_of_a_group_needs_only_its_own_request(index, expected):
    graph = graph_of(lambda: group("g", [*"AB"], lambda: step("total") >> ask()))
    cleared = [ran("total", "success", 1, 2, index=0), ran("ask", "deferred", 5, index=index)]
    kept = [ran("total", "success", 1, 2, index=1), ran("ask", "deferred", 5, index=1 - index)]
    assert find_tasks_to_clear(graph, cleared, kept) == expected
