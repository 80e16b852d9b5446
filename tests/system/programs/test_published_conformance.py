"""The recorded conformance results of the published npm SDK are accurate."""

from __future__ import annotations

import json
import os
import shutil
from pathlib import Path

import pytest
from dev.node import NODE
from tests.system.coordinator_settings import CACHE, ROOT, SOURCES
from tests.system.languages import available, run

from airflow_handoff.conformance.session import run_conformance_suite, write_evidence

pytestmark = pytest.mark.full
MANIFEST = ROOT / "docs" / "language-sdks" / "airflow-sdks" / "ts.yaml"
#: Only the SDK's own operators reach these states, so the target cannot test them.
OPERATOR_STATES = ("awaiting_input", "deferred", "skipped")


def build():
    """Pack the target with the published package."""
    work = CACHE / "node_conformance"
    shutil.copytree(SOURCES / "node_conformance", work, dirs_exist_ok=True)
    path = f"{NODE.parent}{os.pathsep}{os.environ['PATH']}"
    npm = NODE.parent.parent / "lib" / "node_modules" / "npm" / "bin" / "npm-cli.js"
    run([NODE, npm, "install", "--no-audit", "--no-fund", "--cache", CACHE / "node" / "npm"], work, PATH=path)
    run([work / "node_modules" / ".bin" / "airflow-ts-pack", "main.ts", "--outdir", "out"], work, PATH=path)


def test_the_evidence_of_the_npm_sdk_is_current(tmp_path):
    """``HANDOFF_WRITE_EVIDENCE=1`` records it again."""
    available(build)
    bundle = CACHE / "node_conformance" / "out" / "bundle.min.mjs"
    report = run_conformance_suite([str(NODE), str(bundle)], manifest=MANIFEST, bundle=bundle)
    fresh = json.loads(write_evidence(report, Path(shutil.copy(MANIFEST, tmp_path))).read_text())
    for name in OPERATOR_STATES:
        del fresh["dimensions"][name]
    recorded = MANIFEST.with_name("ts.evidence.json")
    if os.environ.get("HANDOFF_WRITE_EVIDENCE"):
        recorded.write_text(json.dumps(fresh, indent=2) + "\n")
    assert fresh["dimensions"] == json.loads(recorded.read_text())["dimensions"]
