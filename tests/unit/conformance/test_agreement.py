"""The conformance suite is as strict as Airflow's supervisor, for twenty programs with typical defects."""

from __future__ import annotations

import json
import sys
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from tests.unit.conformance.miniatures import Miniature, write_reference
from tests.unit.coordinators.conftest import Stage

from airflow_handoff.bundles.metadata import BundleMetadata, DagEntry, Sdk
from airflow_handoff.bundles.readers import pack_executable
from airflow_handoff.compat.versions import HAS_REGIONS
from airflow_handoff.conformance.case import load_cases
from airflow_handoff.conformance.runner import TIME_ZONE, make_target, run_case

pytestmark = [
    pytest.mark.full,
    pytest.mark.skipif(not HAS_REGIONS, reason="the kit is as strict as the newest Airflow"),
]

CASES = {case.name: case for case in load_cases()}
_LEVEL = '"level": level,'
_LINE = "json.dumps(line, ensure_ascii=False).encode()"
_PACK = "packb(content)"
_BINARY = '[content[0], {**content[1], "type": content[1]["type"].encode()}]'
_NOW = '"end_date": now()'
_LAST = "request(ended.type, **ended.body, **dated)"
_ENDED = '{"type": ended.type, **ended.body, **dated}'
_LOCAL = "datetime.now().isoformat()"

#: The description, whether Airflow's result is unchanged, the case, and the replacement.
ORDINARY = (
    ("levels in capitals", False, "logging/fields", _LEVEL, '"level": level.upper(),'),
    ("levels as numbers", False, "logging/fields", _LEVEL, '"level": 30,'),
    ("the level warn", True, "logging/levels", _LEVEL, '"level": level.replace("warning", "warn"),'),
    ("no level", False, "logging/fields", _LEVEL, ""),
    ("log times in seconds", False, "logging/says-when", '"timestamp": now()', '"timestamp": time.time()'),
    ("log times without a zone", False, "logging/says-when", '"timestamp": now()', f'"timestamp": {_LOCAL}'),
    ("the text is called msg", False, "logging/fields", '{"event": event', '{"msg": event'),
    ("a record on several lines", False, "logging/fields", _LINE, "json.dumps(line, indent=1).encode()"),
    ("a record in Latin-1", False, "logging/fields", _LINE, _LINE.replace("()", '("latin-1")')),
    ("the result 5 as 5.0", False, "messages/result-before-success", "lambda: 5,", "lambda: 5.0,"),
    ("the result 5 as text", False, "messages/result-before-success", "lambda: 5,", 'lambda: "5",'),
    ("a length as text", True, "xcom/list-says-its-length", '_length": length', '_length": str(length)'),
    ("the end without a zone", False, "messages/success-says-when", _NOW, f'"end_date": {_LOCAL}'),
    ("a local end that says Z", False, "messages/success-says-when", _NOW, f'"end_date": {_LOCAL} + "Z"'),
    ("the end in milliseconds", True, "messages/success-says-when", _NOW, '"end_date": time.time() * 1000'),
    ("lengths little-endian", False, "handshake/succeeds", 'to_bytes(4, "big")', 'to_bytes(4, "little")'),
    ("texts as binary", False, "handshake/succeeds", _PACK, f"packb({_BINARY})"),
    ("ids as floats", False, "handshake/succeeds", "write([number,", "write([float(number),"),
    ("empty lists as maps", False, "handshake/succeeds", "task_outlets=outlets", "task_outlets={}"),
    ("the last reply is not read", True, "handshake/succeeds", _LAST, f"write([9, {_ENDED}])"),
)


def as_shown(found: dict[str, Any]) -> dict[str, Any]:
    """Remove run-specific data from a record, and reduce timestamps to whether they are current."""
    kept = {key: value for key, value in found.items() if key not in ("loc", "ti_id")}
    for key in {"timestamp", "end_date"} & kept.keys():
        moment = datetime.fromisoformat(kept[key].replace("Z", "+00:00"))
        moment = moment if moment.tzinfo else moment.replace(tzinfo=UTC)  # as Airflow's pages do
        kept[key] = abs((datetime.now(UTC) - moment).total_seconds()) < 600
    return kept


def in_airflow(stage: Stage, program: Path, task: str) -> Any:
    """Run a task with Airflow's coordinator, and return the API calls, XComs and task log."""
    from airflow.sdk.coordinators.executable import ExecutableCoordinator

    starter = program.with_name("start")
    starter.write_text(f'#!/bin/sh\nexec "{sys.executable}" "{program}" "$@"\n')
    sdk = Sdk(language="python", version="1", supervisor_schema_version="2026-06-16")
    metadata = BundleMetadata(sdk=sdk, dags={"conformance": DagEntry(tasks=(task,))})
    pack_executable(starter, program.parent / "bundles" / "target", metadata)
    try:
        result = stage.run(ExecutableCoordinator(), dag_id="conformance", task_id=task)
    except Exception as error:
        return f"the supervisor died of {type(error).__name__}"
    reports = [as_shown(body) for _, path, body in stage.api.calls if path.endswith("/state")]
    # 5.0 == 5, but not as JSON.
    return json.dumps([reports, stage.api.xcoms, [as_shown(line) for line in result.log]], sort_keys=True)


def test_suite_agrees_with_airflow(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A case fails if and only if the defect changes Airflow's result."""
    bundle = {
        "name": "b", "classpath": "airflow.dag_processing.bundles.local.LocalDagBundle",
        "kwargs": {"path": str(tmp_path / "bundles")},
    }  # fmt: skip
    monkeypatch.setenv("AIRFLOW__DAG_PROCESSOR__DAG_BUNDLE_CONFIG_LIST", json.dumps([bundle]))
    monkeypatch.setenv("TZ", TIME_ZONE)

    def airflow_has(program: Path, task: str) -> Any:
        # Airflow never replies to an invalid request, so the program must time out.
        patient = program.read_text()
        program.write_text(patient.replace("import sys\n", "import sys, signal; signal.alarm(10)\n", 1))
        stage = Stage(tmp_path, monkeypatch)
        stage.impatient()
        return in_airflow(stage, program, task)

    right: dict[str, Any] = {}
    found = []
    for what, _, name, old, new in ORDINARY:
        case = CASES[name]
        if case.task not in right:
            right[case.task] = airflow_has(write_reference(tmp_path), case.task)
        program = Miniature(what, name, old, new).write(tmp_path)
        passed = run_case(case, make_target([sys.executable, str(program)])).outcome == "passed"
        found.append((what, airflow_has(program, case.task) == right[case.task], passed))
    assert found == [(what, harmless, harmless) for what, harmless, *_ in ORDINARY]
