"""Measure the CPU time of the API server and PostgreSQL on a large database: ``make bench-scale``.

The database has 50,000 answered requests, 500,000 task instances and 2 million log rows. Every request needs
two approvals. Of the pending ones, a third have a vote, and a third are not assigned to the measured user.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import re
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any

import httpx
import psutil

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benchmarks.aged_database import count_answers, multiply  # noqa: E402
from dev.cluster import Cluster  # noqa: E402
from dev.services import Postgres  # noqa: E402
from dev.stack import Stack  # noqa: E402

RESULT = ROOT / "benchmarks" / "results" / "scale.json"
ANSWERED, PENDING = 50_000, (5_000, 50_000)
#: Each round lasts at least this long, because the kernel reports CPU time in steps of 10 ms and a single
#: full garbage collection costs more than a page.
MIN_SECONDS = 4
ROUNDS = 5
#: The assignees and the voters of each original run.
RUNS = {
    "answered": (["alice", "bob"], ["alice", "bob"]),
    "pending_new": (["alice", "bob"], []),
    "pending_voted": (["alice", "bob"], ["bob"]),
    "pending_other": (["bob", "carol"], []),
}
#: Exporting a quarter of the audit log shows whether the cost is linear.
RECENT = f"{datetime.now(timezone.utc) - timedelta(days=182):%Y-%m-%d}T00:00:00Z"
COMMANDS = {"pending": ["pending"], "audit": ["audit"], "audit_recent": ["audit", "--since", RECENT]}
PAGES = {
    "inbox": "/handoff/inbox",
    "history": "/handoff/history",
    "search": "/handoff/history?text=4711",
    "airflow": "/api/v2/dags/~/dagRuns/~/hitlDetails?response_received=false&limit=25&order_by=created_at",
}


def seed(stack: Stack) -> None:
    """Create the original requests, then stop everything except the API servers."""
    for run_id, (users, voters) in RUNS.items():
        stack.trigger("scale", {"users": users}, run_id)
        stack.wait_settled("scale", run_id)
        for user in voters:
            stack.answer("scale", run_id, "approve", "Approve", user=user).raise_for_status()
            stack.wait_settled("scale", run_id)
    for name in ("scheduler", "dag-processor"):
        stack.stop(name)


def cpu_seconds(pids: list[int], action: Callable[[], object], seconds: float = MIN_SECONDS) -> float:
    """Return the mean CPU time that the processes and their descendants spend on *action*."""

    def used() -> float:
        total = 0.0
        for root in map(psutil.Process, pids):
            for process in (*root.children(recursive=True), root):
                with contextlib.suppress(psutil.NoSuchProcess):
                    total += sum(process.cpu_times()[:4])
        return total

    samples: list[float] = []
    deadline = time.monotonic() + seconds
    while not samples or time.monotonic() < deadline:
        before = used()
        action()
        samples.append(used() - before)
    return round(statistics.mean(samples), 3)


@dataclass(frozen=True)
class Server:
    """An API server that runs the code of one checkout."""

    stack: Stack
    component: str
    url: str
    venv: Path
    database_pid: int

    def restart(self) -> None:
        """Start a new process, and warm up the imports and caches of its pages."""
        self.stack.stop(self.component)
        self.stack.venv = self.venv
        self.stack.start(self.component)
        self.stack.until(self.component, self._is_ready)
        for name in PAGES:
            self._load(name)

    def measure(self, name: str, rows: dict[str, int]) -> float:
        """Return the CPU seconds for a page, a command or a delegation.

        :param rows: The number of rows that each command must return.
        """
        pids = [self.stack.pids[self.component], self.database_pid]
        if name in PAGES:
            return cpu_seconds(pids, lambda: self._load(name))
        if name in COMMANDS:
            return cpu_seconds(pids, lambda: self._run(name, rows[name]))
        client, url = self.stack.client("operator"), f"{self.url}/handoff/v1/delegations"
        delegation = {"to": "admin", "until": "2099-01-01T00:00:00Z"}
        used = cpu_seconds(pids, lambda: client.post(url, json=delegation).raise_for_status(), seconds=0)
        client.delete("/api/v2/variables/handoff_delegations").raise_for_status()
        return used

    def peak_memory(self) -> int:
        """Return the peak resident memory in MB."""
        status = Path(f"/proc/{self.stack.pids[self.component]}/status").read_text()
        return int(re.findall(r"VmHWM:\s+(\d+)", status)[0]) // 1024

    def _is_ready(self) -> bool:
        with contextlib.suppress(httpx.TransportError):
            return httpx.get(f"{self.url}/api/v2/version", trust_env=False).is_success
        return False

    def _load(self, page: str) -> None:
        self.stack.client("alice").get(self.url + PAGES[page]).raise_for_status()

    def _run(self, command: str, rows: int) -> None:
        token = self.stack.client().headers["Authorization"].split()[1]
        env = {**self.stack.env, "HANDOFF_URL": self.url, "HANDOFF_TOKEN": token}
        output = subprocess.check_output(
            [self.venv / "bin" / "handoff", *COMMANDS[command], "--json"], env=env
        )
        assert len(json.loads(output)) == rows, command


def compare(servers: dict[str, Server], rows: dict[str, int], skipped: set[str]) -> dict[str, Any]:
    """Measure the servers alternately, so that changes in the machine's speed affect all of them.

    :param skipped: The measurements to omit for the baseline.
    """
    results: dict[str, Any] = {side: {} for side in servers}
    for server in servers.values():
        server.restart()
    for name in (*PAGES, *COMMANDS, "delegation"):
        samples: dict[str, list[float]] = {side: [] for side in (["current"] if name in skipped else servers)}
        for _ in range(1 if name in skipped else ROUNDS):
            for side, values in samples.items():
                values.append(servers[side].measure(name, rows))
        print(name, samples, flush=True)
        for side, values in samples.items():
            results[side][name] = round(statistics.mean(values), 3)
    return {side: {**results[side], "memory": server.peak_memory()} for side, server in servers.items()}


def launch(url: str) -> Cluster:
    """Return an Airflow for the benchmark's Dag. Its second API server is for the baseline."""
    return Cluster("3.4", ROOT / "benchmarks" / "dags", database=url, dag_files=["scale.py"], verbose=print)


def main() -> None:
    """Run the benchmark and save the results."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--baseline", type=Path, help="another checkout, with .venv-3.4, to compare with")
    baseline = parser.parse_args().baseline
    model = re.findall(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())[:1]
    results: dict[str, Any] = {"machine": ", ".join([*model, f"{os.cpu_count()} cores"]), "sizes": {}}
    if baseline:
        commit = subprocess.check_output(["git", "rev-parse", "--short", "HEAD"], cwd=baseline, text=True)
        results["baseline"] = commit.strip()
    with Postgres() as server, launch(url := server.create("airflow")) as stack:
        seed(stack)
        pid = int((server.home / "data" / "postmaster.pid").read_text().split()[0])
        servers = {"current": Server(stack, "api-server", stack.url, stack.venv, pid)}
        if baseline:
            venv = baseline.resolve() / ".venv-3.4"
            servers["baseline"] = Server(stack, "second-api-server", stack.second_url, venv, pid)
        print(f"adding {ANSWERED:,} answered requests", flush=True)
        multiply(url, "answered", range(ANSWERED), days=730)
        for start, size in zip((0, *PENDING), PENDING, strict=False):
            print(f"growing to {size:,} pending requests", flush=True)
            multiply(url, "pending", range(start, size), days=14)
            audits = {"audit": count_answers(url), "audit_recent": count_answers(url, RECENT)}
            # The baseline's commands can be quadratic, so only its smallest listing is run.
            found = compare(servers, {"pending": size + 3, **audits}, set(COMMANDS if start else audits))
            results["sizes"][size] = {**found, "answers": audits}
            RESULT.write_text(json.dumps(results, indent=2) + "\n")


if __name__ == "__main__":
    main()
