"""Assignees who are spelled in another case, and quorums that the assignees cannot reach."""

from __future__ import annotations

import pytest
from dev.payments import Payments, pay
from tests.model.run import Run
from tests.model.scenarios import APPROVAL, QUORUM
from tests.tiers import mark_full

from airflow_handoff.operators.hitl import ApprovalOperator, EscalationStep, Group

OUT_OF_REACH = "cannot get enough approvals, because Bob Example cannot answer."


def pending(airflow, scenario, *users, **arguments):
    run = Run(airflow, scenario, assigned_users=list(users), **arguments)
    run.advance()
    return run


def pages(run, task_id="ask", user="rita"):
    """Return the request's page and the requester's list."""
    urls = (f"answer?dag_id={run.dag_id}&run_id=R&task_id={task_id}", f"inbox?view=asked&dag={run.dag_id}")
    return [run.airflow.call(user, "GET", f"/handoff/{url}").text for url in urls]


@pytest.mark.parametrize("channel", ["airflow", *mark_full("slack")])
def test_an_assignee_is_matched_regardless_of_case(airflow, channel):
    run = pending(airflow, APPROVAL, "Ada")
    assert run.request()["handoff"]["warnings"] == []
    assert run.dag_id in airflow.call("ada", "GET", f"/handoff/v1/inbox?dag_id={run.dag_id}").text
    assert run.answer("bob", channel=channel).status_code in (403, 409)
    assert run.answer("ada", channel=channel).status_code < 400
    run.advance()
    assert len(run.received) == 1


@pytest.mark.full
def test_link_for_a_name_in_another_case_votes_as_the_account(airflow):
    run = pending(airflow, QUORUM, "ada", "bob")
    airflow.edit_user("ada", username="ADA")
    assert run.answer("ada", channel="link").status_code == 200
    run.advance()
    assert run.answer("ada").status_code == 409
    run.approve("bob")
    assert len(run.received) == 1


def test_display_name_in_another_case_grants_nothing(airflow):
    run = pending(airflow, APPROVAL, {"id": str(airflow.user_ids["ada"]), "name": "Bob"})
    assert run.answer("bob").status_code == 403


def test_all_assignees_means_each_account_once_and_not_the_requester(airflow):
    run = pending(airflow, QUORUM, "Ada", "ada", "BOB", "Rita", required_approvals="all")
    assert run.request()["handoff"]["progress"]["required_approvals"] == 2
    assert run.answer("rita").status_code == 403
    run.approve("ada", "bob")
    assert len(run.received) == 1


@pytest.mark.full
def test_delegation_applies_to_names_in_another_case(airflow):
    run = pending(airflow, QUORUM, "Ada", "Bob")
    run.delegate("ada", "DAN")
    assert run.dag_id in airflow.call("dan", "GET", f"/handoff/v1/inbox?dag_id={run.dag_id}").text
    run.approve("dan")
    assert run.answer("ada").status_code == 409
    run.revoke_delegation("ada", "dan")


def test_quorum_cannot_be_met_after_a_deactivation(airflow):
    run = pending(airflow, QUORUM, "ada", "bob")
    assert not any("enough approvals" in page for page in pages(run))
    airflow.edit_user("bob", active=False)
    assert all(OUT_OF_REACH in page for page in pages(run))
    assert run.reassign("bob", "dan").status_code == 200
    assert not any("enough approvals" in page for page in pages(run))
    run.approve("ada", "dan")
    assert len(run.received) == 1


@pytest.mark.parametrize(
    ("arguments", "voter", "warns"),
    [
        ({}, None, False),
        ({"required_approvals": 3}, "bob", False),
        ({"required_approvals": 3}, "ada", True),
        ({"required_approvals": 3, "escalation": EscalationStep(after=3600, users=["dan"])}, None, False),
        ({"groups": [Group(name="a", users=["ada", "cleo"]), Group(name="b", users=["bob"])]}, None, True),
    ],
    ids=["enough are left", "has approved", "another has approved", "escalation adds one", "group is empty"],
)
@pytest.mark.full
def test_warning_appears_only_if_the_quorum_needs_the_inactive_user(airflow, arguments, voter, warns):
    run = pending(airflow, QUORUM, "ada", "bob", "cleo", **arguments)
    if voter:
        run.approve(voter)
    airflow.edit_user("bob", active=False)
    assert [OUT_OF_REACH in page for page in pages(run)] == [warns, warns]


@pytest.mark.full
@pytest.mark.parametrize("assignee", ["Ada", "ada"])
def test_quorum_cannot_be_met_after_an_earlier_stage(airflow, assignee):
    def build():
        review = ApprovalOperator(task_id="review", subject="Review?")
        release = ApprovalOperator(
            task_id="release", subject="Release?", assigned_users=[assignee], distinct_from="review"
        )
        review >> release >> pay("A")

    run = Payments(airflow, build)
    run.answer("review", "Approve", user="ada")
    assert (run.state("release"), run.paid) == ("failed", [])
    for page in pages(run, "release"):
        assert "ada has decided review" in page
        assert "Add an assignee to the Dag and clear the task" in page
    run.clear("review", include_downstream=True)
    run.answer("review", "Approve", user="bob")
    assert not any("could not be opened" in page for page in pages(run, "release"))
    run.answer("release", "Approve", user="ada")
    assert run.paid == ["A"]
