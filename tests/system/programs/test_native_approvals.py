"""The coordinator runs the Python operator for an approval in a native Dag, whichever SDK describes it."""

from __future__ import annotations

import functools
from typing import Any

import pytest
from tests.runtimes import native
from tests.system.coordinator_settings import CACHE, PROGRAMS


@functools.cache
def deploy() -> None:
    """Deploy a program without the execute bit, whose manifest does not list its Dag."""
    from airflow.sdk import DAG, BaseOperator, chain

    with DAG("native_policy", params={"limit": 3}, default_args={"queue": "whole"}) as dag:
        names = ("total", "approve", "publish", "announce")
        chain(*(BaseOperator(task_id=name) for name in names))
    policy = {
        "subject": "Publish {{ params.limit }}?",
        "assigned_users": ["admin", "alice", "bob"],
        "required_approvals": 2,
        "allow_self_approval": False,
        "response_timeout": 3600,
    }
    packed = CACHE / "native_policy"
    native.pack(CACHE / "native_policy.py", packed, [native.entry(dag, approvals={"approve": policy})])
    packed.chmod(0o644)
    packed.replace(PROGRAMS / packed.name)


pytestmark = [pytest.mark.since("3.4"), pytest.mark.run("native_policy", writes=deploy)]


@pytest.mark.journey
def test_policy_is_enforced(run: Any) -> None:
    """Self-approval and Mark Success are denied, and two approvals resume the Dag run."""
    assert [request["subject"] for request in run.hitl()] == ["Publish 3?"]
    assert run.answer("approve", "Approve", user="admin").status_code == 403
    mark = run.stack.client("alice").patch(f"{run.api}/taskInstances/approve", json={"new_state": "success"})
    assert mark.status_code == 403
    for user in ("alice", "bob"):
        assert run.answer("approve", "Approve", user=user).status_code == 200
    assert run.wait_run() == "success", run.describe()
    assert [vote["respondent"]["name"] for vote in run.xcom("approve")["votes"]] == ["alice", "bob"]
    assert run.states()["publish"] == "success"


def test_rejection_survives_a_clear(run: Any) -> None:
    """The downstream task is skipped again after it is cleared."""
    assert run.answer("approve", "Reject", user="alice").status_code == 200
    assert run.wait_run() == "success", run.describe()
    run.clear(["publish"])
    assert run.wait_run() == "success", run.describe()
    assert run.states()["publish"] == "skipped"


def test_user_cannot_get_past_the_approval(run: Any) -> None:
    """A partial clear is refused, and the start check stops the program after a marked task."""
    alice = run.stack.client("alice")
    clear = {"dag_run_id": run.run_id, "task_ids": ["total"], "only_failed": False, "dry_run": False}
    assert alice.post(f"/api/v2/dags/{run.dag_id}/clearTaskInstances", json=clear).status_code == 409
    assert alice.patch(f"{run.api}/taskInstances/publish", json={"new_state": "success"}).status_code == 200
    assert "approve is still pending" in run.wait_tasks({"announce": "failed"})["announce"]["note"]
