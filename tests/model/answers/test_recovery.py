"""Answers survive a retry, but neither a clear nor the deletion of their run."""

from __future__ import annotations

import pytest
from tests.model.run import Run
from tests.model.scenarios import APPROVAL, CALLBACK, QUORUM, RESULT_QUORUM, SCENARIOS
from tests.tiers import mark_full

MAIN_SCENARIOS = [APPROVAL, RESULT_QUORUM, CALLBACK]
OTHER_SCENARIOS = [
    pytest.param(scenario, marks=pytest.mark.full) for scenario in SCENARIOS if scenario not in MAIN_SCENARIOS
]


@pytest.mark.parametrize("scenario", [*MAIN_SCENARIOS, *OTHER_SCENARIOS], ids=repr)
def test_answer_counts_after_the_resumed_worker_is_killed(airflow, scenario):
    run = Run(airflow, scenario, retries=2)
    run.advance()
    for user in ("ada", "bob")[: scenario.quorum]:
        assert run.answer(user, quantity=4).status_code == 200
        assert run.advance(kill_after=1)
    assert run.received == [scenario.values(4)]


@pytest.mark.parametrize("scenario", [QUORUM, CALLBACK, *mark_full(APPROVAL)], ids=repr)
def test_answers_of_a_deleted_run_do_not_count(airflow, scenario):
    run = Run(airflow, scenario)
    run.approve()
    run.recreate()
    assert run.advance(kill_after=1)
    assert run.state() == "pending"
    run.approve()  # A callback reuses its Idempotency-Key.
    assert len(run.received) == 2


def test_reassignment_survives_a_clear_but_not_its_run(airflow):
    run = Run(airflow, APPROVAL)
    run.advance()
    assert run.reassign("ada", "dan").is_success
    run.clear()
    run.advance()
    assert "dan" in [user["id"] for user in run.request()["assigned_users"]]
    run.recreate()
    run.advance(kill_after=1)
    assert run.answer("dan").status_code == 403


@pytest.mark.full
def test_reassignment_ends_with_its_task_instance(airflow):
    run = Run(airflow, APPROVAL)
    run.advance()
    assert run.reassign("ada", "dan").is_success
    run.advance()
    run.ok("admin", "DELETE", f"{run.path}/taskInstances/ask")
    run.deploy(retries=2)  # The new Dag version makes Airflow create the task instance again.
    run.advance()
    run.clear()
    run.advance()
    assert (run.state(), run.answer("dan").status_code) == ("pending", 403)


@pytest.mark.parametrize("voters", [("ada",), *mark_full(("ada", "bob"))])
@pytest.mark.parametrize("retries_at_clear", [1, 0])
def test_clear_asks_again_whatever_happens_to_retries(airflow, voters, retries_at_clear):
    run = Run(airflow, QUORUM, retries=1)
    run.approve(*voters)
    run.deploy(retries=retries_at_clear)
    run.clear()
    run.deploy(retries=3)
    run.advance()
    assert (run.state(), run.voters()) == ("pending", [])


@pytest.mark.full
def test_early_callback_survives_a_retry_and_a_conflicting_one_is_denied(airflow):
    for calls in range(1, 30):
        run = Run(airflow, CALLBACK)
        assert run.answer("ada", quantity=4).json()["held"]
        assert run.answer("ada", quantity=5).status_code == 409
        killed = run.advance(kill_after=calls)
        assert run.received == [{"quantity": 4}], f"killed after {calls} calls"
        if not killed:
            break


def test_early_callback_of_a_deleted_run_does_not_count(airflow):
    run = Run(airflow, CALLBACK)
    assert run.answer("ada", quantity=4).json()["held"]
    run.recreate()
    run.advance()
    assert run.state() == "pending"


REJECTABLE = [
    scenario for scenario in SCENARIOS if scenario.no and not scenario.policy and scenario != CALLBACK
]


@pytest.mark.parametrize("scenario", [REJECTABLE[0], *mark_full(*REJECTABLE[1:])], ids=repr)
def test_rejection_applies_to_a_task_that_is_added_later(airflow, scenario):
    run = Run(airflow, scenario)
    run.advance()
    assert run.answer("ada", scenario.no).is_success
    run.advance()
    run.clear("pay")
    run.deploy(downstream="pay2", **({"options": ["pay2", "archive"]} if scenario.no == "archive" else {}))
    run.advance()
    assert (run.state("pay2"), run.received) == ("skipped", [])


def test_edited_early_callback_does_not_count(airflow):
    run = Run(airflow, CALLBACK)
    run.answer("ada", quantity=42)
    [variable] = run.ok("olaf", "GET", "/api/v2/variables")["variables"]
    edited = variable["value"].replace('"quantity": 42', '"quantity": 4200')
    run.ok("olaf", "PATCH", f"/api/v2/variables/{variable['key']}", key=variable["key"], value=edited)
    run.advance()
    assert run.state() == "failed"
    run.clear()
    run.advance()
    assert not run.answer("ada", quantity=42).json()["held"]
    run.advance()
    assert run.received == [{"quantity": 42}]
    assert run.ok("olaf", "GET", "/api/v2/variables")["variables"] == []


@pytest.mark.full
@pytest.mark.parametrize(
    ("status", "state", "received"), [("success", "success", [{"quantity": 3}]), ("fatal", "failed", [])]
)
def test_repeated_callback_reaches_a_retry_that_could_not_recover_it(
    airflow, separate_execution_api, status, state, received
):
    run = Run(airflow, CALLBACK)
    run.advance()
    run.answer("ada", status, quantity=3)
    assert run.advance(kill_after=1)
    assert run.state() == "pending"
    assert run.answer("ada", status, quantity=3).status_code == 200
    run.advance()
    assert (run.state(), run.received) == (state, received)
