"""Handoff's SDKs conform to their capability manifests."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from dev.bundles import pack_program
from tests.tools import require_tools

from airflow_handoff._scaffold.starter import write_starter
from airflow_handoff.bundles import NATIVE_DAG_SCHEMA
from airflow_handoff.bundles.metadata import parse_manifest
from airflow_handoff.capabilities.evidence import evidence_text, read_evidence_beside
from airflow_handoff.compat.versions import HAS_COORDINATORS
from airflow_handoff.conformance.case import Holdings
from airflow_handoff.conformance.report import format_case, format_summary
from airflow_handoff.conformance.runner import make_target
from airflow_handoff.conformance.session import run_conformance_suite, write_evidence
from airflow_handoff.conformance.trial import run_single_task
from airflow_handoff.wire.limits import SCHEMA_VERSION

ROOT = Path(__file__).resolve().parents[3]
SDKS = ROOT / "sdks"

pytestmark = pytest.mark.skipif(not HAS_COORDINATORS, reason="once is enough: with the newest Airflow")


def assert_conforms(report, manifest):
    """Assert that all claims hold and that the recorded evidence matches this run."""
    red = "\n".join(line for one in report.failures for line in format_case(one))
    assert report.exit_code == 0, red + "\n" + "\n".join(format_summary(report))
    if os.environ.get("HANDOFF_WRITE_EVIDENCE"):
        write_evidence(report, manifest)
    remedy = "Run `make evidence` and commit the result."
    recorded = read_evidence_beside(manifest)
    assert recorded is not None, remedy
    current = report.build_evidence(
        recorded.supervisor, recorded.date
    )  # Only different results need new evidence.
    assert evidence_text(current) == evidence_text(recorded), remedy


def assert_airflow_stores_dags(program, **env):
    """Each Dag that a target defines fits Airflow's schema of serialized Dags, and is read as a Dag."""
    serialized_objects = pytest.importorskip("airflow.serialization.serialized_objects")
    reported = subprocess.run(
        [*program, "--airflow-dags"], check=True, capture_output=True, env={**os.environ, **env}
    )
    dags = [each["data"] for each in json.loads(reported.stdout)["serialized_dags"]]
    for dag in dags:
        serialized_objects.DagSerialization.fill_config_defaults(dag)
        serialized_objects.DagSerialization.validate_serialized_dag(dag)
    assert [dag["dag"]["dag_id"] for dag in dags] == ["conformance_dag", "conformance_assets"]


def assert_supports_every_native_schema(program, **env):
    """Airflow's own coordinator reads only the oldest one, which Airflow 3.4.0 must know."""
    manifest = subprocess.check_output([*program, "--airflow-metadata"], env={**os.environ, **env})
    sdk = parse_manifest(manifest).sdk
    assert (sdk.supervisor_schema_version, sdk.newest_schema_version) == (NATIVE_DAG_SCHEMA, SCHEMA_VERSION)


@pytest.mark.slow
def test_the_python_sdk_conforms(tmp_path):
    """Every claim of the Python SDK holds, packed as a bundle."""
    sdk = SDKS / "python"
    bundle, source = tmp_path / "target.py", sdk / "conformance" / "target.py"
    env = {"PYTHONPATH": str(sdk / "src")}
    pack = [sys.executable, "-m", "airflow_handoff_sdk.pack", source, "-o", bundle]
    subprocess.run(pack, check=True, capture_output=True, env=env)
    command = [sys.executable, "-m", "airflow_handoff_sdk.run", str(bundle)]
    assert_airflow_stores_dags(command, **env)
    assert_supports_every_native_schema(command, **env)
    report = run_conformance_suite(command, manifest=sdk / "capabilities.yaml", bundle=bundle, env=env)
    assert_conforms(report, sdk / "capabilities.yaml")


@pytest.mark.slow
def test_the_rust_sdk_conforms(tmp_path):
    """Every claim of the Rust SDK holds, packed as a bundle."""
    sdk = SDKS / "rust"
    require_tools("cargo")
    cargo = shutil.which("cargo")
    build = [cargo, "build", "--quiet", "--example", "conformance"]
    subprocess.run(build, cwd=sdk, check=True, capture_output=True)
    built = Path(os.environ.get("CARGO_TARGET_DIR", sdk / "target")) / "debug"
    bundle, source = tmp_path / "target", sdk / "conformance" / "target.rs"
    pack_program(built / "examples" / "conformance", bundle, source)
    assert_airflow_stores_dags([bundle])
    assert_supports_every_native_schema([bundle])
    report = run_conformance_suite([str(bundle)], manifest=sdk / "capabilities.yaml", bundle=bundle)
    assert_conforms(report, sdk / "capabilities.yaml")


def build_go(folder, program):
    """Build a Go program and pack it, and return the bundle."""
    require_tools("go")
    go = shutil.which("go")
    built, bundle = folder / "built", folder / "bundle"
    environment = {**os.environ, "CGO_ENABLED": "0"}
    subprocess.run(
        [go, "build", "-o", built, "."], cwd=program, check=True, capture_output=True, env=environment
    )
    pack_program(built, bundle)
    return bundle


@pytest.mark.slow
def test_the_go_sdk_conforms(tmp_path):
    """Every claim of the Go SDK holds, packed as a bundle."""
    sdk = SDKS / "go"
    bundle = build_go(tmp_path, sdk / "conformance")
    assert_airflow_stores_dags([bundle])
    assert_supports_every_native_schema([bundle])
    report = run_conformance_suite([str(bundle)], manifest=sdk / "capabilities.yaml", bundle=bundle)
    assert_conforms(report, sdk / "capabilities.yaml")


@pytest.mark.slow
def test_the_readme_of_the_go_sdk_leads_to_a_running_task(tmp_path):
    """Its program is the one that ``handoff init`` writes, and doubles its input."""
    readme = (SDKS / "go" / "README.md").read_text(encoding="utf-8")
    folder = tmp_path / "numbers"
    write_starter("go", folder, sdk=str(SDKS / "go"))
    assert (folder / "main.go").read_text() == re.search(r"^```go\n(.*?)^```", readme, re.M | re.S)[1]
    bundle = build_go(tmp_path, folder)
    target, given = make_target([str(bundle)]), Holdings(xcoms={"values": {"return_value": [1, 2]}})
    trial = run_single_task(target, "numbers.double", holdings=given)
    assert (trial.outcome, trial.record.holdings["xcoms"]) == ("success", {"return_value": [2, 4]})
    waiting = run_single_task(target, "numbers.double", holdings=Holdings(), changes={"should_retry": True})
    assert waiting.outcome == "up_for_retry"
