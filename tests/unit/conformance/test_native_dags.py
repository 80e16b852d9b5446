"""Mutation tests of the conformance cases for native Dags."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from airflow_handoff._utils.sdk_path import python_sdk_path
from airflow_handoff.conformance.case import load_cases
from airflow_handoff.conformance.expectations import list_unmet_expectations
from airflow_handoff.conformance.record import RunRecord
from airflow_handoff.conformance.startup import PARSE_REQUEST

TARGET = Path(__file__).resolve().parents[3] / "sdks" / "python" / "conformance" / "target.py"
ANSWER = f"""
import json, sys
from airflow_handoff_sdk.loading import load
from airflow_handoff_sdk.dags import answer_parse_request
load({str(TARGET)!r})
print(json.dumps(answer_parse_request({PARSE_REQUEST!r}, None)))
"""
#: For each case, a string in the correct result and its defective replacement.
WRONG = {
    "dags/keeps-empty-fields": ('"_group_id": null', '"other": null'),
    "dags/sets-task-options": ('"retries": 2', '"retries": 0'),
    "dags/sets-options": ("@daily", "@hourly"),
    "dags/orders-explicitly": ('["end.close"]', "[]"),
    "dags/can-skip-downstream": ('"_can_skip_downstream": true', '"_can_skip_downstream": false'),
    "dags/declares-params": ('"limit"', '"limits"'),
    "dags/defines": ('"team/target"', '"target"'),
    "dags/expands": ('"_is_mapped": true', '"_is_mapped": false'),
    "dags/gathers-tasks": ('"taskgroup"', '"operator"'),
    "dags/hands-on-arguments": ('"kind": "xcom"', '"kind": "literal"'),
    "dags/names-its-outlets": ('"outlets"', '"inlets"'),
    "dags/orders-by-results": ('["scale"]', "[]"),
    "dags/waits-for-assets": ("AssetTriggeredTimetable", "NullTimetable"),
}
CASES = {case.name: case for case in load_cases() if case.kind == "dags"}


@pytest.fixture(scope="module")
def reported() -> str:
    """The parsing result of the Python SDK's target."""
    command, env = [sys.executable, "-c", ANSWER], {"PYTHONPATH": str(python_sdk_path())}
    return subprocess.run(command, env=env, check=True, capture_output=True, text=True).stdout


@pytest.mark.parametrize("name", sorted({*CASES, *WRONG}))
def test_each_case_detects_its_defect(reported: str, name: str) -> None:
    """The correct result passes, and the mutated one fails."""
    right, wrong = WRONG[name]
    assert right in reported
    for text, is_right in ((reported, True), (reported.replace(right, wrong), False)):
        assert (
            list_unmet_expectations(CASES[name].expect, RunRecord(exit_code=0, requests=[json.loads(text)]))
            == []
        ) is is_right
