"""A requester can withdraw in every phase in which an answer could count, and no default overrules that."""

from __future__ import annotations

from datetime import timedelta

import pytest
from airflow.providers.fab.auth_manager.models import Role, User
from airflow.utils.session import create_session
from tests.model.delayed_answers import start_pending_run
from tests.model.generated.stalls import replace_event_with_timeout
from tests.model.run import Forms
from tests.model.scenarios import TIMEOUT

from airflow_handoff._store.answers import can_resume_with_event

HOUR = timedelta(hours=1)


@pytest.fixture
def run(airflow, monkeypatch):
    """A request for two approvals, which its timeout would approve. A withdrawal does not wait."""
    monkeypatch.setattr("airflow_handoff.server.services.answers.answer.AnswerService.max_wait", 0)
    return start_pending_run(airflow, remind_after=HOUR, on_timeout="auto_approve")


def read_page(run):
    return run.airflow.call("rita", "GET", f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=ask").text


def withdraw(run):
    action, values = next(form for form in Forms(read_page(run)).forms if "withdraw" in form[0])
    return run.airflow.call("rita", "POST", action, data=values)


def pass_deadline(run):
    for _ in range(2):
        run.airflow.clock.shift(TIMEOUT)
        run.advance()


@pytest.mark.parametrize("is_paused", [True, pytest.param(False, marks=pytest.mark.full)])
@pytest.mark.parametrize(("cause", "state"), [("reminder", "scheduled"), ("vote", "failed")])
def test_a_woken_task_is_withdrawn(airflow, run, cause, state, is_paused):
    if cause == "vote":
        assert run.answer("ada").is_success
    airflow.clock.shift(2 * HOUR)
    assert airflow.schedule(run.dag_id)
    run.ok("admin", "PATCH", f"/api/v2/dags/{run.dag_id}", is_paused=is_paused)
    assert withdraw(run).status_code == 303
    assert run.state() == state
    assert run.ok("ada", "GET", f"/handoff/v1/pending?dag_id={run.dag_id}")["hitl_details"] == []
    run.ok("admin", "PATCH", f"/api/v2/dags/{run.dag_id}", is_paused=False)
    pass_deadline(run)
    assert (run.state(), run.received) == ("failed", [])
    page = read_page(run)
    assert "You withdrew this request" in page
    assert "tried to" not in page
    assert "failed before the answer" not in page


def test_no_default_applies_if_the_task_loses_the_withdrawal(airflow, run):
    if not can_resume_with_event():
        pytest.skip("before Airflow 3.3, the API server cannot resume a task on SQLite")
    assert withdraw(run).status_code == 303
    replace_event_with_timeout(airflow.task_instance(run.dag_id, "ask"))
    pass_deadline(run)
    assert (run.state(), run.received) == ("failed", [])


@pytest.mark.full
def test_a_late_withdrawal_is_refused(airflow, run):
    airflow.clock.shift(TIMEOUT + HOUR)
    assert withdraw(run).status_code == 409
    pass_deadline(run)
    assert run.state("pay") == "success"


def test_requester_who_has_become_a_viewer_cannot_withdraw(airflow, run):
    action, values = next(form for form in Forms(read_page(run)).forms if "withdraw" in form[0])
    with create_session(scoped=False) as session:
        requester = session.get(User, airflow.user_ids["rita"])
        roles = [role.id for role in requester.roles]
        requester.roles = list(session.get(User, airflow.user_ids["viewer"]).roles)
    try:
        response = airflow.call("rita", "POST", action, data=values)
    finally:
        with create_session(scoped=False) as session:
            session.get(User, airflow.user_ids["rita"]).roles = [session.get(Role, role) for role in roles]
    assert (response.status_code, run.state()) == (403, "pending")
