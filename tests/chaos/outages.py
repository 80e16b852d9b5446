"""Take a run of the Dag ``outage`` through a time without any API server."""

from __future__ import annotations

import time

REQUESTS = ("reminded", "voted", ("mapped", 0), ("mapped", 1), "overdue", "program", "standard")
#: These are answered just before the outage.
RESUMED = ("voted", ("mapped", 0), ("mapped", 1), "program", "standard")
#: Before Airflow 3.4, an answer waits for a scheduler's heartbeat after this time.
SETTLE_SECONDS = 15
CALLS = [
    *("mapped 0", "mapped 1", "overdue -1"),
    *("pay_mapped -1", "pay_program -1", "pay_reminded -1", "pay_voted -1"),
    *("reminded -1", "voted -1"),
]


def approve(stack, run_id, key, user):
    """Vote on a task or on one of its items."""
    task_id, index = (key, -1) if isinstance(key, str) else key
    stack.retry_while_delayed(
        lambda: stack.answer("outage", run_id, task_id, "Approve", map_index=index, user=user)
    ).raise_for_status()


def open_requests(stack, run_id):
    """Start a run, and cast the first of two votes."""
    stack.trigger("outage", run_id=run_id)
    stack.wait_tasks("outage", run_id, dict.fromkeys(REQUESTS, stack.suspended_state))
    approve(stack, run_id, "reminded", "ada")
    time.sleep(SETTLE_SECONDS)
    stack.wait_tasks("outage", run_id, dict.fromkeys(REQUESTS, stack.suspended_state))


def interrupt_requests(stack, run_id, seconds):
    """Let the tasks resume without an API server. The schedulers pause, so that none starts too early."""
    schedulers = [name for name in stack.component_names if name.endswith("scheduler")]
    servers = [name for name in stack.component_names if name.endswith("api-server")]
    for name in schedulers:
        stack.stop(name)
    for key in RESUMED:
        approve(stack, run_id, key, "ada")
    stack.wait_tasks("outage", run_id, dict.fromkeys(RESUMED, "scheduled"))
    for name in servers:
        stack.stop(name)
    for name in schedulers:
        stack.start(name)
    time.sleep(seconds)
    for name in servers:
        stack.start(name)
    stack.wait_healthy()


def finish_requests(stack, run_id):
    """Cast the second votes, and check that each function and payment has run once."""
    for key in ("reminded", "voted"):
        stack.wait_tasks("outage", run_id, {key: stack.suspended_state})
        approve(stack, run_id, key, "bob")
    stack.wait_run("outage", run_id)
    instances = stack.task_instances("outage", run_id)
    failed = {ti["task_id"] for ti in instances if ti["state"] != "success"}
    assert failed == {"overdue", "pay_overdue", "standard"}, f"{sorted(failed)} did not succeed"
    assert max(ti["try_number"] for ti in instances) == 1, "a task was retried"
    calls = sorted((stack.home / f"{run_id}.calls").read_text().splitlines())
    assert calls == CALLS, f"the calls were {calls}"
