"""A ``DirectCoordinator`` has the same lifecycle as a program."""

from __future__ import annotations

import time
from datetime import UTC, datetime

import pytest

from airflow_handoff.compat.versions import HAS_COORDINATORS
from airflow_handoff.coordinators.base import DirectCoordinator
from airflow_handoff.wire.requests import SucceedTask, TaskState

pytestmark = pytest.mark.skipif(not HAS_COORDINATORS, reason="coordinators exist from Airflow 3.3 on")
NOW = datetime(2026, 11, 30, tzinfo=UTC)
SUCCESS = SucceedTask(end_date=NOW)
RESULT_KEY = {"key": "return_value", "dag_id": "d", "run_id": "r", "task_id": "t"}


class FunctionCoordinator(DirectCoordinator):
    """Calls a function."""

    def __init__(self, function, **attributes):
        self.run_task = function
        vars(self).update(attributes)


def wait_for_timeout(task):
    """Send heartbeats until the task must stop."""
    give_up_at = time.monotonic() + 30
    while task.heartbeat():
        assert time.monotonic() < give_up_at
        time.sleep(0.01)


def push_result(task):
    """Succeed with a list."""
    task.ask("SetXCom", value=[1, 2], **RESULT_KEY)
    return SUCCESS


@pytest.mark.parametrize(("should_retry", "state"), [(False, "failed"), (True, "up_for_retry")])
@pytest.mark.parametrize("reports_itself", [False, True])
def test_success_after_the_timeout_does_not_count(stage, should_retry, state, reports_itself):
    """The method can still send requests to clean up."""

    def run_task(task):
        wait_for_timeout(task)
        push_result(task)
        if reports_itself:
            task.ask("SucceedTask", end_date=NOW, task_outlets=[], outlet_events=[])
        return SUCCESS

    stage.api.limit = [0.05]
    stage.api.should_retry = should_retry
    result = stage.run(FunctionCoordinator(run_task))
    assert (result.api.states, result.api.xcoms) == ([state], {"return_value": [1, 2]})
    assert "execution_timeout of 0.05 s" in result.lines("error")[-1]


def test_earlier_xcoms_are_cleared_first(stage):
    """The new result has its length."""
    stage.api.stale_xcoms = ["return_value"]
    result = stage.run(FunctionCoordinator(push_result))
    methods = [method for method, path, _ in result.api.calls if path.endswith("/return_value")]
    assert (result.state, methods, result.api.lengths) == ("success", ["DELETE", "POST"], [2])


@pytest.mark.parametrize(
    ("option", "strict", "state", "level"),
    [
        ("on_failure_callback", False, "success", "warning"),
        ("on_failure_callback", True, "failed", "error"),
        ("mapped arguments", False, "failed", "error"),
    ],
)
def test_ignored_options(stage, option, strict, state, level):
    """The method of a task that fails is not called."""
    stage.map_index = 0
    stage.api.limit = [None, option]
    result = stage.run(FunctionCoordinator(push_result, strict_options=strict))
    assert (result.state, bool(result.api.xcoms)) == (state, state == "success")
    assert "@task.runtime" in result.lines(level)[-1]


def test_removed_task_fails(stage):
    """Airflow would run its downstream tasks."""
    result = stage.run(FunctionCoordinator(lambda task: TaskState(state="removed", end_date=NOW)))
    assert result.api.states == ["failed"]
