"""Launch ``airflow standalone`` with its default SQLite configuration."""

from __future__ import annotations

import contextlib
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import psutil

from dev.rest import StackError
from dev.stack import Stack


class Standalone(Stack):
    """A running ``airflow standalone``. Unlike ``Stack``, it sends answers concurrently on SQLite."""

    def __init__(self, version: str, dags_folder: Path, **more: Any) -> None:
        super().__init__(version, dags_folder, **more)
        self._one_answer_at_a_time = False

    @property
    def component_names(self) -> tuple[str, ...]:
        """One command starts them all."""
        return ("standalone",)

    def _build_command(self, name: str) -> list[str]:
        return [str(self.venv / "bin" / "airflow"), name]

    def _build_environment(self) -> dict[str, str]:
        return {
            **super()._build_environment(),
            "AIRFLOW__API__HOST": "127.0.0.1",
            "AIRFLOW__API__PORT": str(self.port),
            # Airflow's log servers listen on every interface, unless their port is in use.
            "AIRFLOW__LOGGING__WORKER_LOG_SERVER_PORT": str(self._reserve_port()),
            "AIRFLOW__LOGGING__TRIGGER_LOG_SERVER_PORT": str(self._reserve_port()),
        }

    def _create_database(self) -> str:
        # Keep the default lock timeout of five seconds.
        return f"sqlite:///{self.home / 'airflow.db'}"

    def answer_many(self, dag_id: str, run_id: str, count: int, at_once: int = 8) -> dict[str, Any]:
        """Answer all instances of the task ``choose``, and wait for them to finish.

        :returns: The HTTP status counts, the number of resumed tasks, and the components that died.
        """
        began = time.monotonic()
        with ThreadPoolExecutor(at_once) as pool:
            replies = pool.map(
                lambda n: self.answer(dag_id, run_id, "choose", "a", map_index=n).status_code, range(count)
            )
            statuses = Counter(replies)
        took = round(time.monotonic() - began, 1)

        def is_idle() -> bool:
            states = {task["state"] for task in self.task_instances(dag_id, run_id)}
            # On Airflow 3.1 and 3.2 with SQLite, the trigger resumes answered tasks one at a time.
            return not states & {"scheduled", "queued", "running", self.suspended_state}

        with contextlib.suppress(StackError):  # A scheduler that has died leaves them as they are.
            self.until("the run to stand still", is_idle, timeout=180, every=1)
        ended = [task["state"] for task in self.task_instances(dag_id, run_id)].count("success")
        other = {str(status): n for status, n in statuses.items() if status != 200}
        return {
            "got_200": statuses[200],
            "other": other,
            "answers_s": took,
            "resumed": ended,
            "dead": sorted(self.find_unhealthy_components()),
        }

    def find_unhealthy_components(self) -> dict[str, Any]:
        """Return the components that are unhealthy or have died."""
        health = self.get("monitor/health")
        parts = {
            name: part.get("status")
            for name, part in health.items()
            if part.get("status") not in ("healthy", None)
        }
        children = psutil.Process(self.pids["standalone"]).children()
        if len(children) < 4:
            parts["processes"] = [child.cmdline() for child in children]
        return parts
