"""A DataFrame under review on a real Airflow. The oldest version has pandas 2, and the others pandas 3."""

from __future__ import annotations

import importlib.util
from pathlib import Path

import pytest
from tests.system.pages import page_of

FOLDER = Path(importlib.util.find_spec("vega_datasets").origin).parent / "_data"
FIRST = {
    "row_changes": {"seattle / 2010-01-01T00:00:00": {"temp": 38.5, "change": -1}},
    "excluded_rows": {"seattle / 2010-01-01T01:00:00": "Sensor fault"},
}
SECOND = {
    "row_changes": {**FIRST["row_changes"], "sf / 2010-01-01T01:00:00": {"temp": None}},
    "excluded_rows": {**FIRST["excluded_rows"], "sf / 2010-01-01T00:00:00": "Not calibrated"},
}


@pytest.mark.run("frames_weather", conf={"folder": str(FOLDER)})
@pytest.mark.journey
def test_two_approvers_correct_a_frame_across_a_retry(run):
    """The last task compares the frame with ``assert_frame_equal``."""

    def is_open(try_number):
        instances = [row["task_instance"] for row in run.hitl(response_received=False)]
        return [(one["state"], one["try_number"]) for one in instances] == [
            (stack.suspended_state, try_number)
        ]

    stack = run.stack
    assert "17,518" in stack.client("alice").get(page_of(run, "review")).text
    for user, values, try_number in (("alice", FIRST, 1), ("bob", SECOND, 1), ("alice", SECOND, 2)):
        stack.until("the request to open", lambda number=try_number: is_open(number), timeout=600)
        response = run.answer("review", "Approve", values, user=user)
        assert response.status_code == 200, response.text
    assert run.wait_run(timeout=600) == "success", run.describe()
    assert run.xcom("compare") == 17_516
    assert [one["by"] for one in run.xcom("review", key="excluded")] == ["alice", "bob"]
