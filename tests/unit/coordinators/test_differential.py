"""
Run the same files under Airflow's coordinators and Handoff's.

A stand-in program takes the place of ``node`` and ``java`` and reports the arguments that it receives.
"""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import structlog
from airflow.sdk import DAG, BaseOperator
from tests.runtimes import native
from tests.unit.bundles.artifacts import jar, layout_bundle

from airflow_handoff.bundles.footer import MAGIC, TRAILER

processor = pytest.importorskip("airflow.dag_processing.lang_sdk_processor", reason="Requires Airflow 3.4")

SDK = {"supervisor_schema_version": "2026-10-30"}
STUB = {"sdk": SDK, "dags": {"d": {"tasks": ["t"]}}}
SDK_JAR = {"Airflow-Supervisor-Schema-Version": "2026-10-30"}
MAIN = {"Main-Class": "org.acme.Main"}
#: Each case has a coordinator, the Dag file, and the manifest of each file. No file is executable.
CASES = {
    "mode 644": ("Executable", "dag.py", {"program": STUB}),
    "unusual path": ("Executable", "dag.py", {".hidden/ü x/tasks-1.2.bin": STUB}),
    "numeric SDK version": ("Executable", "dag.py", {"program": {**STUB, "sdk": {**SDK, "version": 1.0}}}),
    "no task list": ("Executable", "dag.py", {"program": {**STUB, "dags": {"d": None}}}),
    "generated Dag": ("Executable", "a/program", {"a/program": {**STUB, "dags": {"other": {}}}}),
    "no Dags in manifest": ("Executable", "program", {"program": {"sdk": SDK}}),
    "node stub": ("Node", "dag.py", {"a/x.min.mjs": {"d": {"tasks": ["t"]}}}),
    "node Dag": ("Node", "x.min.mjs", {"x.min.mjs": {}}),
    "thin jar": ("Java", "dag.py", {"app.jar": MAIN, "lib/sdk.jar": SDK_JAR, "lib/plain.jar": None}),
    "library with main": ("Java", "dag.py", {"app.jar": MAIN | SDK_JAR, "h2.jar": {"Main-Class": "H2"}}),
    "classpath order": ("Java", "dag.py", {"lib/a.jar": MAIN | SDK_JAR, "lib-extra/b.jar": None}),
    "colon: in root": ("Java", "dag.py", {"app.jar": MAIN | SDK_JAR}),
    "java Dag": ("Java", "x.jar", {"x.jar": MAIN, "lib/sdk.jar": SDK_JAR, "a.jar": {"Main-Class": "A"}}),
}


@pytest.fixture(autouse=True)
def reset_manager() -> Iterator[None]:
    """Discard the coordinators that a test configured."""
    from airflow.sdk.execution_time.coordinator import reset_coordinator_manager

    yield
    reset_coordinator_manager()


def write(path: Path, manifest: Any, program: bytes) -> None:
    """Write a bundle in the format that its name implies."""
    if path.suffix == ".jar":
        content = jar(manifest)
    elif path.suffix == ".mjs":
        fields = {"airflow_bundle_metadata_version": "1.0", "sdk": SDK, "task_handlers": manifest}
        content = layout_bundle(fields, {}, b"1;")
    else:
        text = json.dumps(manifest).encode()
        content = program + text + TRAILER.pack(0, len(text), 1, hashlib.sha256(program).digest(), b"", MAGIC)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    path.chmod(0o644)


@pytest.mark.slow
@pytest.mark.parametrize("name", CASES)
def test_same_result_as_airflow(
    name: str, stage: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Both parse the same Dags, pass the same arguments and settings, and clear the same XComs."""
    from airflow.sdk.execution_time.coordinator import get_coordinator_manager, reset_coordinator_manager

    kind, stage.dag_file, files = CASES[name]
    stage.impatient()  # Airflow's coordinator can miss the exit until its next heartbeat.
    with DAG("d") as dag:
        BaseOperator(task_id="t")
    program, root = native.launcher(tmp_path / "program.py", [native.entry(dag)]), tmp_path / name
    bundle = {
        "classpath": "airflow.dag_processing.bundles.local.LocalDagBundle",
        "kwargs": {"path": str(root)},
    }
    monkeypatch.setenv(
        "AIRFLOW__DAG_PROCESSOR__DAG_BUNDLE_CONFIG_LIST", json.dumps([{"name": "b", **bundle}])
    )
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    kwargs = {} if kind == "Executable" else {f"{kind.lower()}_executable": str(program)}
    results = []
    for package in (f"airflow.sdk.coordinators.{kind.lower()}", "airflow_handoff.coordinators"):
        for path, manifest in files.items():
            write(root / path, manifest, program.read_bytes())
        spec = {"classpath": f"{package}.{kind}Coordinator", "kwargs": kwargs}
        monkeypatch.setenv("AIRFLOW__SDK__COORDINATORS", json.dumps({"only": spec}))
        reset_coordinator_manager()
        dags = []
        if stage.dag_file in files:
            parsed = processor.LangSDKDagFileProcessorProcess.run(
                path=root / stage.dag_file, bundle_path=root, bundle_name="b",
                dag_file_rel_path=stage.dag_file, logger=structlog.get_logger(),
            )  # fmt: skip
            assert parsed.import_errors is None, package
            dags = [dag.data for dag in parsed.serialized_dags]
        stage.api = type(stage.api)(stale_xcoms=["old"])
        result = stage.run(get_coordinator_manager().get_coordinator("only"))
        assert result.state == "success", result.text
        seen = stage.api.xcoms["return_value"]
        # Only Airflow passes on the worker's entire environment.
        seen["settings"] = {key: value for key, value in seen["settings"].items() if key not in os.environ}
        results.append((dags, seen, [call for call in stage.api.calls if call[0] == "DELETE"]))
    assert results[1] == results[0]
