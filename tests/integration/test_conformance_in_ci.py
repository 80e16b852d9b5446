"""Run the documented CI job in a fresh repository, with Handoff installed from Git."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
import venv
from pathlib import Path

import pytest
import yaml
from tests.unit.conformance.manual_page import PAGE
from tests.unit.conformance.miniatures import write_reference

from airflow_handoff.capabilities.evidence import Evidence, Proof, write_evidence_beside

ROOT = Path(__file__).resolve().parents[2]
#: The evidence before the conformance suite has run.
EARLIER = "an earlier run"


def fresh(folder: Path) -> None:
    """Create an SDK repository with a build script, a minimal manifest and evidence."""
    names = {
        "states": [
            "success", "failed", "up_for_retry", "skipped", "deferred", "up_for_reschedule", "awaiting_input",
            "removed",
        ],
        "capabilities": [
            "mixed-lang-stub-target", "task-logging", "xcom-read-write", "connection-read",
            "variable-read-write", "retry-policy", "task-state-store", "asset-state-store",
            "asset-event-emit", "asset-event-read",
        ],
    }  # fmt: skip
    manifest = {"sdk": "fresh", "min_airflow_version": "3.3", "supervisor_schema_version": "2026-06-16"}
    for section, found in names.items():
        manifest[section] = {
            name: {"supported": True, "since": "3.3", "sdk_version": "1.0.0"} for name in found
        }
    manifest["capabilities"]["taskflow-binding"] = {"supported": False}
    manifest["capabilities"]["self-contained-bundle"] = {"supported": False}
    (folder / "capabilities.yaml").write_text(yaml.safe_dump(manifest, sort_keys=False))
    (folder / "handoff.toml").write_text(
        'sdks = [{manifest = "capabilities.yaml", unmet = ["taskflow-binding", "self-contained-bundle"]}]\n'
    )
    build = folder / "build-target"
    launch = f'#!/bin/sh\\nexec {sys.executable} target.py "$@"\\n'
    build.write_text(f"#!/bin/sh\nprintf '{launch}' > target && chmod +x target\n")
    build.chmod(0o755)
    subprocess.run([build], cwd=folder, check=True)
    dimensions = {name: Proof((f"some/{name}",)) for each in names.values() for name in each}
    evidence = Evidence("fresh", "1.0.0", "2026-06-16", EARLIER, dimensions)
    write_evidence_beside(folder / "capabilities.yaml", evidence)
    git = shutil.which("git")
    if git is not None:
        subprocess.run([git, "init", "--quiet"], cwd=folder, check=True)


@pytest.mark.full
def test_documented_ci_job(tmp_path: Path) -> None:
    """Every step passes without Airflow, including writing and checking the evidence."""
    repository, python = (tmp_path / name for name in ("repository", "python"))
    repository.mkdir()
    write_reference(repository)
    fresh(repository)
    venv.create(python, with_pip=True)
    (job,) = yaml.safe_load(re.search(r"```yaml\n(name: conformance\n.*?)```", PAGE, re.S)[1])[
        "jobs"
    ].values()  # type: ignore[index]
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "VIRTUAL"))}
    # Redirect the documented URL to this checkout, so that its last commit is installed.
    environment = {
        **kept,
        "PATH": f"{python / 'bin'}{os.pathsep}{os.environ['PATH']}",
        "GIT_CONFIG_COUNT": "1",
        "GIT_CONFIG_KEY_0": f"url.{ROOT.as_uri()}.insteadOf",
        "GIT_CONFIG_VALUE_0": "https://git.example.org/airflow-provider-handoff",
        "PIP_DISABLE_PIP_VERSION_CHECK": "1",
    }
    for step in [step["run"] for step in job["steps"] if "run" in step]:
        step = step.replace("conformance run", "conformance run --write-evidence")
        done = subprocess.run(
            step, shell=True, cwd=repository, env=environment, capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, f"{step}\n{done.stdout}{done.stderr}"
    assert (repository / "conformance.xml").read_text().count("<testcase") > 150
    evidence = json.loads((repository / "capabilities.evidence.json").read_text())
    assert "states/skipped" in evidence["dimensions"]["skipped"]["passed"]
    assert evidence["supervisor"] != EARLIER
    installed = list((python / "lib").glob("python3*/site-packages/airflow"))
    assert not installed
