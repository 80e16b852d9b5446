"""Features of the request page that depend on accounts or on the Dag."""

from __future__ import annotations

from datetime import timedelta

import pytest
from airflow.sdk import Param
from tests.model.run import Forms, Run
from tests.model.scenarios import QUORUM, Scenario
from tests.tiers import mark_full

APPROVAL = Scenario("ApprovalOperator", "Approve", "Reject")


def page(run, user="ada"):
    """Return the HTML of the request page."""
    return run.airflow.call(user, "GET", f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=ask").text


@pytest.mark.parametrize("name", ["dan example", *mark_full("Dan", "dan@example.org")])
def test_reassign_by_name_or_email(airflow, name):
    """A partial name gets suggestions, and the note reaches the new assignee."""
    run = Run(airflow, APPROVAL)
    run.advance()
    assert '<option value="dan">Dan Example' in page(run)
    action, values = next(form for form in Forms(page(run)).forms if "hand-over" in form[0])
    values["note"] = "You ordered it"
    vague = airflow.call("ada", "POST", action, data=values | {"to": "Dan Ex"})
    assert (vague.status_code, "(dan)" in vague.text, "You ordered it" in vague.text) == (400, True, True)
    assert airflow.call("ada", "POST", action, data=values | {"to": name}).status_code == 303
    run.advance()
    if airflow.task_instance(run.dag_id, "ask").state == "deferred":
        return  # Before Airflow 3.3, a task on SQLite is not resumed to send notifications.
    assert airflow.emails[-1]["To"] == "dan@example.org"
    assert "You ordered it" in airflow.emails[-1].get_body("plain").get_content()


def test_rejecting_ignores_required_fields(airflow):
    """Approving still requires them."""
    run = Run(airflow, Scenario("task.approval", "Approve", "Reject"), params={"code": Param(type="integer")})
    run.advance()
    assert [run.answer("ada", one, channel="page").status_code for one in ("Approve", "Reject")] == [400, 303]
    run.advance()
    assert (run.state(), run.state("pay")) == ("success", "skipped")


def test_page_explains_a_dag_run_timeout(airflow):
    """On timeout, the scheduler skips the unfinished tasks."""
    run = Run(airflow, APPROVAL)
    dag = airflow.dags[run.dag_id]
    dag.dagrun_timeout = timedelta(minutes=30, seconds=50)
    airflow.deploy(dag)
    run.advance()
    assert "in 30 minutes" in page(run)
    airflow.clock.shift(timedelta(hours=1))
    airflow.task_instance(run.dag_id, "ask").set_state("skipped")
    assert "process timed out" in page(run)
    assert "Waiting for" not in page(run)


def test_username_is_added_only_to_a_name_that_could_be_another_users(airflow):
    """Users can edit their display name."""
    run = Run(airflow, APPROVAL, assigned_users=["ada"])
    run.advance()
    assert "Waiting for Ada Example" in page(run, "bob")
    assert "Waiting for you" in page(run)
    run.answer("ada", quantity=5, channel="page")
    run.advance()
    assert run.received == [{"quantity": 5}]
    assert "Ada Example</strong> approved" in page(run, "bob")
    for first_name, last_name in (("cleo", "Example"), ("Dan", ""), ("You", ""), ("Cl\u0435o", "Example")):
        airflow.edit_user("ada", first_name=first_name, last_name=last_name)
        assert f"Approved by {f'{first_name} {last_name}'.strip()} (ada)" in page(run, "bob")


def test_login_returns_to_the_page_from_the_home_page(airflow):
    """Single sign-on may ignore the ``next`` parameter."""
    cookie = airflow.call(None, "GET", "/handoff/inbox?view=all").headers["set-cookie"].partition(";")[0]
    home = airflow.call("ada", "GET", "/", headers={"cookie": cookie})
    assert (
        airflow.call("ada", "GET", home.headers["location"]).headers["location"] == "/handoff/inbox?view=all"
    )


@pytest.mark.parametrize("scenario", [QUORUM, *mark_full(APPROVAL)], ids=repr)
def test_closed_request_shows_its_body_without_the_vote_count(airflow, scenario):
    """A bold line of the Dag author's is kept."""
    run = Run(airflow, scenario, body="**420 EUR for 3 chairs.**")
    run.approve()
    assert ("420 EUR for 3 chairs." in page(run), "1 of 2" in page(run)) == (True, False)


def test_partly_approved_lists_a_request_from_its_first_vote(airflow):
    """The vote is in the request's row at first, and in the task's state once it has been counted."""
    run = Run(airflow, QUORUM)

    def is_listed():
        text = airflow.call("cleo", "GET", f"/handoff/inbox?view=votes&dag={run.dag_id}").text
        return f"answer?dag_id={run.dag_id}" in text

    run.advance()
    assert not is_listed()
    assert run.answer("ada", "Approve").is_success
    assert is_listed()
    run.advance()
    assert (run.state(), is_listed()) == ("pending", True)
