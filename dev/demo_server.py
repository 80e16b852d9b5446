"""Run ``airflow api-server`` as soon as a file exists, and import its modules meanwhile."""

from __future__ import annotations

import importlib
import sys
import time
from pathlib import Path

from airflow.__main__ import main as run_airflow

from airflow_handoff._airflow.api_versions import drop_older_api_versions

_SLOW_MODULES = (
    "airflow.api_fastapi.app",
    "airflow.api_fastapi.core_api.routes.public",
    "airflow.api_fastapi.core_api.routes.ui",
    "airflow.api_fastapi.execution_api.routes",
    "airflow_handoff.server.api.rest",
)


def main() -> None:
    """The first argument is that file, which shows that the database is ready. The others are Airflow's."""
    ready_file = Path(sys.argv.pop(1))
    for name in _SLOW_MODULES:
        importlib.import_module(name)
    while not ready_file.exists():
        time.sleep(0.05)
    with drop_older_api_versions():
        run_airflow()
