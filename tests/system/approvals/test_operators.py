"""The operators on a real Airflow."""

from __future__ import annotations

from datetime import datetime, timedelta
from typing import Any

import httpx
import pytest


def ok(response: httpx.Response) -> None:
    """Assert that the answer was accepted."""
    assert response.status_code == 200, response.text


@pytest.mark.run("operators_forms")
def test_a_form_with_dynamic_options_and_a_broken_notifier(run: Any) -> None:
    """The form has the task's fields and upstream options, despite a failing notifier."""
    rows = {row["task_instance"]["task_id"]: row for row in run.hitl()}
    assert (rows["choose"]["subject"], rows["choose"]["options"]) == (
        "Param a is 1",
        ["red", "green", "blue"],
    )
    assert set(rows["choose"]["params"]) == {"shade", "comment"}
    assert set(rows["entry"]["params"]) == {"count", "unit"}
    ok(run.answer("choose", ["blue", "red"], {"shade": "light", "comment": "both are fine"}))
    ok(run.answer("entry", "OK", {"count": 3}))
    # A slow notifier exceeded execution_timeout before the task suspended.
    assert "Broken failed" in run.task_log("reported")
    assert run.xcom("reported", "reported") is True
    ok(run.answer("reported", "yes"))
    assert run.wait_run() == "success"
    answer = run.xcom("choose")
    assert (answer["chosen_options"], answer["params_input"]) == (["blue", "red"], {"shade": "light"})
    assert (answer["comment"], answer["timedout"]) == ("both are fine", False)
    assert answer["responded_by_user"]["id"] == "admin"
    assert run.xcom("entry")["params_input"] == {"count": 3, "unit": "kg"}


@pytest.mark.compat
@pytest.mark.run("operators_timeouts", until={})
@pytest.mark.journey
def test_timeouts_with_and_without_defaults(run: Any) -> None:
    """A timeout applies the defaults, or fails the task without a retry."""
    assert run.wait_run() == "failed"
    assert run.states() == {
        "default": "success",
        "after_default": "success",
        "nothing": "failed",
        "required": "failed",
        "rejected": "success",
        "after_rejected": "skipped",
    }
    answer = run.xcom("default")
    assert (answer["chosen_options"], answer["params_input"]) == (["no"], {"n": 7})
    assert (answer["responded_by_user"], answer["timedout"]) == (None, True)
    assert run.task_instance("nothing")["try_number"] == 1
    for name in ("nothing", "required"):
        kept = run.xcom(name, "handoff")
        assert (kept["outcome"], kept["code"]) == ("timed_out", "HumanTimeout")


@pytest.mark.compat
@pytest.mark.run("operators_decisions")
def test_decisions_are_not_retried_and_a_branch_finds_its_tasks(run: Any) -> None:
    """Approve continues, Reject skips or fails, and branching works inside a group."""
    for task_id, option in [("yes", "Approve"), ("no", "Reject"), ("all_off", "Reject"), ("final", "Reject")]:
        ok(run.answer(task_id, option))
    ok(run.answer("g.branch", "one"))
    assert run.wait_run() == "failed"
    assert run.states() == {
        "yes": "success",
        "after_yes": "success",
        "no": "success",
        "after_no": "skipped",
        "later": "success",
        "all_off": "success",
        "direct": "skipped",
        "always": "skipped",
        "final": "failed",
        "after_final": "upstream_failed",
        "g.branch": "success",
        "g.one": "success",
        "g.two": "skipped",
        "g.three": "skipped",
        "g.join": "success",
    }
    assert run.task_instance("final")["try_number"] == 1
    for task_id, outcome, code in [
        ("yes", "approved", None),
        ("no", "rejected", None),
        ("final", "rejected", "HumanRejected"),
        ("g.branch", "branched", None),
    ]:
        kept = run.xcom(task_id, "handoff")
        assert (kept["outcome"], kept["code"]) == (outcome, code)


@pytest.mark.compat
@pytest.mark.run("operators_mapped")
def test_decisions_in_mapped_groups(run: Any) -> None:
    """Each map index is decided separately. Shared downstream tasks follow the policy."""
    ok(run.answer("gate.ask", "Reject", map_index=0))
    ok(run.answer("gate.ask", "Approve", map_index=1))
    ok(run.answer("fork.ask", "left", map_index=0))
    ok(run.answer("fork.ask", "right", map_index=1))
    for index, (each, most) in enumerate([("Approve", "Reject"), ("Reject", "Approve"), ("Approve",) * 2]):
        ok(run.answer("each", each, map_index=index))
        ok(run.answer("most", most, map_index=index))
    assert run.wait_run() == "success"
    states = run.states()
    assert {key: states[key] for key in states if key[0] in ("gate.work", "fork.left", "fork.right")} == {
        ("gate.work", 0): "skipped",
        ("gate.work", 1): "success",
        ("fork.left", 0): "success",
        ("fork.right", 0): "skipped",
        ("fork.left", 1): "skipped",
        ("fork.right", 1): "success",
    }
    assert (states["publish"], states["go"]) == ("skipped", "success")


@pytest.mark.run("operators_cancelled")
@pytest.mark.run("operators_cancelled")
@pytest.mark.run("operators_cancelled")
def test_cancelled_request_accepts_no_answer(runs: list[Any]) -> None:
    """A failed or deleted task or run never continues as approved."""
    task, run, deleted = runs
    client = run.stack.client()
    for path, state in (
        (f"{task.api}/taskInstances/ask", "new_state"),
        (run.api, "state"),
        (deleted.api, "state"),
    ):
        ok(client.patch(path, json={state: "failed"}))
    gone = {404, 409}
    if run.stack.database == "postgresql":  # On SQLite, deleting an active run crashes the scheduler.
        assert client.delete(deleted.api).status_code == 204
        gone = {404}
    for one, expected in ((task, {409}), (run, {404, 409}), (deleted, gone)):
        assert one.answer("ask", "Approve").status_code in expected
        assert client.post(f"{one.route}/approve/ask", json={"approved": True}).status_code in expected
    task.wait_tasks({"ask": "failed", "after": "upstream_failed"})
    assert run.wait_run() == "failed"
    assert run.states()["after"] not in {"success", "running", "scheduled", "queued"}
    assert (task.xcom("ask"), run.xcom("ask")) == (None, None)


@pytest.mark.proves("pool-slots")
@pytest.mark.run("operators_pool", until={})
def test_a_pool_of_one_slot_that_counts_deferred_tasks(run: Any) -> None:
    """A task that is awaiting input uses no pool slot. A deferred one does if the pool counts them.

    Neither counts toward the Dag's limit on active tasks.
    """
    stack = run.stack
    pool = {"name": "operators_one_slot", "slots": 1, "include_deferred": True}
    assert stack.client().post("/api/v2/pools", json=pool).status_code in (201, 409)
    run.wait_tasks({"ask": stack.suspended_state})
    if stack.suspended_state == "awaiting_input":
        run.wait_tasks({"other": "success"})
    else:
        # Wait for several scheduler loops to show that the task does not start.
        def seen() -> datetime:
            return datetime.fromisoformat(
                stack.get("monitor/health")["scheduler"]["latest_scheduler_heartbeat"]
            )

        suspended_at = seen()
        stack.until("the scheduler to come by", lambda: seen() - suspended_at > timedelta(seconds=10))
        assert run.task_instance("other")["state"] in (None, "scheduled")
    ok(run.answer("ask", "Approve"))
    assert run.wait_run() == "success"


@pytest.mark.full
@pytest.mark.run("example_hitl_operator")
def test_the_standard_providers_own_example(run: Any) -> None:
    """With only the import changed it runs to its end: every operator, its notifier, a default, a branch."""
    ok(run.answer("wait_for_input", "OK", {"information": "green"}))
    ok(run.answer("wait_for_option", "option 2"))
    ok(run.answer("wait_for_multiple_options", ["option 4", "option 6"]))
    run.wait_tasks(
        {"wait_for_default_option": "success", "valid_input_and_options": run.stack.suspended_state}
    )
    body = next(r["body"] for r in run.hitl() if r["task_instance"]["task_id"] == "valid_input_and_options")
    for shown in ("Input: green", "['option 2']", "['option 4', 'option 6']", "['option 7']"):
        assert shown in body
    ok(run.answer("valid_input_and_options", "Approve"))
    run.wait_tasks({"choose_a_branch_to_run": run.stack.suspended_state})
    ok(run.answer("choose_a_branch_to_run", "task_2"))
    assert run.wait_run() == "success"
    states = run.states()
    assert [states[f"task_{n}"] for n in (1, 2, 3)] == ["skipped", "success", "skipped"]
    assert "Url to respond http://localhost:28080/dags/" in run.task_log("wait_for_option")
