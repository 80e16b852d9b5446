"""Compare triggerer CPU usage and answer latency with the standard provider.

Both providers run alternately in the same Airflow deployment::

    python benchmarks/hitl.py                # All parts, about 50 minutes
    python benchmarks/hitl.py --only crowd   # 1,000 pending requests, without the answer service
    python benchmarks/hitl.py --only net     # With the answer service, so polling is only a fallback
    python benchmarks/hitl.py --only net --airflow 3.1
    python benchmarks/hitl.py --quick        # A smoke test; the results are not meaningful

Exits with 1 if a target is missed.
"""

from __future__ import annotations

import argparse
import json
import os
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from benchmarks.common import add_version, list_process_trees, load_results, read_cpu_seconds, save_results  # noqa: E402
from dev.stack import NEWEST, Stack  # noqa: E402

DAGS = Path(os.environ.get("HANDOFF_BENCH_DAGS", ROOT / "benchmarks" / "dags"))
KINDS = ("standard", "handoff")
PARTS = ["cpu", "resume", "crowd", "net", "downstream"]


@dataclass(frozen=True)
class Plan:
    """The size of the benchmark.

    :param pairs: The number of CPU measurement windows per provider.
    :param window: The length of a window in seconds.
    :param waiting: The number of pending requests during a window.
    :param answers: The number of answers per provider for each latency result.
    :param crowd: The number of pending requests in the ``crowd`` and ``net`` parts.
    :param trigger: The Airflow version for trigger measurements, 3.1 or 3.2.
    """

    pairs: int = 3
    window: float = 120.0
    waiting: int = 200
    answers: int = 30
    crowd: int = 1000
    trigger: str = "3.2"


@dataclass(frozen=True)
class Figure:
    """One result, with its medians, ratio, target and samples."""

    name: str
    airflow: str
    unit: str
    standard: float
    handoff: float
    ratio: float
    bar: float
    samples: dict[str, list[float]]

    @property
    def meets_target(self) -> bool:
        """Whether the target is met."""
        return self.ratio <= self.bar


def build_figure(name: str, airflow: str, unit: str, bar: float, samples: dict[str, list[float]]) -> Figure:
    """Summarise the samples of both kinds."""
    standard, handoff = (statistics.median(samples[kind]) for kind in KINDS)
    rounded = {kind: [round(value, 3) for value in values] for kind, values in samples.items()}
    return Figure(
        name, airflow, unit, round(standard, 3), round(handoff, 3), round(handoff / standard, 3), bar, rounded
    )


def log(text: str) -> None:
    """Report progress without mixing it into the result."""
    print(f"[{time.strftime('%H:%M:%S')}] {text}", file=sys.stderr, flush=True)


@contextmanager
def run_airflow(version: str, plan: Plan, **settings: str) -> Iterator[Stack]:
    """Run an Airflow on PostgreSQL with the benchmark's Dags.

    :param settings: Additional environment variables.
    """
    env = {
        "HANDOFF_BENCH_WAITING": str(plan.waiting),
        "HANDOFF_BENCH_ANSWERS": str(plan.answers),
        "AIRFLOW__TRIGGERER__CAPACITY": "2000",
        # A thousand mapped tasks keep the scheduler busy for seconds before it starts the next ones.
        "AIRFLOW__CORE__PARALLELISM": "64",
        "AIRFLOW__SCHEDULER__MAX_TIS_PER_QUERY": "64",
        # The default of 15 connections is too few when this many tasks start at once.
        "AIRFLOW__DATABASE__SQL_ALCHEMY_POOL_SIZE": "40",
        **settings,
    }
    with Stack(version, DAGS, database="postgresql", env=env) as stack:
        yield stack


def list_mapped_instances(stack: Stack, dag_id: str, run_id: str, task_id: str) -> list[dict[str, Any]]:
    """Return the mapped instances of a task, in the order of their index."""
    path = f"/api/v2/dags/{dag_id}/dagRuns/{run_id}/taskInstances"
    found: list[dict[str, Any]] = []
    while True:
        query = {"limit": 100, "offset": len(found)}
        body = stack.client().get(path, params=query).raise_for_status().json()
        found += body["task_instances"]
        if not body["task_instances"] or len(found) >= body["total_entries"]:
            return sorted((t for t in found if t["task_id"] == task_id), key=lambda t: t["map_index"])


def count_instances(stack: Stack, dag_id: str, run_id: str, state: str) -> int:
    """Count the task instances of a run that are in a state."""
    path = f"/api/v2/dags/{dag_id}/dagRuns/{run_id}/taskInstances"
    answer = stack.client().get(path, params={"state": state, "limit": 1}).raise_for_status()
    return int(answer.json()["total_entries"])


def open_requests(stack: Stack, dag_id: str, expected: int) -> str:
    """Trigger a run and return its ID once all its requests are pending.

    The triggerer is stopped until then. Otherwise, the standard triggers would use a whole core, and opening
    1,000 requests would take almost an hour.
    """
    stack.stop("triggerer")
    run_id: str = stack.trigger(dag_id)
    stack.until(
        f"{expected} waiting in {dag_id}",
        lambda: count_instances(stack, dag_id, run_id, stack.suspended_state) == expected,
        timeout=1200,
        every=0.5,
    )
    stack.start("triggerer")
    stack.wait_healthy()
    time.sleep(10 + expected / 20)  # Let the triggerer load all triggers.
    return run_id


def end_run(stack: Stack, dag_id: str, run_id: str) -> None:
    """Mark a run as failed and wait until it has no pending requests."""
    path = f"/api/v2/dags/{dag_id}/dagRuns/{run_id}"
    stack.client().patch(path, json={"state": "failed"}, timeout=120).raise_for_status()
    stack.until(
        f"the end of {dag_id}",
        lambda: count_instances(stack, dag_id, run_id, stack.suspended_state) == 0,
        timeout=300,
        every=0.5,
    )


def read_triggerer_cpu_seconds(stack: Stack) -> float:
    """Return the CPU time so far of the triggerer and its living children."""
    return read_cpu_seconds(list_process_trees(stack.pids["triggerer"]), include_exited=False)


def measure_cpu(stack: Stack, plan: Plan, afterwards: Callable[[str], None] | None = None) -> Figure:
    """Measure the triggerer's CPU time, alternating between the providers.

    :param afterwards: Called with each Handoff run while its requests are still pending.
    """
    samples: dict[str, list[float]] = {kind: [] for kind in KINDS}
    for pair in range(plan.pairs):
        for kind in KINDS if pair % 2 == 0 else reversed(KINDS):
            dag_id = f"bench_{kind}_many"
            run_id = open_requests(stack, dag_id, plan.waiting)
            before = read_triggerer_cpu_seconds(stack)
            time.sleep(plan.window)
            samples[kind].append(read_triggerer_cpu_seconds(stack) - before)
            log(f"pair {pair + 1}, {kind}: {samples[kind][-1]:.1f} CPU s in {plan.window:.0f} s")
            if afterwards is not None and kind == "handoff":
                afterwards(run_id)
            end_run(stack, dag_id, run_id)
            time.sleep(5)  # Let the triggerer cancel the old triggers.
    name = f"triggerer CPU over {plan.window:.0f} s, {plan.waiting} pending"
    return build_figure(name, stack.version, "s", 0.25, samples)


def measure_crowd(version: str, plan: Plan) -> list[Figure]:
    """Measure the triggerer with many pending requests and the answer service disabled."""
    crowd = replace(plan, pairs=1, waiting=plan.crowd)
    with run_airflow(version, crowd, AIRFLOW__HANDOFF__GUARD_AIRFLOW_API="False") as stack:
        delays: list[Figure] = []
        cpu = measure_cpu(
            stack, crowd, lambda run_id: delays.append(measure_worst_delay(stack, crowd, run_id))
        )
        return [replace(cpu, bar=0.2), *delays]


def measure_net(version: str, plan: Plan) -> Figure:
    """Measure the triggerer with many pending requests and the answer service enabled."""
    crowd = replace(plan, pairs=1, waiting=plan.crowd)
    with run_airflow(version, crowd) as stack:
        run_id = open_requests(stack, "bench_handoff_many", crowd.waiting)
        before = read_triggerer_cpu_seconds(stack)
        time.sleep(crowd.window)
        used = read_triggerer_cpu_seconds(stack) - before
        log(f"{version}, {crowd.waiting} pending, with the answer service: {used:.1f} CPU s")
        end_run(stack, "bench_handoff_many", run_id)
    name = f"fallback polling CPU, {crowd.waiting} pending"
    samples = {"standard": [crowd.window], "handoff": [used]}
    return build_figure(name, version, "s", 0.05, samples)


def measure_worst_delay(stack: Stack, plan: Plan, run_id: str, answers: int = 12) -> Figure:
    """Compare the maximum resume latency with the documented limit."""
    run = f"/api/v2/dags/bench_handoff_many/dagRuns/{run_id}"
    chosen = [index * plan.waiting // answers for index in range(answers)]
    for index in chosen:
        body = {"chosen_options": ["go on"], "params_input": {}}
        path = f"{run}/taskInstances/one.ask/{index}/hitlDetails"
        stack.client().patch(path, json=body).raise_for_status()
    stack.until(
        "all answered to resume",
        lambda: count_instances(stack, "bench_handoff_many", run_id, "success") >= answers,
        timeout=900,
        every=0.5,
    )
    answered = read_answer_times(stack, "bench_handoff_many", run_id, response_received="true")
    found = list_mapped_instances(stack, "bench_handoff_many", run_id, "one.ask")
    delays = [seconds_between(answered[i], found[i]["scheduled_when"]) for i in chosen]
    log(f"answer to resumed, the longest of {answers}: {max(delays):.1f} s")
    documented = max(30.0, plan.waiting / 2.0)
    samples = {"standard": [documented], "handoff": [max(delays)]}
    return build_figure(f"maximum polling delay, {plan.waiting} pending", stack.version, "s", 1.0, samples)


def open_both(stack: Stack, plan: Plan) -> dict[str, str]:
    """Open a batch of requests for each provider."""
    runs: dict[str, str] = {kind: stack.trigger(f"bench_{kind}_few") for kind in KINDS}
    for kind, run_id in runs.items():
        dag_id = f"bench_{kind}_few"
        stack.until(
            f"{plan.answers} waiting in {dag_id}",
            lambda d=dag_id, r=run_id: count_instances(stack, d, r, stack.suspended_state) == plan.answers,
            timeout=300,
            every=0.5,
        )
    return runs


def answer_all(stack: Stack, plan: Plan, runs: dict[str, str], apart: float) -> None:
    """Answer both batches alternately, spread over time to average out the polling phase."""
    body = {"chosen_options": ["go on"], "params_input": {}}
    for index in range(plan.answers):
        for kind in KINDS if index % 2 == 0 else reversed(KINDS):
            run = f"/api/v2/dags/bench_{kind}_few/dagRuns/{runs[kind]}"
            path = f"{run}/taskInstances/one.ask/{index}/hitlDetails"
            stack.client().patch(path, json=body).raise_for_status()
        time.sleep(apart)


def seconds_between(earlier: str, later: str) -> float:
    """Return the seconds between two of Airflow's timestamps."""
    first, last = (datetime.fromisoformat(text.replace("Z", "+00:00")) for text in (earlier, later))
    return (last - first).total_seconds()


def read_answer_times(stack: Stack, dag_id: str, run_id: str, **filters: str) -> dict[int, str]:
    """Return when each mapped request was answered."""
    path = f"/api/v2/dags/{dag_id}/dagRuns/{run_id}/hitlDetails"
    body = stack.client().get(path, params={"limit": 100, **filters}).raise_for_status().json()
    return {d["task_instance"]["map_index"]: d["responded_at"] for d in body["hitl_details"]}


def measure_latencies(
    stack: Stack, plan: Plan, *, after: float, task_id: str, column: str, apart: float
) -> dict[str, list[float]]:
    """Answer requests of both providers, and return the seconds from each answer to a task timestamp."""
    runs = open_both(stack, plan)
    time.sleep(after)
    answer_all(stack, plan, runs, apart)
    samples: dict[str, list[float]] = {}
    for kind, run_id in runs.items():
        dag_id = f"bench_{kind}_few"
        stack.wait_run(dag_id, run_id, {"success"}, timeout=300)
        answered = read_answer_times(stack, dag_id, run_id)
        samples[kind] = [
            seconds_between(answered[t["map_index"]], t[column])
            for t in list_mapped_instances(stack, dag_id, run_id, task_id)
        ]
        log(f"{kind}: median {statistics.median(samples[kind]):.2f} s of {len(samples[kind])} answers")
    return samples


def measure_resume(stack: Stack, plan: Plan) -> Figure:
    """Measure how long a trigger takes to detect an answer to a 30-second-old request."""
    samples = measure_latencies(stack, plan, after=30, task_id="one.ask", column="scheduled_when", apart=1.0)
    return build_figure(
        "answer to resume by polling, request open for 30 s", stack.version, "s", 1.1, samples
    )


def measure_downstream(stack: Stack, plan: Plan) -> list[Figure]:
    """Measure the time from an answer to the downstream task's start, for new and one-minute-old requests.

    Requests of both providers are answered together, because the scheduler's one-second loop would otherwise
    dominate the difference.
    """
    samples: dict[str, dict[str, list[float]]] = {"request open for 60 s": {}, "new request": {}}
    runs = open_both(stack, plan)
    time.sleep(60)
    for when, taken in samples.items():
        for pair in range(plan.answers):
            asked = {kind: (f"bench_{kind}_few", runs[kind], pair) for kind in KINDS}
            if when == "new request":
                asked = {kind: (f"bench_{kind}_one", stack.trigger(f"bench_{kind}_one"), 0) for kind in KINDS}
                for dag_id, run_id, _ in asked.values():
                    waits = partial(count_instances, stack, dag_id, run_id, stack.suspended_state)
                    stack.until(f"{dag_id} to wait", waits, every=0.1)
            answered = {
                kind: stack.answer(*asked[kind][:2], "one.ask", "go on", map_index=asked[kind][2])
                for kind in (KINDS if pair % 2 == 0 else reversed(KINDS))
            }
            for kind, reply in answered.items():
                since = reply.raise_for_status().json()["responded_at"]
                taken.setdefault(kind, []).append(measure_next_task_delay(stack, *asked[kind], since))
        log(f"{when}: " + ", ".join(f"{kind} {statistics.median(taken[kind]):.2f} s" for kind in KINDS))
    name = "answer to downstream start"
    return [
        build_figure(f"{name}, {when}", stack.version, "s", 1.05, taken) for when, taken in samples.items()
    ]


def measure_next_task_delay(stack: Stack, dag_id: str, run_id: str, index: int, since: str) -> float:
    """Wait for the downstream task, and return the seconds from the answer to its start."""

    def find_ended_task() -> Any:
        task = stack.task_instance(dag_id, run_id, "one.after", index)
        return task if task["state"] == "success" else None

    after = stack.until("the next task to end", find_ended_task, every=0.5)
    return seconds_between(since, after["start_date"])


def read_versions(version: str) -> dict[str, str]:
    """Return the installed package versions."""
    site = next((ROOT / f".venv-{version}").glob("lib/python*/site-packages"))
    names = ("apache_airflow_core", "apache_airflow_task_sdk", "apache_airflow_providers_standard")
    return {name: path.stem.split("-")[1] for name in names for path in site.glob(f"{name}-*.dist-info")}


def render_table(figures: list[Figure]) -> str:
    """Render the result."""
    lines = [
        f"{'measurement':<44} {'Airflow':<8} {'standard':>9} {'handoff':>9} {'ratio':>6} target",
        *(
            f"{f.name:<44} {f.airflow:<8} {f.standard:>7.2f} {f.unit} {f.handoff:>7.2f} {f.unit} "
            f"{f.ratio:>6.2f} {f.bar:>6.2f} {'met' if f.meets_target else 'MISSED'}"
            for f in figures
        ),
    ]
    return "\n".join(lines)


def run_parts(plan: Plan, parts: list[str]) -> list[Figure]:
    """Run the selected parts."""
    figures: list[Figure] = []
    if "cpu" in parts or "resume" in parts:
        # Disable the answer service, which would resume tasks immediately, to measure only the trigger.
        with run_airflow(plan.trigger, plan, AIRFLOW__HANDOFF__GUARD_AIRFLOW_API="False") as stack:
            if "resume" in parts:
                figures.append(measure_resume(stack, plan))
            if "cpu" in parts:
                figures.append(measure_cpu(stack, plan))
    if "crowd" in parts:
        figures += measure_crowd(plan.trigger, plan)
    if "net" in parts:
        figures.append(measure_net(plan.trigger, plan))
    if "downstream" in parts:
        with run_airflow(NEWEST, plan) as stack:
            figures += measure_downstream(stack, plan)
    return figures


def main() -> int:
    """Run the benchmark, then print and save the results."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--json", action="store_true", help="print the result as JSON")
    parser.add_argument("--quick", action="store_true", help="run a smoke test and save no results")
    parser.add_argument("--airflow", choices=("3.1", "3.2"), default="3.2", help="version for trigger parts")
    parser.add_argument("--only", action="append", choices=PARTS, help="run and update only this part")
    arguments = parser.parse_args()
    quick = Plan(pairs=1, window=30.0, waiting=60, answers=6, crowd=60)
    plan = replace(quick if arguments.quick else Plan(), trigger=arguments.airflow)
    figures = run_parts(plan, arguments.only or PARTS)
    result = {
        "plan": asdict(plan),
        "versions": {version: read_versions(version) for version in sorted({f.airflow for f in figures})},
        "figures": [{**asdict(f), "held": f.meets_target} for f in figures],
    }
    if not arguments.quick:
        measured = {(f["name"], f["airflow"]) for f in result["figures"]}
        earlier = load_results("hitl", default={}) if arguments.only else {}
        kept = [f for f in earlier.get("figures", ()) if (f["name"], f["airflow"]) not in measured]
        result["figures"] = [*kept, *map(add_version, result["figures"])]
        result["versions"] = {**earlier.get("versions", {}), **result["versions"]}
        save_results("hitl", result)
    print(json.dumps(result, indent=2) if arguments.json else render_table(figures))
    return 0 if all(f.meets_target for f in figures) else 1


if __name__ == "__main__":
    sys.exit(main())
