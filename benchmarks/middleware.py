"""Measure the middleware's overhead, in milliseconds, for requests that it passes through.

Exits with 1 if the difference between the medians exceeds the target.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import statistics
import sys
import time
from typing import Any

from airflow_handoff.server.middleware.dispatch import HandoffMiddleware

#: Milliseconds.
TARGET = 0.2
REQUESTS = 20_000
SCOPE = {
    "type": "http",
    "method": "GET",
    "path": "/api/v2/dags/some_dag/dagRuns/some_run/taskInstances",
    "raw_path": b"/api/v2/dags/some_dag/dagRuns/some_run/taskInstances",
    "root_path": "",
    "query_string": b"",
    "headers": [],
}


async def do_nothing(scope: Any = None, receive: Any = None, send: Any = None) -> None:
    """Act as a no-op ASGI application, receiver or sender."""


async def measure_median(target: Any) -> float:
    """Return the median time of one request in milliseconds."""
    times = []
    for _ in range(REQUESTS):
        start = time.perf_counter()
        await target(dict(SCOPE), do_nothing, do_nothing)
        times.append(time.perf_counter() - start)
    return statistics.median(times) * 1000


async def measure() -> dict[str, float]:
    """Measure both, interleaved."""
    guard = HandoffMiddleware(do_nothing)
    await measure_median(guard)
    rounds = [(await measure_median(do_nothing), await measure_median(guard)) for _ in range(5)]
    without, behind = (statistics.median(column) for column in zip(*rounds, strict=True))
    return {"without_ms": without, "behind_ms": behind, "cost_ms": behind - without, "bar_ms": TARGET}


def main() -> int:
    """Print the figures."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--json", action="store_true", help="print JSON")
    figures = asyncio.run(measure())
    if parser.parse_args().json:
        print(json.dumps(figures, indent=2))
    else:
        print("  ".join(f"{name} {value:.5f}" for name, value in figures.items()))
    return 0 if figures["cost_ms"] <= TARGET else 1


if __name__ == "__main__":
    sys.exit(main())
