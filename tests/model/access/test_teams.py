"""The permissions of a Dag's team count."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest
from airflow.api_fastapi.app import get_auth_manager
from airflow.configuration import conf
from airflow.models import dag as dag_models
from airflow.models.dagbundle import DagBundleModel
from airflow.models.team import Team
from airflow.utils.session import create_session
from dev.payments import Payments, pay

from airflow_handoff.compat.versions import HAS_AUDIT_LOGS_ALL
from airflow_handoff.operators.hitl import ApprovalOperator

TEAMS = {"ada": "finance", "bob": "finance", "viewer": "finance", "olaf": "finance", "admin": "sales"}


@pytest.fixture
def restrict_to_teams(airflow, monkeypatch):
    """Return a function that gives the Dags to finance. As in Keycloak, nobody may change global objects."""

    def restrict_method(manager, name):
        has_role = getattr(manager, name)

        def is_authorized(*, method, user, details=None, **arguments):
            is_member = getattr(details, "team_name", None) == TEAMS[user.get_name()]
            return (is_member or method == "GET") and has_role(method=method, user=user, **arguments)

        monkeypatch.setattr(manager, name, is_authorized)

    def restrict():
        monkeypatch.setenv("AIRFLOW__CORE__MULTI_TEAM", "True")
        with create_session() as session:
            bundle = session.get(DagBundleModel, "dags-folder")
            bundle.teams.append(Team(name="finance"))
        if hasattr(dag_models, "clear_team_name_cache"):  # Airflow remembers a Dag's team for 30 seconds.
            dag_models.clear_team_name_cache()
        for name in ("is_authorized_dag", "is_authorized_variable"):
            restrict_method(get_auth_manager(), name)

    with airflow.use_auth_manager("simple"):
        yield restrict
    with create_session() as session:
        bundle = session.get(DagBundleModel, "dags-folder")
        teams, bundle.teams = list(bundle.teams), []
        for team in teams:
            session.delete(team)


@pytest.mark.full
@pytest.mark.skipif(not conf.has_option("core", "multi_team"), reason="Airflow 3.1 has no teams")
def test_users_of_the_team_can_delegate_and_its_op_is_exempt(airflow, restrict_to_teams):
    run = Payments(
        airflow, lambda: ApprovalOperator(task_id="ask", subject="Pay?", assigned_users=["ada"]) >> pay("A")
    )
    restrict_to_teams()

    def call_as(users, method, path, **body):
        return [airflow.call(user, method, path, json=body).status_code for user in users]

    delegation = {"to": "bob", "until": (datetime.now(UTC) + timedelta(days=1)).isoformat()}
    assert call_as(("ada", "viewer"), "POST", "/handoff/v1/delegations", **delegation) == [200, 403]
    assert call_as(("olaf",), "POST", "/handoff/v1/delegations", **delegation, **{"from": "ada"}) == [403]
    hand_over = f"/handoff/v1/dags/{run.dag_id}/runs/R/requests/ask/hand-over"
    assert call_as(("admin", "olaf"), "POST", hand_over, to="olaf", **{"from": "ada"}) == [403, 200]
    task, users = f"{run.path}/taskInstances/ask", ("ada", "admin", "olaf")
    assert call_as(users, "POST", f"{task}/xcomEntries", key="remark", value=1) == [403, 403, 201]
    assert call_as(users, "PATCH", task, new_state="success") == [403, 403, 200]


@pytest.mark.skipif(not HAS_AUDIT_LOGS_ALL, reason="Airflow has no global audit permission")
def test_the_entries_of_a_deleted_dag_need_the_global_permission(airflow, monkeypatch):
    with airflow.use_auth_manager("simple"):
        run = Payments(airflow, lambda: ApprovalOperator(task_id="ask", subject="Pay?"))
        run.answer("ask", "Approve")
        assert airflow.call("admin", "DELETE", f"/api/v2/dags/{run.dag_id}").is_success
        path = f"/handoff/v1/audit/entries?dag_id={run.dag_id}"
        assert airflow.call("bob", "GET", path).json()["entries"]
        monkeypatch.setenv("AIRFLOW__CORE__MULTI_TEAM", "True")
        assert airflow.call("bob", "GET", path).status_code == 403
        assert run.dag_id not in airflow.call("bob", "GET", "/handoff/v1/audit/entries").text
        assert airflow.call("admin", "GET", path).json()["entries"]
