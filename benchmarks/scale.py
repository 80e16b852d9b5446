"""Measure the CPU time of the API server and PostgreSQL on a large database: ``make bench-scale``.

The database has 50,000 answered requests, 500,000 task instances and 2 million log rows. Every request needs
two approvals. Of the pending ones, a third have a vote, and a third are not assigned to the measured user.
"""

from __future__ import annotations

import argparse
import contextlib
import functools
import json
import re
import statistics
import subprocess
import sys
import tempfile
import time
import zipfile
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import IO, Any

import httpx

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benchmarks.aged_database import add_runs, count_answers  # noqa: E402
from benchmarks.backlog import AIRFLOW_LIST, measure_backlog  # noqa: E402
from benchmarks.common import describe_machine, measure_cpu_seconds, save_results  # noqa: E402
from dev.history import connect  # noqa: E402
from dev.services import Postgres  # noqa: E402
from dev.stack import Stack  # noqa: E402

ANSWERED, DAYS, PENDING = 50_000, 730, (5_000, 50_000)
ROUNDS = 3
#: The assignees and the voters of each original run.
RUNS = {
    "answered": (["alice", "bob"], ["alice", "bob"]),
    "pending_new": (["alice", "bob"], []),
    "pending_voted": (["alice", "bob"], ["bob"]),
    "pending_other": (["bob", "carol"], []),
}
_AIRFLOW = "/api/v2/dags/~/dagRuns/~/hitlDetails?limit=25&response_received="
PAGES = {
    "inbox": "/handoff/inbox",
    "first_page": "/handoff/v1/inbox?limit=200",
    "history": "/handoff/history",
    "search": "/handoff/history?text=supplier",
    "search_all": "/handoff/history?text=supplier&since=",
    "airflow": AIRFLOW_LIST,
    "airflow_history": f"{_AIRFLOW}true&order_by=-responded_at",
    "airflow_search": f"{_AIRFLOW}true&order_by=-responded_at&body_search=supplier",
}


def seed_requests(stack: Stack) -> None:
    """Create the original requests, then stop everything except the API servers."""
    for run_id, (users, voters) in RUNS.items():
        stack.trigger("scale", {"users": users}, run_id)
        stack.wait_settled("scale", run_id)
        for user in voters:
            stack.answer("scale", run_id, "approve", "Approve", user=user).raise_for_status()
            stack.wait_settled("scale", run_id)
    for name in ("scheduler", "dag-processor"):
        stack.stop(name)


@dataclass(frozen=True)
class Server:
    """The API server and its database."""

    stack: Stack
    database_pid: int

    @property
    def pids(self) -> list[int]:
        """The processes whose CPU time is measured."""
        return [self.stack.pids["api-server"], self.database_pid]

    def restart(self) -> None:
        """Start a new process, and warm up the imports and caches of its pages."""
        self.stack.stop("api-server")
        self.stack.start("api-server")
        self.stack.until("api-server", self._is_ready)
        for name in PAGES:
            self._load(name)

    def measure_lists(self, rows: dict[str, int]) -> dict[str, float]:
        """Return the CPU seconds of each page, command and a delegation, and the peak memory.

        :param rows: The number of rows that each command must return.
        """
        self.restart()
        samples: dict[str, list[float]] = {name: [] for name in PAGES}
        for _ in range(ROUNDS):  # Alternate, so that changes in the machine's speed affect all pages.
            for name, values in samples.items():
                values.append(measure_cpu_seconds(self.pids, functools.partial(self._load, name)))
        results = {name: round(statistics.mean(values), 3) for name, values in samples.items()}
        for name, count in rows.items():
            with tempfile.TemporaryFile() as file:
                results[name] = measure_cpu_seconds(
                    self.pids, functools.partial(self._run, [name, "--json"], file), 0
                )
                file.seek(0)
                assert len(json.load(file)) == count, name
        client, delegation = self.stack.client("operator"), {"to": "admin", "until": "2099-01-01T00:00:00Z"}
        results["delegation"] = measure_cpu_seconds(
            self.pids, lambda: client.post("/handoff/v1/delegations", json=delegation).raise_for_status(), 0
        )
        client.delete("/api/v2/variables/handoff_delegations").raise_for_status()
        return {**results, "memory": self.read_peak_memory()}

    def measure_export(self, since: str, rows: int) -> dict[str, float]:
        """Export from the History page and from the CLI. Return seconds, and peak memory in MB."""
        self.restart()
        results: dict[str, float] = {"rows": rows, "idle_memory": self.read_peak_memory()}

        def download(file: IO[bytes]) -> None:
            with self.stack.client().stream(
                "GET", f"/handoff/history/export?since={since}", timeout=None
            ) as reply:
                file.writelines(reply.raise_for_status().iter_bytes())
            results["page_memory"] = self.read_peak_memory()

        def command(file: IO[bytes]) -> None:
            results["cli_memory"] = self._run(["audit", "--format=xlsx", f"--since={since}T00:00Z"], file)

        for name, export in (("page", download), ("cli", command)):
            with tempfile.TemporaryFile() as file:
                began = time.monotonic()
                results[f"{name}_cpu"] = measure_cpu_seconds(self.pids, functools.partial(export, file), 0)
                results[f"{name}_seconds"] = round(time.monotonic() - began, 1)
                with zipfile.ZipFile(file) as book:
                    written = book.read("xl/worksheets/sheet1.xml").count(b"<row ") - 1
                    # The page omits the one pending vote, and may add one from before the first day.
                    assert written in ((rows - 1, rows) if name == "page" else (rows,)), name
        return results

    def read_peak_memory(self) -> int:
        """Return the API server's peak resident memory in MB."""
        return read_peak_memory(self.stack.pids["api-server"])

    def _is_ready(self) -> bool:
        with contextlib.suppress(httpx.TransportError):
            return httpx.get(f"{self.stack.url}/api/v2/version", trust_env=False).is_success
        return False

    def _load(self, page: str) -> None:
        self.stack.client("alice").get(PAGES[page]).raise_for_status()

    def _run(self, arguments: list[str], output: IO[bytes]) -> int:
        """Run a command, and return its peak memory in MB."""
        token = self.stack.client().headers["Authorization"].split()[1]
        env = {**self.stack.env, "HANDOFF_URL": self.stack.url, "HANDOFF_TOKEN": token}
        command, peak = [self.stack.venv / "bin" / "handoff", *arguments], 0
        with subprocess.Popen(command, env=env, stdout=output) as process:
            while process.poll() is None:
                peak = read_peak_memory(process.pid) or peak
                time.sleep(0.05)
        assert process.returncode == 0, arguments
        return peak


def read_peak_memory(pid: int) -> int:
    """Return the peak resident memory of a process in MB, or 0 if it has exited."""
    return sum(map(int, re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text()))) // 1024


def main() -> None:
    """Run the benchmark and save the results."""
    argparse.ArgumentParser(description=__doc__).parse_args()
    results: dict[str, Any] = {
        "machine": describe_machine(),
        "exports": [],
        "sizes": {},
    }
    dags = ROOT / "benchmarks" / "dags"
    with (
        Postgres() as database,
        Stack(
            "3.4",
            dags,
            database=(url := database.create("airflow")),
            dag_files=["scale.py"],
            plugins_folder=ROOT / "benchmarks" / "scale_plugins",
            verbose=print,
        ) as stack,
    ):
        seed_requests(stack)
        server = Server(stack, int((database.home / "data" / "postmaster.pid").read_text().split()[0]))
        print(f"adding {ANSWERED:,} answered requests", flush=True)
        add_runs(url, "answered", range(ANSWERED), days=DAYS)
        for days in (DAYS // 10, DAYS + 1):
            since = f"{datetime.now(UTC) - timedelta(days=days):%Y-%m-%d}"
            results["exports"].append(server.measure_export(since, count_answers(url, f"{since}T00:00Z")))
            print(results["exports"][-1], flush=True)
        for start, size in zip((0, *PENDING), PENDING, strict=False):
            print(f"growing to {size:,} pending requests", flush=True)
            add_runs(url, "pending", range(start, size), days=14)
            rows = {"pending": size + 3, "audit": count_answers(url)}
            results["sizes"][size] = {**server.measure_lists(rows), "answers": rows["audit"]}
            print(results["sizes"][size], flush=True)
            if size == PENDING[0]:
                with connect(url) as db:
                    results["backlog"] = measure_backlog(stack, db, server.pids)
                print(results["backlog"], flush=True)
    save_results("scale", results)


if __name__ == "__main__":
    main()
