"""Answers on ``airflow standalone``, where SQLite takes one writer at a time."""

from __future__ import annotations

from pathlib import Path

import pytest
from dev.standalone import Standalone

COUNT = 16


@pytest.mark.full
def test_sqlite_accepts_answers_while_tasks_start(airflow_version: str) -> None:
    """Eight concurrent answers are accepted while their tasks start."""
    dags = Path(__file__).parents[1] / "dags"
    env = {"HANDOFF_TEST_MANY": str(COUNT)}
    with Standalone(airflow_version, dags, env=env, dag_files=("server_requests.py",)) as stack:
        run_id = stack.trigger("server_many")
        suspended = [stack.suspended_state] * COUNT

        def all_suspended() -> bool:
            found = stack.task_instances("server_many", run_id)
            return [task["state"] for task in found if task["map_index"] >= 0] == suspended

        stack.until(f"{COUNT} suspended", all_suspended, every=1, timeout=300)
        found = stack.answer_many("server_many", run_id, COUNT)
        expected = {"got_200": COUNT, "other": {}, "resumed": COUNT, "dead": []}
        assert {name: found[name] for name in expected} == expected
