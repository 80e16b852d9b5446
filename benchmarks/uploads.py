"""Measure what uploads cost the API server: ``python -m benchmarks.uploads``.

It runs with a directory and with S3 as the store. With a store's URL as its argument, it prints the baseline.
"""

from __future__ import annotations

import contextlib
import hashlib
import itertools
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx
from benchmarks.common import describe_machine, list_process_trees, read_cpu_seconds, save_results
from benchmarks.files import DAGS, SETTING, open_browser
from dev.s3 import BUCKET, start_airflow, start_s3_server
from dev.stack import NEWEST, ROOT, Stack

MB = 1024 * 1024
SIZE = 25 * MB
UPLOADS = 10
ROUNDS = 3
HEADERS = {"content-type": "application/octet-stream"}
_CONTENT = os.urandom(SIZE - 16)


def create_content() -> bytes:
    """Return a file that the store does not have yet."""
    return os.urandom(16) + _CONTENT


def main() -> None:
    """Measure, print and save the results."""
    results = {"airflow": NEWEST, "machine": describe_machine()}
    with tempfile.TemporaryDirectory(prefix="handoff-uploads-") as folder:
        env = {SETTING: f"file://{folder}"}
        with Stack(NEWEST, DAGS, database="postgresql", env=env, dag_files=["uploads.py"]) as stack:
            results["directory"] = measure_store(stack, f"file://{folder}")
    with start_s3_server() as s3, start_airflow(NEWEST, s3, DAGS, ["uploads.py"]) as stack:
        results["s3"] = measure_store(stack, f"s3://{BUCKET}/baseline")
    print(results)
    save_results("uploads", results)


def measure_store(stack: Stack, baseline_url: str) -> dict[str, float]:
    """Return all figures for one store."""
    urls = open_requests(stack, 2 * ROUNDS + 1)
    for name in set(stack.component_names) - {"api-server"}:
        stack.stop(name)
    with open_browser(stack) as client:
        upload_file(client, urls[0])  # This warms up the server.
        figures = measure_huge_body(stack, client, urls.pop())
        rounds = [
            {
                "cpu_ms": measure_cpu(stack, client, urls.pop()),
                "direct_cpu_ms": run_baseline(stack, baseline_url),
                "idle_call_s": max(time_unrelated_call(client) for _ in range(20)),
                "busy_call_s": measure_slowest_call(stack, client, urls.pop()),
            }
            for _ in range(ROUNDS)
        ]
    print(rounds)
    return figures | {name: round(statistics.median(one[name] for one in rounds), 3) for name in rounds[0]}


def open_requests(stack: Stack, count: int) -> list[str]:
    """Return the upload URLs of new requests, because each takes only 20 unsent files."""
    run_ids = [stack.trigger("uploads") for _ in range(count)]
    for run_id in run_ids:
        stack.wait_tasks("uploads", run_id, {"send": stack.suspended_state}, timeout=600)
    return [f"/handoff/v1/dags/uploads/runs/{run_id}/requests/send/uploads" for run_id in run_ids]


def upload_file(client: httpx.Client, url: str, content: bytes | None = None) -> None:
    """Upload 25 MB."""
    params = {"field": "file", "name": "scan.bin"}
    client.post(url, params=params, content=content or create_content(), headers=HEADERS).raise_for_status()


def measure_cpu(stack: Stack, client: httpx.Client, url: str) -> float:
    """Return the API server's milliseconds for one upload."""
    processes = list_process_trees(stack.pids["api-server"])
    before = read_cpu_seconds(processes, include_exited=False)
    for _ in range(UPLOADS):
        upload_file(client, url)
    return 1000 * (read_cpu_seconds(processes, include_exited=False) - before) / UPLOADS


def run_baseline(stack: Stack, url: str) -> float:
    """Run :func:`store_directly` with the packages and the environment of the API server."""
    command = [str(stack.venv / "bin/python"), "-m", "benchmarks.uploads", url]
    result = subprocess.run(command, env=stack.env, cwd=ROOT, capture_output=True, text=True, check=True)
    return float(result.stdout.splitlines()[-1])


def store_directly(url: str) -> float:
    """Return the milliseconds of CPU for hashing 25 MB that are in memory, and storing them."""
    from airflow.sdk.io import get_fs

    scheme, _, root = url.partition("://")
    file_system = get_fs(scheme)
    seconds = []
    for _ in range(UPLOADS + 1):
        content = create_content()
        started_at = time.process_time()
        file_system.pipe_file(f"{root}/{hashlib.sha256(content).hexdigest()}", content)
        seconds.append(time.process_time() - started_at)
    return 1000 * statistics.mean(seconds[1:])


def time_unrelated_call(client: httpx.Client) -> float:
    """Return the seconds for Airflow's list of pools."""
    started_at = time.monotonic()
    client.get("/api/v2/pools").raise_for_status()
    return time.monotonic() - started_at


def measure_slowest_call(stack: Stack, client: httpx.Client, url: str) -> float:
    """Return the slowest unrelated call while three users upload ten files at once."""
    contents = [create_content() for _ in range(UPLOADS)]
    users = itertools.cycle([stack.client(name) for name in ("alice", "bob", "carol")])
    seconds = []
    with ThreadPoolExecutor(UPLOADS) as pool:
        uploads = [pool.submit(upload_file, next(users), url, content) for content in contents]
        while not all(upload.done() for upload in uploads):
            seconds.append(time_unrelated_call(client))
    for upload in uploads:
        upload.result()
    return max(seconds)


def measure_huge_body(stack: Stack, client: httpx.Client, url: str) -> dict[str, float]:
    """Send 2 GB with and without a declared length, and return the worse time and growth of peak memory."""
    seconds = []
    with watch_peak_memory(stack) as growth:
        for headers in (HEADERS | {"content-length": str(2048 * MB)}, HEADERS):
            started_at = time.monotonic()
            body = itertools.repeat(bytes(MB), 2048)
            response = client.post(url, params={"field": "file", "name": "a"}, content=body, headers=headers)
            seconds.append(time.monotonic() - started_at)
            if response.status_code != 413:
                raise RuntimeError(f"Expected status 413, got {response.status_code}.")
    return {"refusal_s": round(max(seconds), 3), "refusal_mb": round(sum(growth), 1)}


@contextlib.contextmanager
def watch_peak_memory(stack: Stack) -> Iterator[list[float]]:
    """Yield a list that then has the growth of each process of the API server, in MB. It requires Linux."""

    def read_peak(pid: int) -> float:
        status = Path(f"/proc/{pid}/status").read_text()
        return int(status.partition("VmHWM:")[2].split()[0]) / 1024

    pids = [process.pid for process in list_process_trees(stack.pids["api-server"])]
    for pid in pids:
        Path(f"/proc/{pid}/clear_refs").write_text("5")  # This resets the peak.
    before = {pid: read_peak(pid) for pid in pids}
    growth: list[float] = []
    yield growth
    growth += [read_peak(pid) - before[pid] for pid in pids]


if __name__ == "__main__":
    if len(sys.argv) > 1:
        print(store_directly(sys.argv[1]))
    else:
        main()
