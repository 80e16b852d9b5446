"""Take runs of the Dags ``outage`` and ``batch`` through a time without any API server."""

from __future__ import annotations

import contextlib
import time

REQUESTS = ("reminded", "voted", ("mapped", 0), ("mapped", 1), "overdue", "program", "standard")
#: These are answered just before the outage.
RESUMED = ("voted", ("mapped", 0), ("mapped", 1), "program", "standard")
#: Before Airflow 3.4, an answer waits for a scheduler's heartbeat after this time.
SETTLE_SECONDS = 15
BATCH = [("batch", index) for index in range(50)]
SCHEDULERS = ("scheduler", "second-scheduler")
#: A killed scheduler counts as dead after 30 seconds, and a task that Airflow then resets must try to start.
MIN_SECONDS_AFTER_RESTART = 100
SETTINGS = {"AIRFLOW__SCHEDULER__ORPHANED_TASKS_CHECK_INTERVAL": "15"}
CALLS = [
    *("mapped 0", "mapped 1", "overdue -1"),
    *("pay_mapped -1", "pay_program -1", "pay_reminded -1", "pay_voted -1"),
    *("reminded -1", "voted -1"),
]


def approve(stack, run_id, key, user, dag_id="outage"):
    """Vote on a task or on one of its items."""
    task_id, index = (key, -1) if isinstance(key, str) else key
    stack.retry_while_delayed(
        lambda: stack.answer(dag_id, run_id, task_id, "Approve", map_index=index, user=user)
    ).raise_for_status()


def open_requests(stack, run_id):
    """Start a run, and cast the first of two votes."""
    stack.trigger("outage", run_id=run_id)
    stack.wait_tasks("outage", run_id, dict.fromkeys(REQUESTS, stack.suspended_state))
    approve(stack, run_id, "reminded", "ada")
    time.sleep(SETTLE_SECONDS)
    stack.wait_tasks("outage", run_id, dict.fromkeys(REQUESTS, stack.suspended_state))


def answer_requests(stack, run_id):
    """Wake the tasks."""
    for key in RESUMED:
        approve(stack, run_id, key, "ada")
    stack.wait_tasks("outage", run_id, dict.fromkeys(RESUMED, "scheduled"))


def open_batch(stack, run_id):
    """Start a run of 50 mapped requests, which share four slots."""
    response = stack.client().post("/api/v2/pools", json={"name": "small", "slots": 4})
    assert response.status_code in (201, 409), response.text
    stack.trigger("batch", run_id=run_id)
    stack.wait_tasks("batch", run_id, dict.fromkeys(BATCH, stack.suspended_state), timeout=900)


def answer_batch(stack, run_id):
    """Give each request its approval."""
    for key in BATCH:
        approve(stack, run_id, key, "ada", dag_id="batch")
    stack.wait_tasks("batch", run_id, dict.fromkeys(BATCH, "scheduled"))


@contextlib.contextmanager
def interrupt(stack, seconds):
    """Let the tasks that the block wakes resume without an API server, and restart both schedulers then."""
    servers = [name for name in stack.component_names if name.endswith("api-server")]
    for name in SCHEDULERS:  # So that no task starts too early.
        stack.stop(name)
    yield
    for name in servers:
        stack.stop(name)
    ends_at = time.monotonic() + seconds
    earlier_failures = count_failed_starts(stack)
    for name in SCHEDULERS:
        stack.start(name)
    stack.until("a start to fail", lambda: count_failed_starts(stack) > earlier_failures, timeout=300)
    stack.stop("scheduler")
    stack.start("scheduler")
    stack.terminate("second-scheduler")
    stack.start("second-scheduler")
    time.sleep(max(ends_at - time.monotonic(), MIN_SECONDS_AFTER_RESTART))
    for name in servers:
        stack.start(name)
    stack.wait_healthy()


def count_failed_starts(stack):
    """Return how often the schedulers have taken a request from Airflow."""
    return sum((stack.home / f"{name}.log").read_text().count("could not resume") for name in SCHEDULERS)


def finish_batch(stack, run_id):
    """Mark a queued task as failed, and return its index. Each other one must succeed with one call."""
    states = stack.states("batch", run_id)
    _, marked = max(BATCH, key=lambda key: states[key] == "queued")
    path = f"/api/v2/dags/batch/dagRuns/{run_id}/taskInstances/batch/{marked}"
    stack.client().patch(path, json={"new_state": "failed"}).raise_for_status()
    stack.wait_run("batch", run_id, timeout=900)
    found = {ti["map_index"]: (ti["state"], ti["try_number"]) for ti in stack.task_instances("batch", run_id)}
    others = {index: result for index, result in found.items() if result != ("success", 1)}
    assert others == {marked: ("failed", 1)}, f"{marked} was marked, and these did not succeed: {others}"
    calls = sorted((stack.home / "logs" / f"{run_id}.calls").read_text().splitlines())
    assert calls == sorted(f"batch {index}" for _, index in BATCH), f"the calls were {calls}"
    return marked


def finish_requests(stack, run_id):
    """Cast the second votes, and check that each function and payment has run once."""
    for key in ("reminded", "voted"):
        stack.wait_tasks("outage", run_id, {key: stack.suspended_state})
        approve(stack, run_id, key, "bob")
    stack.wait_run("outage", run_id)
    instances = stack.task_instances("outage", run_id)
    failed = {ti["task_id"] for ti in instances if ti["state"] != "success"}
    assert failed == {"overdue", "pay_overdue", "standard"}, f"{sorted(failed)} did not succeed"
    assert {ti["try_number"] for ti in instances if ti["state"] == "success"} == {1}, "a task was retried"
    calls = sorted((stack.home / "logs" / f"{run_id}.calls").read_text().splitlines())
    assert calls == CALLS, f"the calls were {calls}"


def survive(stack, run_id, seconds):
    """Take a run of each Dag through one outage."""
    batch_id = f"{run_id}-batch"
    open_batch(stack, batch_id)
    open_requests(stack, run_id)
    with interrupt(stack, seconds):
        answer_requests(stack, run_id)
        answer_batch(stack, batch_id)
    finish_batch(stack, batch_id)
    finish_requests(stack, run_id)
