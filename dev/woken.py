"""Hold woken tasks in the state ``scheduled``, for the tests and the benchmark of answers to them."""

from __future__ import annotations

from collections.abc import Collection

from dev.stack import ROOT, Stack

DAGS = ROOT / "tests" / "system" / "dags" / "woken"


def resize_pool(stack: Stack, slots: int) -> None:
    """Set the slots of the pool of the approvals, which is created if necessary."""
    pool = {"name": "gate", "slots": slots, "include_deferred": False}
    action = {"action": "create", "entities": [pool], "action_on_existence": "overwrite"}
    stack.client().patch("/api/v2/pools", json={"actions": [action]}).raise_for_status()


def read_approval_states(stack: Stack, dag_id: str, run_id: str) -> dict[int, str | None]:
    """Return the state of each approval by map index."""
    instances = stack.task_instances(dag_id, run_id)
    return {task["map_index"]: task["state"] for task in instances if task["task_id"].endswith("ask")}


def wait_for_approvals(stack: Stack, dag_id: str, run_id: str, states: Collection[str]) -> None:
    """Wait until every approval is in one of these states."""

    def has_states() -> bool:
        return set(read_approval_states(stack, dag_id, run_id).values()) <= set(states)

    stack.until(f"the approvals to be {' or '.join(states)}", has_states, timeout=600)


def open_requests(stack: Stack, dag_id: str, count: int, remind_every: int) -> str:
    """Trigger a run, and return its ID once all its requests exist.

    :param remind_every: In seconds. If reminders begin earlier, they keep the other requests from opening.
    """
    resize_pool(stack, count)
    run_id = stack.trigger(dag_id, conf={"count": count, "remind_every": remind_every})
    stack.until("the requests", lambda: len(stack.hitl(dag_id, run_id)) == count, timeout=600)
    return run_id
