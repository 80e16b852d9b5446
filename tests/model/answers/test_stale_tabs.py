"""Answers that name the question they were given for, as the Airflow UI and its clients send them."""

from __future__ import annotations

import pytest
from tests.model.run import Run
from tests.model.scenarios import QUANTITY, Scenario
from tests.tiers import mark_full

from airflow_handoff.compat.versions import HAS_REGIONS
from airflow_handoff.decorators import Question

THREE_VOTES = Scenario("ApprovalOperator", "Approve", "Reject", quorum=3)
BROWSER = {"Sec-Fetch-Site": "same-origin"}
CLIENTS = [
    pytest.param(BROWSER, id="Airflow UI"),
    pytest.param(
        {}, id="REST client", marks=pytest.mark.skipif(not HAS_REGIONS, reason="Needs request_created_at")
    ),
]


def load(run, user, headers):
    """Read the request, and return a function that approves what was read."""
    path = f"{run.path}/taskInstances/ask/{{}}/hitlDetails"
    detail = run.airflow.call(user, "GET", path.format(-1), headers=headers).json()
    body = {"chosen_options": ["Approve"], "params_input": {}}
    if HAS_REGIONS:
        body["request_created_at"] = detail["created_at"]
    path = path.format(detail["task_instance"]["map_index"])
    return lambda: run.airflow.call(user, "PATCH", path, json=body, headers=headers).status_code


@pytest.mark.parametrize("headers", CLIENTS)
def test_a_vote_does_not_outdate_a_tab(airflow, headers):
    """All approvers open the request before the first one votes."""
    run = Run(airflow, THREE_VOTES, notifiers=[])
    run.advance()
    for approve in [load(run, user, headers) for user in ("ada", "bob", "cleo")]:
        assert approve() == 200
        run.advance()
    assert run.received == [{"quantity": QUANTITY}]


@pytest.mark.parametrize("headers", CLIENTS)
@pytest.mark.parametrize("earlier_votes", [("dan",), *mark_full(())])
def test_a_correction_outdates_a_tab(airflow, headers, earlier_votes):
    """It stays outdated if the corrector votes again, and a tab that shows the correction is current."""
    run = Run(
        airflow,
        THREE_VOTES,
        notifiers=[],
        assigned_users=["ada", "bob", "cleo", "dan"],
        required_rejections=2,
    )
    run.advance()
    for user in earlier_votes:
        run.approve(user)
    before = load(run, "bob", headers)
    assert run.answer("ada", quantity=7).status_code == 200
    run.advance()
    after = load(run, "bob", headers)
    assert before() == 409
    assert run.answer("ada", "Reject").status_code == 200
    run.advance()
    assert (before(), after()) == (409, 200)


@pytest.mark.parametrize("headers", CLIENTS)
def test_a_clear_outdates_a_tab(airflow, headers):
    """The new attempt has the same question, and already has a vote."""
    run = Run(airflow, THREE_VOTES, notifiers=[])
    run.advance()
    approve = load(run, "bob", headers)
    run.clear()
    run.approve("ada")
    assert approve() == 409


@pytest.mark.skipif(not HAS_REGIONS, reason="Needs request_created_at")
def test_a_new_round_outdates_a_tab(airflow):
    """The new round has the same question, and already has a vote."""
    run = Run(airflow, THREE_VOTES, notifiers=[], revise=lambda context, comment: Question())
    run.advance()
    approve = load(run, "bob", {})
    assert run.answer("ada", "Reject").status_code == 200
    run.approve("ada")
    assert approve() == 409
