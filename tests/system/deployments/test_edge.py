"""Requests under EdgeExecutor, with default settings."""

from __future__ import annotations

import pytest
from dev.executors import EdgeStack
from dev.stack import NEWEST
from tests.system.remote import DAGS, SETTINGS, asking, start, vote_at_once

pytestmark = pytest.mark.needs("postgresql")


@pytest.fixture(scope="module")
def edge():
    """Airflow with one Edge worker."""
    with EdgeStack(NEWEST, DAGS, env=SETTINGS) as stack:
        yield stack


def test_an_approved_task_runs(edge):
    """The worker also sends its log to the API server."""
    run = asking(edge, "single")
    assert run.answer("ask", "Approve").status_code == 200
    assert run.wait_run() == "success", run.describe()
    assert run.xcom("pay") == "paid"
    assert "Asking ask: Pay?" in run.task_log("ask")


@pytest.mark.parametrize(
    ("dag_id", "count"), [("slow_quorum", 1), pytest.param("quorum", 10, marks=pytest.mark.full)]
)
def test_simultaneous_votes_are_counted(edge, dag_id, count):
    """Edge has one job row per attempt, which the previous process overwrites when it exits."""
    for _ in range(count):
        run = asking(edge, dag_id)
        assert vote_at_once(run) == [200] * 3, run.describe()
        assert run.wait_run() == "success", run.describe()


@pytest.mark.full
def test_a_runtime_task_returns_its_result(edge):
    """The program is a child of the worker."""
    (edge.home / "edge-worker" / "finish").touch()
    run = start(edge, "runtime")
    assert (run.wait_run(), run.xcom("work")) == ("success", "done")
