"""Measure what 40 open request pages cost: ``python -m benchmarks.open_pages CHECKOUT``.

One Airflow restarts its API server with this provider and with that of another checkout, in turns. Each user
opens a page, and polls as its script would. Meanwhile, runs of an unrelated Dag are triggered.
"""

from __future__ import annotations

import contextlib
import html
import itertools
import os
import random
import re
import statistics
import sys
import threading
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

from benchmarks.common import list_process_trees, read_cpu_seconds
from dev.stack import NEWEST, ROOT, Stack

DAGS = Path(__file__).parent / "open_pages_dags"
USERS = [f"reviewer{number}" for number in range(40)]
POLL_SECONDS = 15
ROUNDS = 2
RUNS_PER_ROUND = 12


class Sample(NamedTuple):
    """One round of one provider.

    :param cpu_share: The API server's share of one core while only the pages are open.
    :param delays: The seconds from triggering each unrelated run to the start of its task.
    """

    cpu_share: float
    delays: list[float]


def main(checkout: str) -> int:
    """Print the results, and return 1 if tasks start later by more than two standard errors."""
    checkouts = {"baseline": Path(checkout).resolve(), "current": ROOT}
    samples: dict[str, list[Sample]] = {name: [] for name in checkouts}
    users = {"admin": "admin", **dict.fromkeys(USERS, "user")}
    with Stack(NEWEST, DAGS, database="postgresql", users=users, env={"PYTHONPATH": str(ROOT)}) as stack:
        stack.trigger("replies", run_id="queue")
        waiting = {("reply", index): stack.suspended_state for index in range(len(USERS))}
        stack.wait_tasks("replies", "queue", waiting, timeout=900)
        for _, name in itertools.product(range(ROUNDS), checkouts):
            restart_api_server(stack, checkouts[name])
            samples[name].append(measure_round(stack))
    old_mean, old_error = print_samples("baseline", samples["baseline"])
    new_mean, new_error = print_samples("current", samples["current"])
    print(f"ratio {new_mean / old_mean:.2f}")
    noise = 2 * (old_error**2 + new_error**2) ** 0.5
    return 0 if new_mean <= old_mean + noise else 1


def restart_api_server(stack: Stack, checkout: Path) -> None:
    """Run the API server with the provider of a checkout."""
    stack.stop("api-server")
    stack.env["PYTHONPATH"] = os.pathsep.join([str(checkout / "provider"), str(ROOT)])
    stack.start("api-server")
    stack.wait_healthy()


def measure_round(stack: Stack) -> Sample:
    """Open the pages, and measure the API server and the unrelated runs."""
    poll_urls = {}
    for index, user in enumerate(USERS):
        path = f"/handoff/answer?dag_id=replies&run_id=queue&task_id=reply&map_index={index}"
        page = stack.client(user).get(path).raise_for_status()
        if match := re.search('id="request-changed"[^>]* data-url="([^"]+)"', page.text):
            poll_urls[user] = html.unescape(match[1])
    print(f"{len(poll_urls)} of {len(USERS)} pages poll", flush=True)
    server = list_process_trees(stack.pids["api-server"])
    with poll_pages(stack, poll_urls):
        measure_start_delay(stack)  # The first run warms up the new server.
        cpu_before = read_cpu_seconds(server, include_exited=False)
        time.sleep(POLL_SECONDS)
        cpu_seconds = read_cpu_seconds(server, include_exited=False) - cpu_before
        return Sample(cpu_seconds / POLL_SECONDS, [measure_start_delay(stack) for _ in range(RUNS_PER_ROUND)])


@contextlib.contextmanager
def poll_pages(stack: Stack, urls: Mapping[str, str]) -> Iterator[None]:
    """Request each user's URL every 15 seconds, spread evenly."""
    is_done = threading.Event()

    def send_polls() -> None:
        next_at = time.monotonic()
        for user, url in itertools.cycle(urls.items()):
            next_at += POLL_SECONDS / len(urls)
            if is_done.wait(next_at - time.monotonic()):
                return
            stack.client(user).get(url).raise_for_status()

    with ThreadPoolExecutor(1) as pool:
        polling = pool.submit(send_polls)
        try:
            yield
        finally:
            is_done.set()
        polling.result()


def measure_start_delay(stack: Stack) -> float:
    """Return the seconds from triggering a run to the start of its task."""
    time.sleep(random.random())  # Otherwise, each run would meet the same phase of the scheduler's loop.
    run_id = stack.trigger("unrelated")
    task = stack.wait_tasks("unrelated", run_id, {"work": "success"})["work"]
    queued_at = datetime.fromisoformat(stack.run("unrelated", run_id)["queued_at"])
    return (datetime.fromisoformat(task["start_date"]) - queued_at).total_seconds()


def print_samples(name: str, samples: list[Sample]) -> tuple[float, float]:
    """Print one provider's results, and return its mean delay and the standard error."""
    delays = [delay for sample in samples for delay in sample.delays]
    mean = statistics.mean(delays)
    error = statistics.stdev(delays) / len(delays) ** 0.5
    cpu_share = statistics.mean(sample.cpu_share for sample in samples)
    print(f"{name:9} a task starts after {mean:.2f} ± {error:.2f} s, API server {cpu_share:.1%} of a core")
    return mean, error


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
