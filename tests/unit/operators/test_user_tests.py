"""Patterns from users' unit tests of the standard operators."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from airflow.sdk import DAG
from dev.harness import Driver

from airflow_handoff.compat.versions import HAS_AWAITING_INPUT
from airflow_handoff.operators.hitl import HITLOperator

ROOT = Path(__file__).resolve().parents[3]


class Deferred(Exception):
    """Simulates the end of the process."""


@pytest.mark.skipif(HAS_AWAITING_INPUT, reason="this Airflow suspends without deferring")
@pytest.mark.compat
def test_a_patched_defer_sees_the_trigger(driver: Driver, monkeypatch: pytest.MonkeyPatch) -> None:
    """On 3.1 and 3.2 the operator leaves through ``defer``, with the trigger and the method by name."""
    seen: dict[str, Any] = {}

    def defer(self: HITLOperator, **arguments: Any) -> None:
        seen.update(arguments)
        raise Deferred

    monkeypatch.setattr(HITLOperator, "defer", defer)
    with DAG("d"):
        task = HITLOperator(task_id="ask", subject="Which?", options=["a", "b"])
    outcome = driver.start(task)
    assert isinstance(outcome.error, Deferred)
    assert seen["method_name"] == "execute_complete"
    assert seen["trigger"].options == ["a", "b"]


@pytest.mark.slow
def test_a_dag_with_every_decorator_is_imported_without_a_database(tmp_path: Path) -> None:
    """This is how Dag import tests run in CI."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith("AIRFLOW__")}
    nowhere = f"sqlite:///{tmp_path / 'no' / 'such' / 'folder.db'}"
    done = subprocess.run(
        [sys.executable, str(ROOT / "example_dags" / "expenses_taskflow.py")],
        env={**kept, "AIRFLOW_HOME": str(tmp_path), "AIRFLOW__DATABASE__SQL_ALCHEMY_CONN": nowhere},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
