"""Local tests load native Dags with the deserializer of every Airflow version."""

from __future__ import annotations

import json
import os
import subprocess
import sys

import pytest
from tests.unit.sdks.programs import reporting

from airflow_handoff._airflow.inprocess import DagFileUnreadable
from airflow_handoff._utils.sdk_path import python_sdk_path
from airflow_handoff.testing.native import load_native_dags

pytestmark = pytest.mark.compat

EXAMPLE = python_sdk_path().parent / "examples" / "sales.py"


def test_tasks_can_be_in_any_order(tmp_path):
    """Go and Rust can pass the result of a task that is added afterwards."""
    command = [sys.executable, "-m", "airflow_handoff_sdk.run", EXAMPLE, "--airflow-dags"]
    output = subprocess.check_output(command, env={**os.environ, "PYTHONPATH": str(python_sdk_path())})
    (entry,) = json.loads(output)["serialized_dags"]
    entry["data"]["dag"]["tasks"].reverse()
    tasks = load_native_dags(reporting(tmp_path / "sales", entry))["sales_python"].task_dict
    assert (tasks["scale"].is_mapped, tasks["scale"].upstream_task_ids) == (True, {"extract"})
    assert (tasks["extract"].retries, tasks["books.lock"].is_teardown) == (2, True)
    assert tasks["approve"].subject == "Pay this total?"


def test_import_error_is_reported(tmp_path):
    """The SDK accepts this schedule, but Airflow does not."""
    program = tmp_path / "sales.py"
    program.write_text(EXAMPLE.read_text().replace("@daily", "6 30 * * *"))
    with pytest.raises(DagFileUnreadable, match=r"sales\.py:\d+: Dag 'sales_python': .*6 30 \* \* \*"):
        load_native_dags(program)
