"""Measure answer latency and lost answers under load.

::

    python benchmarks/answers.py resume            # Answer to task completion on 3.1 and 3.2, 200 tasks
    python benchmarks/answers.py settle            # Answers sent as soon as a request appears
    python benchmarks/answers.py settle --executor CeleryExecutor --versions 3.4
    python benchmarks/answers.py standalone        # 40 answers, 8 concurrently, on `airflow standalone`
    python benchmarks/answers.py policy            # Answer to task completion, with and without a policy
    python benchmarks/answers.py batch             # Bulk answers to 28 and 100 requests in the inbox
    python benchmarks/answers.py votes             # Time until eight simultaneous votes are counted
    python benchmarks/answers.py crowd             # The API server's CPU time for 40 simultaneous votes
    python benchmarks/answers.py woken             # An answer to a task that waits for a slot

Exits with 1 if Handoff loses an answer, a task resumes twice, a component dies or a target is missed.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import statistics
import sys
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benchmarks.common import load_results, save_results  # noqa: E402
from benchmarks.crowd import measure_crowd  # noqa: E402
from dev import woken  # noqa: E402
from dev.stack import NEWEST, Stack  # noqa: E402
from dev.standalone import Standalone  # noqa: E402

DAGS = ROOT / "tests" / "system" / "dags"
#: The maximum latency with a policy, relative to the latency without one.
POLICY_TARGET = 1.1
KINDS = {"handoff": "server_many", "standard": "server_stock_many"}
#: Seconds from answer to the end of the resumed task.
TARGET = 1.5
#: Seconds from a batch of answers to the page with its results.
BATCH_TARGET = 1.0
#: The maximum latency of an answer to a task that waits for a slot, relative to an ordinary answer.
WOKEN_TARGET = 2.0
#: The latest Airflow version on which Handoff must delay answers to avoid losing them.
NEWEST_WITH_DELAY = "3.3"


def log(text: str) -> None:
    """Print a progress message."""
    print(text, flush=True)


@contextmanager
def run_airflow(version: str, count: int, executor: str = "LocalExecutor") -> Iterator[Stack]:
    """Run an Airflow with *count* mapped requests of each kind."""
    os.environ.pop("HANDOFF_TEST_MANY", None)
    env = {"HANDOFF_TEST_MANY": str(count), "AIRFLOW__CORE__MAX_MAP_LENGTH": "2048"}
    files = ["server_requests.py", "bench_stock.py"]  # Other test Dags have schedules and open requests too.
    with Stack(
        version, DAGS, dag_files=files, database="postgresql", executor=executor, env=env, verbose=log
    ) as stack:
        yield stack


def list_mapped_instances(stack: Stack, dag_id: str, run_id: str) -> list[dict[str, Any]]:
    """Return the mapped task instances of a run."""
    found: list[dict[str, Any]] = []
    while True:
        path = f"/api/v2/dags/{dag_id}/dagRuns/{run_id}/taskInstances"
        page = stack.client().get(path, params={"limit": 100, "offset": len(found)}).json()
        found += page["task_instances"]
        if len(found) >= page["total_entries"]:
            return [task for task in found if task["map_index"] >= 0]


def open_requests(stack: Stack, dag_id: str, count: int) -> str:
    """Trigger a run and wait until all its requests are pending."""
    run_id = stack.trigger(dag_id)

    def are_suspended() -> bool:
        states = [task["state"] for task in list_mapped_instances(stack, dag_id, run_id)]
        return states == [stack.suspended_state] * count

    stack.until(f"{count} suspended", are_suspended, timeout=900, every=2)
    return run_id


def measure_delays(stack: Stack, dag_id: str, run_id: str, count: int) -> list[float]:
    """Answer sequentially, and return the seconds from each answer to its task's completion."""
    answered: dict[int, datetime] = {}
    for index in range(count):
        reply = stack.answer(dag_id, run_id, "choose", "a", map_index=index)
        if reply.status_code != 200:
            log(f"{dag_id}[{index}]: {reply.status_code} {reply.text[:200]}")
            continue
        answered[index] = datetime.fromisoformat(reply.json()["responded_at"])
        time.sleep(0.5)
    stack.wait_run(dag_id, run_id, timeout=900)
    return [
        (datetime.fromisoformat(task["end_date"]) - answered[task["map_index"]]).total_seconds()
        for task in list_mapped_instances(stack, dag_id, run_id)
        if task["state"] == "success" and task["map_index"] in answered
    ]


def count_starts(stack: Stack, dag_id: str, run_id: str, count: int) -> list[int]:
    """Return the number of process starts per task, which should be two."""
    logs = (stack.task_log(dag_id, run_id, "choose", map_index=index) for index in range(count))
    return [log.count("DAG bundles loaded") for log in logs]


def measure_resume(version: str, count: int) -> dict[str, Any]:
    """Measure the time from answer to task completion on Airflow 3.1 or 3.2."""
    result: dict[str, Any] = {
        "part": "resume",
        "airflow": version,
        "executor": "LocalExecutor",
        "count": count,
    }
    good = True
    with run_airflow(version, count) as stack:
        pids = dict(stack.pids)
        runs = {kind: open_requests(stack, dag_id, count) for kind, dag_id in KINDS.items()}
        time.sleep(14)
        for kind, dag_id in KINDS.items():
            found = measure_delays(stack, dag_id, runs[kind], count)
            median = statistics.median(found)
            figures = f"median {median:.2f} s, max {max(found):.2f} s"
            log(f"{version} {kind}: {len(found)} of {count} resumed, {figures}")
            seconds = {"median_s": round(median, 3), "max_s": round(max(found), 3)}
            result[kind] = {"resumed": len(found), **seconds}
            if kind == "handoff":
                twice = [n for n in count_starts(stack, dag_id, runs[kind], count) if n != 2]
                alive = stack.pids == pids and not _has_dead_component(stack)
                log(f"{version} {kind}: resumed twice or never {len(twice)}, components alive {alive}")
                result[kind] |= {"resumed_twice": len(twice), "all_components_alive": alive}
                good = len(found) == count and median < TARGET and not twice and alive
    return {**result, "good": good}


def _has_dead_component(stack: Stack) -> bool:
    log = (stack.home / "triggerer.log").read_text(errors="replace")
    return "Response read out of order" in log


def measure_settle(version: str, executor: str, count: int) -> dict[str, Any]:
    """Answer each request as soon as it exists, and count the answers that are accepted but lost."""
    result: dict[str, Any] = {"part": "settle", "airflow": version, "executor": executor, "count": count}
    with run_airflow(version, count, executor) as stack:
        for kind, dag_id in KINDS.items():
            run_id = stack.trigger(dag_id)

            def answer_instance(index: int, dag_id: str = dag_id, run_id: str = run_id) -> int:
                while True:
                    status = stack.answer(dag_id, run_id, "choose", "a", map_index=index).status_code
                    if status not in (404, 425):
                        return status
                    time.sleep(0.03)

            with ThreadPoolExecutor(count) as pool:
                taken = list(pool.map(answer_instance, range(count))).count(200)

            def is_idle(dag_id: str = dag_id, run_id: str = run_id) -> bool:
                found = {task["state"] for task in list_mapped_instances(stack, dag_id, run_id)}
                return found <= {"success", "failed", "awaiting_input", "deferred"}

            # A standard task that was answered too early can wait forever, so the run might not finish.
            stack.until("the run to stand still", is_idle, timeout=600)
            ended = [task["state"] for task in list_mapped_instances(stack, dag_id, run_id)].count("success")
            result[kind] = {"got_200": taken, "lost": taken - ended}
            log(f"{version} {executor} {kind}: {taken} of {count} got 200, {taken - ended} were lost")
    return {**result, "good": result["handoff"] == {"got_200": count, "lost": 0}}


def measure_standalone(version: str, count: int) -> dict[str, Any]:
    """Send *count* answers, eight concurrently, to a separate standalone Airflow for each provider."""
    result: dict[str, Any] = {"part": "standalone", "airflow": version, "executor": "LocalExecutor"}
    result["count"] = count
    for kind, dag_id in KINDS.items():
        with Standalone(version, DAGS, env={"HANDOFF_TEST_MANY": str(count)}) as stack:
            run_id = open_requests(stack, dag_id, count)
            time.sleep(12)
            result[kind] = stack.answer_many(dag_id, run_id, count)
            log(f"{version} standalone {kind}: {result[kind]}")
    whole = {"got_200": count, "resumed": count, "dead": []}
    return {**result, "good": whole.items() <= result["handoff"].items()}


def update_results(results: list[dict[str, Any]]) -> None:
    """Save results, replacing those with the same part, Airflow version and executor."""
    kept = load_results("answers", default=[])
    found = {_get_result_key(result): result for result in [*kept, *results]}
    save_results("answers", [found[key] for key in sorted(found)])


def _get_result_key(result: dict[str, Any]) -> tuple[str, str, str]:
    return result["part"], result["airflow"], result["executor"]


def measure_policy(version: str, count: int) -> dict[str, Any]:
    """Compare the latency of requests with and without a policy.

    Each pair is answered together, because the scheduler's one-second loop would otherwise dominate the
    difference.
    """
    dags = {"plain": "policy_bench_plain", "policy": "policy_bench"}
    answered: dict[tuple[str, int], datetime] = {}
    os.environ.pop("HANDOFF_TEST_BENCH", None)
    env = {"HANDOFF_TEST_BENCH": str(count)}
    files = ["bench_policy.py"]
    with Stack(version, DAGS, dag_files=files, database="postgresql", env=env, verbose=log) as stack:
        runs = {kind: open_requests(stack, dag_id, count) for kind, dag_id in dags.items()}
        time.sleep(14)
        for index in range(count):
            for kind in sorted(dags, reverse=bool(index % 2)):
                reply = stack.answer(dags[kind], runs[kind], "ask", "Approve", map_index=index)
                if reply.status_code == 200:
                    answered[kind, index] = datetime.fromisoformat(reply.json()["responded_at"])
            time.sleep(1.5)
        seconds: dict[str, list[float]] = {}
        for kind, dag_id in dags.items():
            stack.wait_run(dag_id, runs[kind], timeout=900)
            seconds[kind] = [
                (datetime.fromisoformat(task["end_date"]) - answered[kind, task["map_index"]]).total_seconds()
                for task in list_mapped_instances(stack, dag_id, runs[kind])
                if task["state"] == "success" and (kind, task["map_index"]) in answered
            ]
    medians = {kind: round(statistics.median(found), 3) for kind, found in seconds.items()}
    ratio = round(medians["policy"] / medians["plain"], 3)
    log(f"{version}: {medians} s, with a policy {ratio:.2f} times as long")
    whole = all(len(found) == count for found in seconds.values())
    return {
        "part": "policy",
        "airflow": version,
        "executor": "LocalExecutor",
        "count": count,
        "median_s": medians,
        "ratio": ratio,
        "good": whole and ratio <= POLICY_TARGET,
    }


def answer_batch(stack: Stack, count: int) -> float:
    """Bulk-answer the first *count* requests in the inbox, and return the response time in seconds."""
    client, path = stack.client(), "/handoff/inbox?per_page=200"
    page = client.get(path).text
    found = {
        name: re.findall(f'name="{name}" value="([^"]+)"', page)[:many]
        for name, many in (("mark", 1), ("request", count))
    }
    began = time.monotonic()
    response = client.post(path, data={**found, "option": "a"}, follow_redirects=True)
    took = time.monotonic() - began
    response.raise_for_status()  # The caller verifies that the tasks finish.
    return took


def measure_batch(version: str, count: int) -> dict[str, Any]:
    """Answer *count* requests at once, three times, then a hundred."""
    dag_id, seconds = KINDS["handoff"], dict[int, list[float]]()
    with run_airflow(version, 3 * count + 100) as stack:
        run_id, left = open_requests(stack, dag_id, 3 * count + 100), 3 * count + 100
        for size in (count, count, count, 100):
            seconds.setdefault(size, []).append(round(answer_batch(stack, size), 3))
            left -= size
            stack.until(
                "the answered tasks to end",
                lambda left=left: (
                    Counter(task["state"] for task in list_mapped_instances(stack, dag_id, run_id))
                    == +Counter({"success": 3 * count + 100 - left, stack.suspended_state: left})
                ),
                timeout=600,
                every=2,
            )
        stack.wait_run(dag_id, run_id, ["success"])
    log(f"{version}: seconds by batch size: {seconds}")
    return {
        "part": "batch",
        "airflow": version,
        "executor": "LocalExecutor",
        "count": count,
        "seconds": seconds[count],
        "seconds_for_100": seconds[100][0],
        "good": max(seconds[count]) < BATCH_TARGET,
    }


def vote_at_once(stack: Stack, voters: list[str]) -> tuple[float, bool]:
    """Send all votes together. Return the seconds until the task has finished, and whether all counted."""
    run_id = stack.trigger("eight")
    stack.wait_tasks("eight", run_id, {"ask": stack.suspended_state})
    time.sleep(10)  # Exclude the resume delay of the first vote.

    def vote(user: str) -> int:
        return stack.retry_while_delayed(
            lambda: stack.answer("eight", run_id, "ask", "Approve", user=user)
        ).status_code

    began = datetime.now(UTC)
    with ThreadPoolExecutor(len(voters)) as pool:
        statuses = set(pool.map(vote, voters))
    state = stack.wait_run("eight", run_id)
    task = stack.client().get(f"/api/v2/dags/eight/dagRuns/{run_id}/taskInstances/ask").json()
    seconds = (datetime.fromisoformat(task["end_date"]) - began).total_seconds()
    return round(seconds, 1), (statuses, state) == ({200}, "success")


def measure_votes(version: str, count: int) -> dict[str, Any]:
    """Measure the time until eight simultaneous votes are counted, *count* times."""
    voters = [f"voter{number}" for number in range(8)]
    users = {"admin": "admin", **dict.fromkeys(voters, "user")}
    with Stack(version, DAGS / "order", database="postgresql", users=users, verbose=log) as stack:
        for user in voters:
            stack.client(user)
        seconds, counted = zip(*(vote_at_once(stack, voters) for _ in range(count)), strict=True)
    log(f"{version}: eight votes were counted in {seconds} s")
    return {
        "part": "votes",
        "airflow": version,
        "executor": "LocalExecutor",
        "count": count,
        "median_s": statistics.median(seconds),
        "max_s": max(seconds),
        "good": all(counted),
    }


def time_rejection(stack: Stack, dag_id: str, run_id: str, task_id: str, index: int) -> float:
    """Return the seconds until a rejection is saved."""
    response = stack.answer(dag_id, run_id, task_id, "Reject", map_index=index)
    response.raise_for_status()
    return response.elapsed.total_seconds()


def measure_woken(version: str, count: int) -> dict[str, Any]:
    """Alternate between answers to suspended tasks and to tasks that a reminder has woken in a full pool."""
    with Stack(version, woken.DAGS, database="postgresql", verbose=log) as stack:
        suspended_run = woken.open_requests(stack, "not_reminded", count, remind_every=120)
        woken.wait_for_approvals(stack, "not_reminded", suspended_run, [stack.suspended_state])
        woken_run = woken.open_requests(stack, "reminded", count, remind_every=120)
        woken.resize_pool(stack, 0)
        woken.wait_for_approvals(stack, "reminded", woken_run, ["scheduled"])
        ordinary_seconds = []
        woken_seconds = []
        for index in range(count):
            ordinary_seconds.append(time_rejection(stack, "not_reminded", suspended_run, "ask", index))
            woken_seconds.append(time_rejection(stack, "reminded", woken_run, "item.ask", index))
    ordinary_median = statistics.median(ordinary_seconds)
    woken_median = statistics.median(woken_seconds)
    log(f"{version}: {woken_median:.3f} s for a woken task, and {ordinary_median:.3f} s for a suspended one")
    return {
        "part": "woken",
        "airflow": version,
        "executor": "LocalExecutor",
        "count": count,
        "median_s": round(woken_median, 3),
        "ordinary_median_s": round(ordinary_median, 3),
        "good": woken_median <= WOKEN_TARGET * ordinary_median,
    }


def main() -> int:
    """Run the selected benchmark."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "part", choices=["resume", "settle", "standalone", "policy", "batch", "votes", "crowd", "woken"]
    )
    parser.add_argument("--versions", nargs="+", default=None)
    parser.add_argument("--executor", default="LocalExecutor")
    parser.add_argument("--count", type=int, default=None)
    asked = parser.parse_args()
    if asked.part == "resume":
        results = [measure_resume(v, asked.count or 200) for v in asked.versions or ["3.1", "3.2"]]
    elif asked.part == "policy":
        results = [measure_policy(v, asked.count or 40) for v in asked.versions or [NEWEST]]
    elif asked.part == "batch":
        results = [measure_batch(v, asked.count or 28) for v in asked.versions or [NEWEST]]
    elif asked.part == "votes":
        results = [measure_votes(v, asked.count or 5) for v in asked.versions or [NEWEST]]
    elif asked.part == "crowd":
        results = [measure_crowd(v, asked.count or 40) for v in asked.versions or [NEWEST]]
    elif asked.part == "woken":
        results = [measure_woken(v, asked.count or 15) for v in asked.versions or [NEWEST]]
    elif asked.part == "standalone":
        results = [measure_standalone(v, asked.count or 40) for v in asked.versions or [NEWEST_WITH_DELAY]]
    else:
        results = [
            measure_settle(v, asked.executor, asked.count or 30)
            for v in asked.versions or [NEWEST_WITH_DELAY]
        ]
    if asked.count is None:  # Save only full runs.
        update_results(results)
    good = all(result["good"] for result in results)
    log(json.dumps({"good": good}))
    return 0 if good else 1


if __name__ == "__main__":
    sys.exit(main())
