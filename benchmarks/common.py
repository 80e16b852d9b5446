"""Measure CPU time, describe the machine and store results, for all benchmarks."""

from __future__ import annotations

import contextlib
import json
import os
import platform
import re
import statistics
import time
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any

import psutil
from scripts.version import NEXT

RESULTS = Path(__file__).resolve().parent / "results"
#: Each round lasts at least this long, because the kernel reports CPU time in steps of 10 ms and a single
#: full garbage collection costs more than a page.
MIN_SECONDS = 3


def describe_machine() -> str:
    """Return the CPU model and the number of cores."""
    info = Path("/proc/cpuinfo")
    model = re.search(r"model name\s*: (.*)", info.read_text()) if info.exists() else None
    return f"{model[1] if model else platform.machine()}, {os.cpu_count()} cores"


def list_process_trees(*pids: int) -> list[psutil.Process]:
    """Return the processes with their living descendants."""
    processes = []
    for root in map(psutil.Process, pids):
        processes += [*root.children(recursive=True), root]
    return processes


def read_cpu_seconds(processes: Iterable[psutil.Process], *, include_exited: bool) -> float:
    """Return the CPU time that the processes have used so far.

    :param include_exited: Whether to add the time of their children that have exited.
    """
    total = 0.0
    for process in processes:
        with contextlib.suppress(psutil.NoSuchProcess):
            times = process.cpu_times()
            total += times.user + times.system
            if include_exited:
                total += times.children_user + times.children_system
    return total


def measure_cpu_seconds(pids: list[int], action: Callable[[], object], seconds: float = MIN_SECONDS) -> float:
    """Return the mean CPU time that the processes and their descendants spend on *action*.

    :param seconds: How long to repeat the action. It runs at least once.
    """
    samples: list[float] = []
    deadline = time.monotonic() + seconds
    while not samples or time.monotonic() < deadline:
        before = read_cpu_seconds(list_process_trees(*pids), include_exited=True)
        action()
        after = read_cpu_seconds(list_process_trees(*pids), include_exited=True)
        samples.append(after - before)
    return round(statistics.mean(samples), 3)


def load_results(name: str, default: Any = None) -> Any:
    """Return the saved results of a benchmark, or *default* if it has none."""
    path = RESULTS / f"{name}.json"
    return json.loads(path.read_text()) if path.exists() else default


def add_version(result: Mapping[str, Any]) -> dict[str, Any]:
    """Name the version of Handoff that has measured a result, unless it is from an earlier run."""
    return {**result, "measured_with": result.get("measured_with", NEXT)}


def save_results(name: str, results: Mapping[str, Any] | list[dict[str, Any]]) -> None:
    """Replace the saved results of a benchmark. Each item of a list has its own version."""
    content = list(map(add_version, results)) if isinstance(results, list) else add_version(results)
    RESULTS.mkdir(exist_ok=True)
    (RESULTS / f"{name}.json").write_text(json.dumps(content, indent=2) + "\n")
