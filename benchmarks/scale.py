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
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any

import psutil

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benchmarks.aged_database import count_answers, multiply  # noqa: E402
from dev.services import Postgres  # noqa: E402
from dev.stack import Stack  # noqa: E402

RESULT = ROOT / "benchmarks" / "results" / "scale.json"
ANSWERED, PENDING = 50_000, (5_000, 50_000)
#: Measurements are repeated for this long, because the kernel reports CPU time in steps of 10 ms and a single
#: full garbage collection costs more than a page.
MIN_SECONDS = 10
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
    """Create the original requests, then stop everything except the API server."""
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


def measure(stack: Stack, database_pid: int, checkout: Path, commands: dict[str, int]) -> dict[str, float]:
    """Measure the code of one checkout.

    :param commands: The CLI commands to run, with the number of rows that each must return.
    """
    stack.stop("api-server")
    stack.venv = checkout / ".venv-3.4"
    stack.start("api-server")
    stack.wait_healthy()
    pids, results = [stack.pids["api-server"], database_pid], {}
    for name, path in PAGES.items():
        stack.client("alice").get(path)  # Warm up imports and caches.
        results[name] = cpu_seconds(pids, lambda p=path: stack.client("alice").get(p).raise_for_status())

    def run(command: str) -> None:
        token = stack.client().headers["Authorization"].split()[1]
        env = {**stack.env, "HANDOFF_URL": stack.url, "HANDOFF_TOKEN": token}
        output = subprocess.check_output(
            [stack.venv / "bin" / "handoff", *COMMANDS[command], "--json"], env=env
        )
        assert len(json.loads(output)) == commands[command], command

    for name in commands:
        print(f"running handoff {name}; so far: {results}", flush=True)
        results[name] = cpu_seconds(pids, lambda name=name: run(name))
    client, delegation = stack.client("operator"), {"to": "admin", "until": "2099-01-01T00:00:00Z"}
    results["delegation"] = cpu_seconds(
        pids, lambda: client.post("/handoff/v1/delegations", json=delegation).raise_for_status(), seconds=0
    )
    client.delete("/api/v2/variables/handoff_delegations").raise_for_status()
    status = Path(f"/proc/{pids[0]}/status").read_text()
    results["memory"] = int(re.findall(r"VmHWM:\s+(\d+)", status)[0]) // 1024
    print(checkout.name, results, flush=True)
    return results


def launch(url: str) -> Stack:
    """Return an Airflow for the benchmark's Dag."""
    return Stack("3.4", ROOT / "benchmarks" / "dags", database=url, dag_files=["scale.py"], verbose=print)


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
        print(f"adding {ANSWERED:,} answered requests", flush=True)
        multiply(url, "answered", range(ANSWERED), days=730)
        for start, size in zip((0, *PENDING), PENDING, strict=False):
            print(f"growing to {size:,} pending requests", flush=True)
            multiply(url, "pending", range(start, size), days=14)
            commands = {"pending": size + 3}
            audits = {"audit": count_answers(url), "audit_recent": count_answers(url, RECENT)}
            found = results["sizes"][size] = {
                "current": measure(stack, pid, ROOT, commands | audits),
                "answers": audits,
            }
            if baseline:  # Its commands can be quadratic, so only the smallest listing is run.
                found["baseline"] = measure(stack, pid, baseline.resolve(), {} if start else commands)
            RESULT.write_text(json.dumps(results, indent=2) + "\n")


if __name__ == "__main__":
    main()
