"""The Airflow of ``make demo``, which starts faster than that of the system tests."""

from __future__ import annotations

import sys
from pathlib import Path

from dev.stack import ROOT, Stack


class DemoStack(Stack):
    """It collects garbage less often, and its API server starts while the database is created."""

    gc_threshold = 50_000

    @property
    def _ready_file(self) -> Path:
        return self.home / "migrated"

    def _build_environment(self) -> dict[str, str]:
        # A fork server would import Airflow once more.
        forking = {"AIRFLOW__CORE__MP_START_METHOD": "fork", "AIRFLOW__CORE__PARALLELISM": "2"}
        return super()._build_environment() | (forking if sys.platform == "linux" else {})

    def _build_command(self, name: str) -> list[str]:
        command = super()._build_command(name)
        if name != "api-server":
            return command
        arguments = command[len(self.airflow_command) :]
        server = str(ROOT / "dev" / "demo_server.py")
        program = (
            f"import gc, runpy; gc.set_threshold({self.gc_threshold}); runpy.run_path({server!r})['main']()"
        )
        return [command[0], "-c", program, str(self._ready_file), *arguments]

    def _migrate(self) -> None:
        self.start("api-server")
        super()._migrate()
        self._ready_file.touch()
