"""Signed links under an auth manager that cannot look up accounts, and other checks that fail closed."""

from __future__ import annotations

from datetime import timedelta

import pytest
from airflow.utils.types import DagRunTriggeredByType
from dev import rows

from airflow_handoff._store.records import TaskKey
from airflow_handoff.compat.versions import HAS_AWAITING_INPUT
from airflow_handoff.hitl.approvers import Ineligible, evaluate_eligibility
from airflow_handoff.hitl.delivery.token import LinkClaim
from airflow_handoff.hitl.policy import Excluded, Rules
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.state import Delegation, RequestState
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.services.answers.answer import AnswerService
from airflow_handoff.server.services.answers.validation import Submission
from airflow_handoff.server.services.users.identity import SignedUser

RITA = {"id": "7f3a", "name": "rita"}
RITA_EMAIL = {"id": "7f3a", "name": "rita@example.org"}


async def approve_by_link(dag_id, user):
    """Return the HTTP status."""
    signed = SignedUser.from_claim(LinkClaim("", "", user, rows.utcnow()))
    try:
        await AnswerService(timedelta()).submit_answer(
            TaskKey(dag_id, "run", "ask"), Submission(signed, ("Approve",), {}, "link")
        )
    except ApiError as error:
        return error.status
    return 200


@pytest.mark.asyncio
@pytest.mark.parametrize(
    ("requester", "link", "status"),
    [
        ([RITA], {"id": "7f3a", "name": "Rita L"}, 403),
        (["rita"], {"id": "7f3a", "name": "Rita L"}, 403),
        ([RITA], "r.l@example.org", 403),
        ([RITA, RITA_EMAIL], "Rita@Example.org", 403),
        ([RITA, RITA_EMAIL], "dan@example.org", 200),
        ([RITA], {"id": "9c1b", "name": "Dan"}, 200),
        (["rita"], "dan", 200),
    ],
)
async def test_link_must_be_distinguishable_from_the_requester(api, dag_id, requester, link, status):
    """*requester* is what the task knows about her."""
    rows.change_run(dag_id, "run", triggering_user_name="rita", triggered_by=DagRunTriggeredByType.UI)
    user = Respondent.from_value(link)
    rules = Rules(
        first=[user, "bob"], excluded=[Excluded(person=one, reason="requester") for one in requester]
    )
    rows.add_task(
        dag_id, "run", "ask", policy=rules, asked=rows.build_question(assigned_users=rules.everyone)
    )
    assert await approve_by_link(dag_id, user) == status


@pytest.mark.asyncio
@pytest.mark.parametrize("link_first", [True, False])
async def test_link_and_login_share_one_vote(api, dag_id, monkeypatch, link_first):
    """The link and the login have different IDs, and only the name connects them."""
    from airflow.api_fastapi.auth.managers.simple.user import SimpleAuthManagerUser

    monkeypatch.setattr("airflow_handoff._airflow.accounts.load_active_user", lambda *_: None)
    monkeypatch.setattr(SimpleAuthManagerUser, "get_id", lambda self: f"id-of-{self.username}")
    if hasattr(manager := type(api.app.state.auth_manager), "is_authorized_hitl_task"):
        monkeypatch.setattr(manager, "is_authorized_hitl_task", lambda self, **_: True)
    alice = Respondent(id="a.l@example.org", name="alice")
    rules = Rules(required_approvals=2, first=[alice, "bob"])
    rows.add_task(
        dag_id, "run", "ask", policy=rules, asked=rows.build_question(assigned_users=rules.everyone)
    )

    async def approve(by_link):
        return (
            await approve_by_link(dag_id, alice)
            if by_link
            else (await api.approve(dag_id, "ask", user="alice")).status_code
        )

    assert await approve(link_first) == 200
    rows.count_vote(dag_id, "run", "ask")
    assert await approve(not link_first) == 409


def test_expired_delegate_is_denied_in_the_task():
    """Without the plugin, Airflow accepts the answer because the row still lists the delegate."""
    now = rows.utcnow()
    state = RequestState(
        approval_key="ask",
        kind="approval",
        question=rows.build_question(assigned_users=["ada"]),
        delegations=[Delegation(delegator="ada", receiver="dan", until=now)],
        row_people=["ada", "dan"],
    )
    assert isinstance(evaluate_eligibility(state, Respondent.from_value("dan"), now), Ineligible)


@pytest.mark.asyncio
@pytest.mark.skipif(not HAS_AWAITING_INPUT, reason="a triggerer schedules the task on older versions")
async def test_second_vote_reports_that_the_dag_is_paused(api, dag_id):
    """The first vote is not counted until the Dag is unpaused."""
    rows.add_task(dag_id, "run", "ask", policy=Rules(required_approvals=2))
    rows.change_dag(dag_id, is_paused=True)
    assert (await api.approve(dag_id, "ask", user="alice")).status_code == 200
    response = await api.approve(dag_id, "ask", False, user="bob")
    assert (response.status_code, "is paused" in response.text) == (409, True)


@pytest.mark.asyncio
@pytest.mark.skipif(not HAS_AWAITING_INPUT, reason="airflow dags test cannot wait on older versions")
async def test_second_vote_waits_in_a_test_run_of_a_paused_dag(api, dag_id, monkeypatch):
    """``airflow dags test`` runs the task that counts the first vote."""
    monkeypatch.setattr("airflow_handoff.server.services.answers.answer.AnswerService.max_wait", 0)
    rows.add_task(dag_id, "run", "ask", policy=Rules(required_approvals=2))
    rows.change_dag(dag_id, is_paused=True)
    rows.change_run(dag_id, "run", triggered_by="TEST")
    assert (await api.approve(dag_id, "ask", user="alice")).status_code == 200
    assert (await api.approve(dag_id, "ask", user="bob")).status_code == 425
