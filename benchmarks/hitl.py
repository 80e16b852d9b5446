"""What waiting for people costs and how fast an answer is acted on, beside the standard provider.

Both operators are measured in the same Airflow, in turn, in one run::

    python benchmarks/hitl.py            # everything, about 50 minutes
    python benchmarks/hitl.py --only crowd   # 1,000 waiting, without the api-server's plugin
    python benchmarks/hitl.py --only net     # the same with it: the triggerer is the safety net only
    python benchmarks/hitl.py --only net --airflow 3.1
    python benchmarks/hitl.py --quick    # fewer and shorter windows: tells that it runs, not how it stands

Exit code 1 when a bar is missed.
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

import psutil

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

from dev.stack import NEWEST, Stack  # noqa: E402

DAGS = Path(os.environ.get("HANDOFF_BENCH_DAGS", ROOT / "benchmarks" / "dags"))
RESULTS = ROOT / "benchmarks" / "results" / "hitl.json"
KINDS = ("standard", "handoff")
PARTS = ["cpu", "resume", "crowd", "net", "downstream"]


@dataclass(frozen=True)
class Plan:
    """How much to measure.

    :param pairs: CPU windows of each kind.
    :param window: seconds of each CPU window.
    :param waiting: requests that wait during it.
    :param answers: answers of each kind for each latency figure.
    :param crowd: requests that wait in the parts ``crowd`` and ``net``: one window of each.
    :param trigger: the Airflow whose trigger is measured; 3.3 and later have none.
    """

    pairs: int = 3
    window: float = 120.0
    waiting: int = 200
    answers: int = 30
    crowd: int = 1000
    trigger: str = "3.2"


@dataclass(frozen=True)
class Figure:
    """One line of the result: medians, their ratio, the bar, and every sample."""

    name: str
    airflow: str
    unit: str
    standard: float
    handoff: float
    ratio: float
    bar: float
    samples: dict[str, list[float]]

    @property
    def held(self) -> bool:
        """Tell whether the bar is held."""
        return self.ratio <= self.bar


def figure(name: str, airflow: str, unit: str, bar: float, samples: dict[str, list[float]]) -> Figure:
    """Summarise the samples of both kinds."""
    standard, handoff = (statistics.median(samples[kind]) for kind in KINDS)
    rounded = {kind: [round(value, 3) for value in values] for kind, values in samples.items()}
    return Figure(
        name, airflow, unit, round(standard, 3), round(handoff, 3), round(handoff / standard, 3), bar, rounded
    )


def say(text: str) -> None:
    """Report progress without mixing it into the result."""
    print(f"[{time.strftime('%H:%M:%S')}] {text}", file=sys.stderr, flush=True)


@contextmanager
def airflow(version: str, plan: Plan, **settings: str) -> Iterator[Stack]:
    """Run an Airflow on PostgreSQL with the benchmark's Dags.

    :param settings: more environment for its components.
    """
    env = {
        "HANDOFF_BENCH_WAITING": str(plan.waiting),
        "HANDOFF_BENCH_ANSWERS": str(plan.answers),
        "AIRFLOW__TRIGGERER__CAPACITY": "2000",
        # A thousand mapped tasks keep the scheduler busy for seconds before it starts the next ones.
        "AIRFLOW__CORE__PARALLELISM": "64",
        "AIRFLOW__SCHEDULER__MAX_TIS_PER_QUERY": "64",
        # So many start at once that the api-server's fifteen connections are not enough for half a minute.
        "AIRFLOW__DATABASE__SQL_ALCHEMY_POOL_SIZE": "40",
        **settings,
    }
    with Stack(version, DAGS, database="postgresql", env=env) as stack:
        yield stack


def until(what: str, probe: Callable[[], bool], timeout: float = 300.0) -> None:
    """Wait for a state of Airflow's."""
    deadline = time.monotonic() + timeout
    while not probe():
        if time.monotonic() > deadline:
            raise TimeoutError(f"after {timeout:.0f} s still waiting for {what}")
        time.sleep(0.5)


def instances(stack: Stack, dag_id: str, run_id: str, task_id: str) -> list[dict[str, Any]]:
    """Return the mapped instances of a task, in the order of their index."""
    path = f"/api/v2/dags/{dag_id}/dagRuns/{run_id}/taskInstances"
    found: list[dict[str, Any]] = []
    while True:
        query = {"limit": 100, "offset": len(found)}
        body = stack.client().get(path, params=query).raise_for_status().json()
        found += body["task_instances"]
        if not body["task_instances"] or len(found) >= body["total_entries"]:
            return sorted((t for t in found if t["task_id"] == task_id), key=lambda t: t["map_index"])


def count(stack: Stack, dag_id: str, run_id: str, state: str) -> int:
    """Count the task instances of a run that are in a state."""
    path = f"/api/v2/dags/{dag_id}/dagRuns/{run_id}/taskInstances"
    answer = stack.client().get(path, params={"state": state, "limit": 1}).raise_for_status()
    return int(answer.json()["total_entries"])


def parked(stack: Stack, dag_id: str, expected: int) -> str:
    """Start a run and return its id when all of its requests wait, and the triggerer with them.

    The triggerer starts when they are there: the standard provider's triggers would take a core from those
    that are to come, and a thousand would need most of an hour.
    """
    stack.stop("triggerer")
    run_id: str = stack.trigger(dag_id)
    until(
        f"{expected} waiting in {dag_id}",
        lambda: count(stack, dag_id, run_id, stack.parked_state) == expected,
        timeout=1200,
    )
    stack.start("triggerer")
    stack.wait_healthy()
    time.sleep(10 + expected / 20)  # it takes up all of them
    return run_id


def end_run(stack: Stack, dag_id: str, run_id: str) -> None:
    """Mark a run failed and wait until nothing of it waits any more."""
    path = f"/api/v2/dags/{dag_id}/dagRuns/{run_id}"
    stack.client().patch(path, json={"state": "failed"}, timeout=120).raise_for_status()
    until(f"the end of {dag_id}", lambda: count(stack, dag_id, run_id, stack.parked_state) == 0)


def cpu_seconds(pid: int) -> float:
    """Return the CPU time so far of a process and its living children."""
    process = psutil.Process(pid)
    times = [p.cpu_times() for p in [process, *process.children(recursive=True)]]
    return sum(t.user + t.system for t in times)


def measure_cpu(stack: Stack, plan: Plan, afterwards: Callable[[str], None] | None = None) -> Figure:
    """Measure the triggerer's CPU time while many requests wait, both kinds in turn.

    :param afterwards: called with each run of our operator while it still waits.
    """
    samples: dict[str, list[float]] = {kind: [] for kind in KINDS}
    for pair in range(plan.pairs):
        for kind in KINDS if pair % 2 == 0 else reversed(KINDS):
            dag_id = f"bench_{kind}_many"
            run_id = parked(stack, dag_id, plan.waiting)
            before = cpu_seconds(stack.pids["triggerer"])
            time.sleep(plan.window)
            samples[kind].append(cpu_seconds(stack.pids["triggerer"]) - before)
            say(f"pair {pair + 1}, {kind}: {samples[kind][-1]:.1f} CPU s in {plan.window:.0f} s")
            if afterwards is not None and kind == "handoff":
                afterwards(run_id)
            end_run(stack, dag_id, run_id)
            time.sleep(5)  # and drops what it no longer needs
    name = f"triggerer CPU over {plan.window:.0f} s, {plan.waiting} waiting"
    return figure(name, stack.version, "s", 0.25, samples)


def measure_crowd(version: str, plan: Plan) -> list[Figure]:
    """Measure the triggerer while very many wait, without the plugin, beside the standard."""
    crowd = replace(plan, pairs=1, waiting=plan.crowd)
    with airflow(version, crowd, AIRFLOW__HANDOFF__GUARD_AIRFLOW_API="False") as stack:
        delays: list[Figure] = []
        cpu = measure_cpu(stack, crowd, lambda run_id: delays.append(worst_delay(stack, crowd, run_id)))
        return [replace(cpu, bar=0.2), *delays]


def measure_net(version: str, plan: Plan) -> Figure:
    """Measure the triggerer while very many wait and the api-server resumes what is answered."""
    crowd = replace(plan, pairs=1, waiting=plan.crowd)
    with airflow(version, crowd) as stack:
        run_id = parked(stack, "bench_handoff_many", crowd.waiting)
        before = cpu_seconds(stack.pids["triggerer"])
        time.sleep(crowd.window)
        used = cpu_seconds(stack.pids["triggerer"]) - before
        say(f"{version}, {crowd.waiting} waiting, the api-server resumes: {used:.1f} CPU s")
        end_run(stack, "bench_handoff_many", run_id)
    name = f"share of a core, {crowd.waiting} waiting, plugin on"
    samples = {"standard": [crowd.window], "handoff": [used]}
    return figure(name, version, "s", 0.05, samples)


def worst_delay(stack: Stack, plan: Plan, run_id: str, answers: int = 12) -> Figure:
    """Measure the longest of a few answers' ways to a resumed task, beside what the documentation says."""
    run = f"/api/v2/dags/bench_handoff_many/dagRuns/{run_id}"
    chosen = [index * plan.waiting // answers for index in range(answers)]
    for index in chosen:
        body = {"chosen_options": ["go on"], "params_input": {}}
        path = f"{run}/taskInstances/one.ask/{index}/hitlDetails"
        stack.client().patch(path, json=body).raise_for_status()
    until(
        "all answered to resume",
        lambda: count(stack, "bench_handoff_many", run_id, "success") >= answers,
        900,
    )
    answered = answered_at(stack, "bench_handoff_many", run_id, response_received="true")
    found = instances(stack, "bench_handoff_many", run_id, "one.ask")
    delays = [seconds_between(answered[i], found[i]["scheduled_when"]) for i in chosen]
    say(f"answer to resumed, the longest of {answers}: {max(delays):.1f} s")
    documented = max(30.0, plan.waiting / 2.0)
    samples = {"standard": [documented], "handoff": [max(delays)]}
    return figure(f"longest wait, {plan.waiting} waiting, documented", stack.version, "s", 1.0, samples)


def park_both(stack: Stack, plan: Plan) -> dict[str, str]:
    """Park a batch of each kind together."""
    runs: dict[str, str] = {kind: stack.trigger(f"bench_{kind}_few") for kind in KINDS}
    for kind, run_id in runs.items():
        dag_id = f"bench_{kind}_few"
        until(
            f"{plan.answers} waiting in {dag_id}",
            lambda d=dag_id, r=run_id: count(stack, d, r, stack.parked_state) == plan.answers,
        )
    return runs


def answer_all(stack: Stack, plan: Plan, runs: dict[str, str], apart: float) -> None:
    """Answer both batches in turn, spread over time so that no poll's phase decides."""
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


def answered_at(stack: Stack, dag_id: str, run_id: str, **filters: str) -> dict[int, str]:
    """Return when each mapped request was answered."""
    path = f"/api/v2/dags/{dag_id}/dagRuns/{run_id}/hitlDetails"
    body = stack.client().get(path, params={"limit": 100, **filters}).raise_for_status().json()
    return {d["task_instance"]["map_index"]: d["responded_at"] for d in body["hitl_details"]}


def latencies(
    stack: Stack, plan: Plan, *, after: float, task_id: str, column: str, apart: float
) -> dict[str, list[float]]:
    """Park both kinds together, answer them and return the seconds from each answer to a timestamp."""
    runs = park_both(stack, plan)
    time.sleep(after)
    answer_all(stack, plan, runs, apart)
    samples: dict[str, list[float]] = {}
    for kind, run_id in runs.items():
        dag_id = f"bench_{kind}_few"
        stack.wait_run(dag_id, run_id, {"success"}, timeout=300)
        answered = answered_at(stack, dag_id, run_id)
        samples[kind] = [
            seconds_between(answered[t["map_index"]], t[column])
            for t in instances(stack, dag_id, run_id, task_id)
        ]
        say(f"{kind}: median {statistics.median(samples[kind]):.2f} s of {len(samples[kind])} answers")
    return samples


def measure_resume(stack: Stack, plan: Plan) -> Figure:
    """Measure how long a trigger takes to notice an answer given 30 s after the park."""
    samples = latencies(stack, plan, after=30, task_id="one.ask", column="scheduled_when", apart=1.0)
    return figure("answer to resumed, 30 s after the park", stack.version, "s", 1.1, samples)


def measure_downstream(stack: Stack, plan: Plan) -> list[Figure]:
    """Measure from an answer, a minute after the park and right after it, to the start of the next task.

    A request of each kind is answered at the same moment: the scheduler looks once a second, and that would
    decide more than the operators do.
    """
    samples: dict[str, dict[str, list[float]]] = {"a minute later": {}, "right after the park": {}}
    runs = park_both(stack, plan)
    time.sleep(60)
    for when, taken in samples.items():
        for pair in range(plan.answers):
            asked = {kind: (f"bench_{kind}_few", runs[kind], pair) for kind in KINDS}
            if when == "right after the park":
                asked = {kind: (f"bench_{kind}_one", stack.trigger(f"bench_{kind}_one"), 0) for kind in KINDS}
                for dag_id, run_id, _ in asked.values():
                    waits = partial(count, stack, dag_id, run_id, stack.parked_state)
                    stack.until(f"{dag_id} to wait", waits, every=0.1)
            answered = {
                kind: stack.answer(*asked[kind][:2], "one.ask", "go on", map_index=asked[kind][2])
                for kind in (KINDS if pair % 2 == 0 else reversed(KINDS))
            }
            for kind, reply in answered.items():
                since = reply.raise_for_status().json()["responded_at"]
                taken.setdefault(kind, []).append(to_next_task(stack, *asked[kind], since))
        say(f"{when}: " + ", ".join(f"{kind} {statistics.median(taken[kind]):.2f} s" for kind in KINDS))
    name = "answer to downstream start"
    return [figure(f"{name}, {when}", stack.version, "s", 1.05, taken) for when, taken in samples.items()]


def to_next_task(stack: Stack, dag_id: str, run_id: str, index: int, since: str) -> float:
    """Let the task after an answered request end, and return the seconds from the answer to its start."""

    def ended() -> Any:
        task = stack.task_instance(dag_id, run_id, "one.after", index)
        return task if task["state"] == "success" else None

    after = stack.until("the next task to end", ended, every=0.5)
    return seconds_between(since, after["start_date"])


def versions_of(version: str) -> dict[str, str]:
    """Return the exact versions of what was measured."""
    site = next((ROOT / f".venv-{version}").glob("lib/python*/site-packages"))
    names = ("apache_airflow_core", "apache_airflow_task_sdk", "apache_airflow_providers_standard")
    return {name: path.stem.split("-")[1] for name in names for path in site.glob(f"{name}-*.dist-info")}


def table(figures: list[Figure]) -> str:
    """Render the result."""
    lines = [
        f"{'what':<44} {'Airflow':<8} {'standard':>9} {'handoff':>9} {'ratio':>6} {'bar':>5}",
        *(
            f"{f.name:<44} {f.airflow:<8} {f.standard:>7.2f} {f.unit} {f.handoff:>7.2f} {f.unit} "
            f"{f.ratio:>6.2f} {f.bar:>5.2f} {'held' if f.held else 'MISSED'}"
            for f in figures
        ),
    ]
    return "\n".join(lines)


def run(plan: Plan, parts: list[str]) -> list[Figure]:
    """Measure the wanted parts."""
    figures: list[Figure] = []
    if "cpu" in parts or "resume" in parts:
        # The answer service would resume tasks at once; what is measured is the trigger alone.
        with airflow(plan.trigger, plan, AIRFLOW__HANDOFF__GUARD_AIRFLOW_API="False") as stack:
            if "resume" in parts:
                figures.append(measure_resume(stack, plan))
            if "cpu" in parts:
                figures.append(measure_cpu(stack, plan))
    if "crowd" in parts:
        figures += measure_crowd(plan.trigger, plan)
    if "net" in parts:
        figures.append(measure_net(plan.trigger, plan))
    if "downstream" in parts:
        with airflow(NEWEST, plan) as stack:
            figures += measure_downstream(stack, plan)
    return figures


def main() -> int:
    """Measure, print and keep the result."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--json", action="store_true", help="print the result as JSON")
    parser.add_argument("--quick", action="store_true", help="one short window, few answers; nothing is kept")
    parser.add_argument("--airflow", choices=("3.1", "3.2"), default="3.2", help="whose trigger is measured")
    parser.add_argument("--only", action="append", choices=PARTS, help="one part; kept beside the others")
    arguments = parser.parse_args()
    quick = Plan(pairs=1, window=30.0, waiting=60, answers=6, crowd=60)
    plan = replace(quick if arguments.quick else Plan(), trigger=arguments.airflow)
    figures = run(plan, arguments.only or PARTS)
    result = {
        "plan": asdict(plan),
        "versions": {version: versions_of(version) for version in sorted({f.airflow for f in figures})},
        "figures": [{**asdict(f), "held": f.held} for f in figures],
    }
    if not arguments.quick:
        RESULTS.parent.mkdir(parents=True, exist_ok=True)
        measured = {(f["name"], f["airflow"]) for f in result["figures"]}
        earlier = json.loads(RESULTS.read_text()) if arguments.only and RESULTS.exists() else {}
        kept = [f for f in earlier.get("figures", ()) if (f["name"], f["airflow"]) not in measured]
        result["figures"] = [*kept, *result["figures"]]
        result["versions"] = {**earlier.get("versions", {}), **result["versions"]}
        RESULTS.write_text(json.dumps(result, indent=2) + "\n")
    print(json.dumps(result, indent=2) if arguments.json else table(figures))
    return 0 if all(f.held for f in figures) else 1


if __name__ == "__main__":
    sys.exit(main())
