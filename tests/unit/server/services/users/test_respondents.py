"""Every channel authorizes respondents through the auth manager."""

from __future__ import annotations

import pytest
from dev import rows
from tests.unit.server.services.answers.channels import CHANNELS, give

from airflow_handoff._store import records
from airflow_handoff.hitl.approvers import was_admitted
from airflow_handoff.hitl.policy import Excluded, Rules
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.server.services.users.respondents import matches_assignees

pytestmark = pytest.mark.asyncio

BOB = Respondent(id="bob", name="Bob")


@pytest.fixture
def manager(monkeypatch):
    """The auth manager of the running application; a test replaces its rule through ``monkeypatch``."""
    from airflow.api_fastapi.auth.managers.simple.simple_auth_manager import SimpleAuthManager

    if not hasattr(SimpleAuthManager, "is_authorized_hitl_task"):
        pytest.skip("Before Airflow 3.1.6, the auth manager does not decide who is an assignee.")

    def rule(decide):
        monkeypatch.setattr(
            SimpleAuthManager, "is_authorized_hitl_task", lambda self, **asked: decide(**asked)
        )

    return rule


@pytest.mark.parametrize("channel", CHANNELS)
@pytest.mark.usefixtures("manager")
async def test_anyone_can_answer_if_all_users_are_admins(api, dag_id, channel, monkeypatch):
    """With ``simple_auth_manager_all_admins``, unassigned users can answer."""
    monkeypatch.setenv("AIRFLOW__CORE__SIMPLE_AUTH_MANAGER_ALL_ADMINS", "True")
    rows.add_task(dag_id, "run", "gate", asked=rows.build_question(assigned_users=(BOB,)))
    page = (await api.call("GET", f"/handoff/v1/requests?dag_id={dag_id}", user="alice")).json()
    assert page["hitl_details"][0]["handoff"]["mine"] is True
    response = await give(api, channel, dag_id, "gate", user="alice")
    assert response.status_code == 200, response.text
    detail = rows.read_task(dag_id, "run", "gate")[1]
    assert detail.responded_by["id"] == "alice"
    assert detail.assignees == [BOB.model_dump()], "what is stored stays as it was asked"


@pytest.mark.parametrize("channel", CHANNELS)
async def test_an_auth_manager_can_treat_ids_as_groups(api, dag_id, channel, manager):
    """A custom auth manager can treat IDs as groups. Non-members get 403."""
    groups = {"alice": {"finance"}}

    def decide(*, assigned_users, user):
        return bool(groups.get(user.get_id(), set()) & assigned_users)

    manager(decide)
    finance = {"id": "finance", "name": "The finance team"}
    rows.add_task(dag_id, "run", "gate", asked=rows.build_question(assigned_users=(finance,)))
    assert (await give(api, channel, dag_id, "gate", user="bob")).status_code == 403
    assert (await give(api, channel, dag_id, "gate", user="alice")).status_code == 200


@pytest.mark.parametrize("channel", CHANNELS)
async def test_auth_manager_can_deny_assignee(api, dag_id, channel, manager):
    """Being assigned does not override it."""
    manager(lambda *, assigned_users, user: user.get_id() == "alice" and "bob" in assigned_users)
    rows.add_task(dag_id, "run", "gate", asked=rows.build_question(assigned_users=(BOB,)))
    assert (await give(api, channel, dag_id, "gate", user="bob")).status_code == 403
    assert (await give(api, channel, dag_id, "gate", user="alice")).status_code == 200


async def test_unassigned_request_skips_assignee_check(api, dag_id, manager):
    """This matches Airflow."""

    def decide(**asked):
        raise AssertionError("asked about nobody")

    manager(decide)
    rows.add_task(dag_id, "run", "gate")
    assert (await api.approve(dag_id, "gate", user="bob")).status_code == 200


class User:
    """A user of an auth manager whose ids are numbers."""

    def get_id(self):
        """Return a number."""
        return 7

    def get_name(self):
        """Return a name."""
        return "ada"


@pytest.mark.parametrize(("person", "found"), [("7", True), ("ada", True), ("8", False)])
async def test_auth_manager_receives_native_user_id(api, person, found):
    """This applies whether the user was assigned by ID or by name."""
    people = [Respondent.from_value(person)]
    assert matches_assignees(User(), people) is found


@pytest.mark.parametrize("channel", CHANNELS)
async def test_the_decision_of_the_auth_manager_reaches_the_task(api, dag_id, channel, manager):
    """The decision is passed to the task without changing its suspension time."""
    manager(lambda *, assigned_users, user: user.get_id() == "alice" and "bob" in assigned_users)
    asked = rows.build_question(assigned_users=(BOB,))
    rows.add_task(dag_id, "run", "gate", asked=asked, row_people=({"id": "carol", "name": "Carol"},))
    suspended = records.read_request(dag_id, "run", "gate", -1)
    assert (await give(api, channel, dag_id, "gate", user="alice")).status_code == 200
    task = records.read_request(dag_id, "run", "gate", -1)
    state = RequestState.from_kwargs(task.next_kwargs)
    assert state.admitted == ("alice",)
    assert was_admitted(state, Respondent.from_value("alice"))
    assert not was_admitted(state, Respondent.from_value("carol"))
    if task.state == "deferred":
        assert task.updated_at == suspended.updated_at


async def test_a_question_that_changes_meanwhile_is_not_answered(api, dag_id, manager, monkeypatch):
    """Nothing is written if the assignees have changed."""
    manager(lambda *, assigned_users, user: "bob" in assigned_users)
    asked = rows.build_question(assigned_users=(BOB,))
    rows.add_task(dag_id, "run", "gate", asked=asked, row_people=({"id": "carol", "name": "Carol"},))
    from airflow_handoff._store import answers

    real = answers.store_answers

    def asked_again(*arguments):
        rows.change_task(dag_id, "run", "gate", state=None, next_kwargs=None)
        return real(*arguments)

    monkeypatch.setattr(answers, "store_answers", asked_again)
    monkeypatch.setattr(
        "airflow_handoff.server.services.lists.approval_keys.read_approval_keys",
        lambda dag, version: {"gate": "gate"},
    )
    assert (await api.approve(dag_id, "gate", user="alice")).status_code == 409
    assert rows.read_task(dag_id, "run", "gate")[1].responded_at is None


async def test_requester_is_matched_by_full_name(api, dag_id, monkeypatch):
    """Airflow 3.4 records the full name under FAB."""
    from airflow.api_fastapi.auth.managers.simple.user import SimpleAuthManagerUser

    full = {"alice": "Alice Example"}
    monkeypatch.setattr(
        SimpleAuthManagerUser, "get_display_name", lambda user: full.get(user.username, ""), raising=False
    )
    starter = Excluded(
        person=Respondent.from_value("Alice Example"), reason="Alice Example has triggered this run."
    )
    rows.add_task(
        dag_id, "run", "gate", asked=rows.build_question(form={}), policy=Rules(excluded=(starter,))
    )
    refused = await api.patch(dag_id, "gate", ["Approve"], user="alice")
    assert (refused.status_code, refused.json()["detail"]) == (403, starter.reason)
    assert (await api.patch(dag_id, "gate", ["Approve"], user="bob")).status_code == 200
