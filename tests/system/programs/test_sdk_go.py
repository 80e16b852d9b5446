"""A Go task on a real Airflow."""

from __future__ import annotations

import pytest
from tests.system.go_programs import build
from tests.system.languages import available

pytestmark = pytest.mark.since("3.3")


def test_a_task_in_go(stack):
    """The run succeeds, its XCom is doubled, and the program's own record is in the task log."""
    available(build)
    stack.wait_dag("sdks_go")
    run_id = stack.trigger("sdks_go")
    state = stack.wait_run("sdks_go", run_id, timeout=300)
    assert state == "success", stack.describe("sdks_go", run_id)
    assert stack.xcom("sdks_go", run_id, "double") == [2, 4, 6]
    assert "doubling in go" in stack.task_log("sdks_go", run_id, "double")
