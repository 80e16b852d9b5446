"""The deployment that recorded ``d1a843a-3.4.json`` and that the upgrade test starts again."""

from __future__ import annotations

import json
import shutil
import sys
from pathlib import Path

from dev.stack import ROOT, Stack
from tests.system.languages import run, tool

HERE = Path(__file__).parent
USERS = {"admin": "admin", "ada": "user", "grace": "user", "mira": "user", "olaf": "user"}
COORDINATORS = {
    "python": {
        "classpath": "airflow_handoff.coordinators.PythonCoordinator",
        "kwargs": {"module": str(HERE / "programs" / "questions.py")},
    },
    "native": {"classpath": "airflow_handoff.coordinators.ExecutableCoordinator"},
}
SETTINGS = {
    "AIRFLOW__HANDOFF__SECRET_KEY": "throwaway-key-of-the-parked-data",
    "AIRFLOW__HANDOFF__LINK_LIFETIME": str(70 * 365 * 86400),
    "AIRFLOW__SDK__COORDINATORS": json.dumps(COORDINATORS),
    "AIRFLOW__SDK__QUEUE_TO_COORDINATOR": json.dumps({name: name for name in COORDINATORS}),
}


def build_dags(folder: Path) -> None:
    """Create ``folder/dags`` with the Python Dag and the native Dag, built with the checkout's Go SDK."""
    dags = shutil.copytree(HERE / "dags", folder / "dags")
    source, program, metadata = HERE / "programs" / "release.go", folder / "release", folder / "release.yaml"
    run([tool("go"), "build", "-o", program, source], ROOT / "sdks" / "go", CGO_ENABLED="0")
    metadata.write_text(run([program, "--airflow-metadata"], folder))
    pack = [sys.executable, "-m", "airflow_handoff.cli", "bundle", "pack", program]
    run([*pack, "--metadata", metadata, "--source", source, "-o", dags / "release"], folder)


def deployment(folder: Path, database: str, **env: str) -> Stack:
    """Return an Airflow 3.4 for the Dags in ``folder/dags``."""
    return Stack("3.4", folder / "dags", database=database, env=SETTINGS | env, users=USERS)
