"""Measure attachments in S3: ``python -m benchmarks.files``.

It compares the database's growth with and without ``[handoff] files_path``, and shows what a frozen or slow
store does to the API server.
"""

from __future__ import annotations

import contextlib
import statistics
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx
import sqlalchemy
from benchmarks.common import describe_machine, save_results
from dev.s3 import S3Server, start_airflow, start_s3_server
from dev.stack import NEWEST, Stack

DAGS = Path(__file__).parent / "files_dags"
SETTING = "AIRFLOW__HANDOFF__FILES_PATH"
SCAN_SIZES = (170_000, 1_300_000)
REQUESTS = 5
PAGES = 50
DOWNLOADS = 30
ROUNDS = 3
#: The stored size of each row, without indexes.
FILE_BYTES = """
    SELECT (SELECT coalesce(sum(pg_column_size(x.*)), 0) FROM xcom_v2 x WHERE key LIKE 'handoff_file_%')
         + (SELECT coalesce(sum(pg_column_size(log.*)), 0) FROM log WHERE event = 'handoff_file')
"""


def main() -> None:
    """Measure, print and save the results."""
    with start_s3_server() as s3, start_airflow(NEWEST, s3, DAGS) as stack:
        growth = {size: {"store": measure_growth(stack, f"store_{size}", size)} for size in SCAN_SIZES}
        start_run(stack, "plain", 0)
        scans_run = f"store_{SCAN_SIZES[-1]}"
        results = {
            "airflow": NEWEST,
            "machine": describe_machine(),
            "frozen": measure_frozen_store(stack, s3, scans_run),
            "slow": measure_slow_store(stack, s3, scans_run),
        }
        stack.stop("scheduler")
        stack.env[SETTING] = ""
        stack.start("scheduler")
        for size in SCAN_SIZES:
            growth[size]["database"] = measure_growth(stack, f"database_{size}", size)
    results["bytes_per_scan"] = growth
    print(results)
    save_results("files", results)


def start_run(stack: Stack, run_id: str, size: int) -> None:
    """Open requests with a scan of this size each."""
    stack.trigger("scans", {"sizes": [size] * REQUESTS}, run_id)
    waiting = {("review", index): stack.suspended_state for index in range(REQUESTS)}
    stack.wait_tasks("scans", run_id, waiting, timeout=900)


def measure_growth(stack: Stack, run_id: str, size: int) -> int:
    """Return the bytes that the XComs and the audit log entries of one scan take."""
    before = read_file_bytes(stack)
    start_run(stack, run_id, size)
    return (read_file_bytes(stack) - before) // REQUESTS


def read_file_bytes(stack: Stack) -> int:
    """Return the size of all files in the database."""
    engine = sqlalchemy.create_engine(
        stack.env["AIRFLOW__DATABASE__SQL_ALCHEMY_CONN"], poolclass=sqlalchemy.NullPool
    )
    with engine.connect() as connection:
        return int(connection.scalar(sqlalchemy.text(FILE_BYTES)))


@contextlib.contextmanager
def open_browser(stack: Stack) -> Iterator[httpx.Client]:
    """Return a client that sends any number of requests at once."""
    headers = {"authorization": stack.client("alice").headers["authorization"]}
    limits = httpx.Limits(max_connections=None, max_keepalive_connections=0)
    with httpx.Client(
        base_url=stack.url, headers=headers, limits=limits, timeout=300, trust_env=False
    ) as client:
        yield client


def measure_frozen_store(stack: Stack, s3: S3Server, scans_run: str) -> dict[str, float]:
    """Return the slowest unrelated call while pages load, as the median of the rounds."""
    measure_slowest_call(stack, scans_run)  # This warms up the server.
    seconds: dict[str, list[float]] = {"plain": [], "scans": []}
    for _ in range(ROUNDS):
        with s3.freeze():
            seconds["plain"].append(measure_slowest_call(stack, "plain"))
            seconds["scans"].append(measure_slowest_call(stack, scans_run))
        url = list_file_urls(stack, scans_run)[0]
        stack.until("the store", lambda url=url: stack.client().get(url).is_success)
    print(seconds)
    return {name: round(statistics.median(values), 2) for name, values in seconds.items()}


def measure_slowest_call(stack: Stack, run_id: str) -> float:
    """Load the pages at once, and call Airflow's list of pools until all have opened."""
    path = f"/handoff/answer?dag_id=scans&run_id={run_id}&task_id=review&map_index="
    seconds = []
    with open_browser(stack) as browser, ThreadPoolExecutor(PAGES) as pool:
        pages = [pool.submit(browser.get, f"{path}{number % REQUESTS}") for number in range(PAGES)]
        while not all(page.done() for page in pages):
            started_at = time.monotonic()
            browser.get("/api/v2/pools").raise_for_status()
            seconds.append(time.monotonic() - started_at)
            time.sleep(0.1)
        for page in pages:
            page.result().raise_for_status()
    return max(seconds)


def list_file_urls(stack: Stack, run_id: str) -> Sequence[str]:
    """Return the download of each scan."""
    path = f"/handoff/v1/dags/scans/runs/{run_id}/requests/review/files"
    urls = []
    for index in range(REQUESTS):
        (file,) = stack.client().get(path, params={"map_index": index}).json()["files"]
        urls.append(f"{path}/{file['sha256']}?map_index={index}")
    return urls


def measure_slow_store(stack: Stack, s3: S3Server, scans_run: str) -> dict[str, float]:
    """Download the scans at once from a store that takes half a second for each read."""
    urls = list_file_urls(stack, scans_run)
    s3.set_delay(0.5)
    with open_browser(stack) as browser, ThreadPoolExecutor(DOWNLOADS) as pool:
        started_at = time.monotonic()
        responses = list(pool.map(browser.get, (urls[number % REQUESTS] for number in range(DOWNLOADS))))
        seconds = time.monotonic() - started_at
    s3.set_delay(0)
    return {"failed": sum(not response.is_success for response in responses), "seconds": round(seconds, 2)}


if __name__ == "__main__":
    main()
