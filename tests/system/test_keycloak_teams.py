"""With Keycloak's teams, users have permissions only on the Dags and Variables of their team."""

from __future__ import annotations

import json
from datetime import datetime, timedelta, timezone
from pathlib import Path

import pytest
from dev import fab, keycloak
from dev.receivers import mail_server, smtp_environment
from dev.stack import NEWEST, Stack

from tests.system.keys import LINK_KEY

pytestmark = [pytest.mark.full, pytest.mark.needs("mvn", "postgresql")]
DAG = "sso_approval"
#: The role and the team of each user. The Dag belongs to ``finance``.
USERS = {
    "admin": ("Admin", "finance"),
    "olaf": ("Op", "finance"),
    "ada": ("User", "finance"),
    "bob": ("User", "finance"),
    "vera": ("Viewer", "finance"),
    "otto": ("Admin", "sales"),
}


class TeamSite(Stack):
    """An Airflow with two teams, whose users are in Keycloak."""

    def __init__(self, provider, env):
        settings = {
            "SERVER_URL": provider.url,
            "REALM": keycloak.REALM,
            "CLIENT_ID": keycloak.CLIENT,
            "CLIENT_SECRET": provider.password,
        }
        env = env | {f"AIRFLOW__KEYCLOAK_AUTH_MANAGER__{name}": value for name, value in settings.items()}
        super().__init__(
            NEWEST,
            Path(__file__).with_name("dags"),
            dag_files=[f"{DAG}.py"],
            users={},
            env=env | {"AIRFLOW__HANDOFF__SECRET_KEY": LINK_KEY},
            database="postgresql",
            auth_manager="airflow.providers.keycloak.auth_manager.keycloak_auth_manager.KeycloakAuthManager",
        )
        self.venv = fab.environment(NEWEST)
        self.passwords = dict.fromkeys(USERS, provider.password)

    def _migrate(self):
        super()._migrate()
        self.env["AIRFLOW__CORE__MULTI_TEAM"] = "True"
        self._run_keycloak_command("create-all", "--teams", "finance,sales")
        for team in ("finance", "sales"):
            self.airflow("teams", "create", team)
            self._run_keycloak_command("create-team", team)
        for user, (_, team) in USERS.items():
            self._run_keycloak_command("add-user-to-team", user, team)
        name = "AIRFLOW__DAG_PROCESSOR__DAG_BUNDLE_CONFIG_LIST"
        [bundle] = json.loads(self.env[name])
        self.env[name] = json.dumps([bundle | {"team_name": "finance"}])

    def _run_keycloak_command(self, *arguments):
        login = ("--username", "admin", "--password", self.passwords["admin"])
        self.airflow("keycloak-auth-manager", *arguments, *login)


def test_permissions_of_the_dags_team_count():
    """Its users can delegate, and its Op and Admin are exempt from the guards."""
    accounts = [
        {
            "username": name,
            "firstName": name.title(),
            "lastName": "Example",
            "email": f"{name}@example.org",
            "realmRoles": [role],
        }
        for name, (role, _) in USERS.items()
    ]
    with (
        keycloak.running(accounts) as provider,
        mail_server() as (port, _),
        TeamSite(provider, smtp_environment(port)) as site,
    ):
        site.wait_dag(DAG)
        assignees = ["ada@example.org", "bob@example.org"]
        body = {"dag_run_id": "R", "logical_date": None, "conf": {"assignees": assignees}}
        site.client().post(f"/api/v2/dags/{DAG}/dagRuns", json=body).raise_for_status()
        site.wait_settled(DAG, "R")

        def post(path, **content):
            return lambda user: site.client(user).post(path, json=content).status_code

        until = (datetime.now(timezone.utc) + timedelta(days=1)).isoformat()
        delegate = post("/handoff/v1/delegations", to="bob", until=until)
        assert [delegate(user) for user in ("ada", "admin", "vera")] == [200, 200, 403]
        # A delegation applies to every team, so the Admin of one cannot create it for another user.
        assert post("/handoff/v1/delegations", to="bob", until=until, **{"from": "ada"})("otto") == 403

        handover = {"from": "bob@example.org", "to": "olaf"}
        reassign = post(f"/handoff/v1/dags/{DAG}/runs/R/requests/ask/hand-over", **handover)
        assert [reassign(user) for user in ("otto", "ada", "admin")] == [403, 403, 200]

        task = f"/api/v2/dags/{DAG}/dagRuns/R/taskInstances/ask"
        create_xcom = post(f"{task}/xcomEntries", key="remark", value=1)
        assert [create_xcom(user) for user in ("ada", "otto", "olaf")] == [403, 403, 201]
        marks = [
            site.client(user).patch(task, json={"new_state": "success"}) for user in ("ada", "otto", "admin")
        ]
        assert [response.status_code for response in marks] == [403, 403, 200]
        assert site.wait_run(DAG, "R") == "success"
