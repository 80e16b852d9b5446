"""Attempts to get around an approval, with real processes. ``tests/model`` covers many more."""

from __future__ import annotations

import json
import re
import shutil
import sqlite3
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import httpx
import pytest
from cryptography.fernet import Fernet
from dev.cluster import Cluster
from dev.mysql import run_mysql
from dev.receivers import build_smtp_environment, run_mail_server
from dev.stack import NEWEST, Stack
from tests.system.keys import LINK_KEY
from tests.system.teams import TwoTeams

pytestmark = pytest.mark.full
DAG_FILE = Path(__file__).parents[1] / "dags" / "safety_approvals.py"
UNTIL = "2099-01-01T00:00:00Z"


@pytest.fixture(scope="module")
def smtp():
    """The environment for a local mail server, and the emails that it receives."""
    with run_mail_server() as (port, emails):
        yield {**build_smtp_environment(port), "AIRFLOW__HANDOFF__SECRET_KEY": LINK_KEY}, emails


class Run:
    """A run that alice triggers."""

    def __init__(self, airflow, name, run_id="R", **conf):
        self.airflow, self.key = airflow, (f"safety_{name}", run_id)
        self.path = "/handoff/v1/dags/{}/runs/{}".format(*self.key)
        airflow.wait_dag(self.key[0])
        body = {"dag_run_id": run_id, "logical_date": None, "conf": conf}
        airflow.client("alice").post(f"/api/v2/dags/{self.key[0]}/dagRuns", json=body).raise_for_status()

    def wait(self, **states):
        """Wait for task states, by default for the request, and return the try number of ``ask``."""
        self.airflow.wait_tasks(*self.key, states or {"ask": self.airflow.suspended_state})
        return self.airflow.task_instance(*self.key, "ask")["try_number"]

    def answer(self, user, option="Approve", **body):
        """Wait for the request, answer it and return the HTTP status."""
        self.wait()
        is_callback = self.key[0] == "safety_callback"
        post = self.airflow.client("admin" if is_callback else user).post
        if is_callback:
            return post(f"{self.path}/callbacks/ask", json={}, headers={"Idempotency-Key": "k"}).status_code
        return post(f"{self.path}/answer/ask", json={"options": [option], **body}).status_code

    def clear(self, task_id):
        """Clear a task."""
        body = {"dag_run_id": self.key[1], "task_ids": [task_id], "only_failed": False, "dry_run": False}
        self.airflow.client().post(
            f"/api/v2/dags/{self.key[0]}/clearTaskInstances", json=body
        ).raise_for_status()

    def delete(self, below=""):
        """Delete the run or one of its resources."""
        self.airflow.client().delete(
            "/api/v2/dags/{}/dagRuns/{}".format(*self.key) + below
        ).raise_for_status()


class TestWithFab:
    """One Airflow with FAB accounts."""

    @pytest.fixture(scope="class")
    @classmethod
    def airflow(cls, smtp, tmp_path_factory):
        """The deployment, with a copy of the Dag file."""
        shutil.copy(DAG_FILE, folder := tmp_path_factory.mktemp("dags"))
        env = smtp[0] | {
            "AIRFLOW__CORE__FERNET_KEY": Fernet.generate_key().decode(),
            "AIRFLOW__FAB__CACHE_TTL": "0",
        }
        with Stack(NEWEST, folder, auth_manager="fab", env=env) as stack:
            yield stack

    def test_answers_survive_a_killed_worker(self, airflow):
        """No operator asks twice, and ``once()`` runs once even after the audit log is cleaned."""
        names = ("once", "approval", "branch", "entry", "result", "callback")
        runs = [Run(airflow, name, "killed", die="resume") for name in names]
        runs[0].wait()
        airflow.airflow(
            "db", "clean", "--tables", "log", "--clean-before-timestamp", UNTIL, "--yes", "--skip-archive"
        )
        assert [run.answer("bob") for run in runs] == [200] * 6
        assert [run.wait(pay="success") for run in runs] == [2] * 6
        assert len(list(airflow.home.glob("charge-killed-*"))) == 1

    @pytest.mark.parametrize(("name", "users"), [("quorum", ("bob", "carol")), ("callback", ("bob",))])
    def test_reused_run_id_asks_again(self, airflow, name, users):
        """The second run's first worker dies before it asks."""
        for conf, try_number in (({}, 1), ({"die": "start"}, 2)):
            run = Run(airflow, name, "reused", **conf)
            assert run.wait() == try_number
            assert {run.answer(user) for user in users} == {200}
            assert airflow.wait_run(*run.key) == "success"
            run.delete()

    def test_renaming_and_redeploying_approve_nothing(self, airflow):
        """The requester edits her name, ``retries`` grows after a clear, and a rejected task is renamed."""
        quorum, rejected = Run(airflow, "quorum"), Run(airflow, "renamed")
        with closing(sqlite3.connect(airflow.home / "airflow.db", timeout=60)) as database, database:
            database.execute("UPDATE ab_user SET last_name = 'Married' WHERE username = 'alice'")
        assert [quorum.answer(user) for user in ("alice", "bob", "carol")] == [403, 200, 200]
        assert rejected.answer("bob", "Reject") == 200
        quorum.wait(pay="success")
        rejected.wait(ask="success", pay="skipped")
        airflow.client().patch("/api/v2/dags/safety_quorum", json={"is_paused": True}).raise_for_status()
        quorum.clear("ask")
        (airflow.home / "deploy.json").write_text(json.dumps({"retries": 3, "downstream": "pay2"}))
        (airflow.dags_folders[0] / DAG_FILE.name).touch()
        rejected.wait(pay2="skipped")
        airflow.unpause_all()
        assert quorum.wait() == 2
        assert airflow.client().get(f"{quorum.path}/requests/ask").json()["handoff"]["votes"] == []

    @pytest.mark.parametrize("name", ["approval", "standard"])
    def test_comment_and_partial_form_are_accepted(self, airflow, name):
        """An invalid value is reported before it can fail the task."""
        run = Run(airflow, name)
        assert [run.answer("bob", data={"a": a}, comment="ok") for a in (6, 2)] == [400, 200]
        assert run.wait(pay="success") == 1

    def test_distinct_from_fails_without_the_earlier_xcoms(self, airflow):
        """Otherwise the same user could approve both."""
        run = Run(airflow, "distinct")
        assert run.answer("bob") == 200
        run.wait(pay=airflow.suspended_state)
        for key in ("handoff", "return_value"):
            run.delete(f"/taskInstances/ask/xcomEntries/{key}")
        run.clear("pay")
        run.wait(pay="failed")

    def test_revoked_link_stays_disabled_with_a_new_fernet_key(self, airflow, smtp):
        """The health endpoint names the unreadable Variable."""
        Run(airflow, "link").wait()
        link = re.search(r"\S+/link\?\S+", smtp[1][-1].get_body("plain").get_content())[0]
        airflow.client().post("/handoff/v1/links/end", json={"person": "carol"}).raise_for_status()
        airflow.stop("api-server")
        airflow.env["AIRFLOW__CORE__FERNET_KEY"] = Fernet.generate_key().decode()
        airflow.start("api-server")
        airflow.wait_healthy()
        assert httpx.get(link, trust_env=False, timeout=60).status_code == 503
        errors = [
            one
            for one in airflow.client().get("/handoff/v1/health").json()["findings"]
            if one["level"] == "error"
        ]
        assert "handoff_ended_links" in str(errors)


def test_separate_execution_api():
    """Workers have no plugin, so a retry asks again, but ``once()`` and the policy still hold."""
    with Cluster(NEWEST, DAG_FILE.parent, dag_files=[DAG_FILE.name], second_apps="execution") as airflow:
        charge, quorum = Run(airflow, "once", die="resume"), Run(airflow, "quorum")
        assert [quorum.answer(user) for user in ("alice", "bob", "carol")] == [403, 200, 200]
        assert [charge.answer("bob"), charge.wait(), charge.answer("bob")] == [200, 2, 200]
        assert [run.wait(pay="success") for run in (charge, quorum)] == [2, 1]
        assert len(list(airflow.home.glob("charge-*"))) == 1


def test_mysql():
    """Votes survive a retry, and a float that MySQL rounds is approved once."""
    with (
        run_mysql() as url,
        Stack(
            NEWEST, DAG_FILE.parent, dag_files=[DAG_FILE.name], database=url, auth_manager="fab"
        ) as airflow,
    ):
        quorum, result = Run(airflow, "quorum", die="resume"), Run(airflow, "result")
        assert [quorum.answer(user) for user in ("alice", "bob", "carol")] == [403, 200, 200]
        assert result.answer("bob", comment="Счёт 👍") == 200
        assert [run.wait(pay="success") for run in (quorum, result)] == [2, 1]
        assert re.search(
            r"Approved by [^<]*bob[^<]* and [^<]*carol", airflow.client().get("/handoff/history").text
        )


@pytest.mark.needs("postgresql")
def test_teams_cannot_reach_each_others_requests(smtp):
    """bob is an Op of the other team."""
    users = {"admin": "admin", "alice": "user:team-a", "carol": "user:team-a", "bob": "op:team-b"}
    env, emails = smtp
    with TwoTeams(
        NEWEST, DAG_FILE.parent, dag_files=[DAG_FILE.name], users=users, env=env, database="postgresql"
    ) as airflow:
        bob, pairs = (
            airflow.client("bob"),
            [("carol", "bob"), ("carol", "alice"), ("alice", "bob"), ("bob", "alice")],
        )
        with ThreadPoolExecutor(4) as pool:  # These are also the deployment's first delegations.
            bodies = [{"from": delegator, "to": receiver, "until": UNTIL} for delegator, receiver in pairs]
            responses = pool.map(lambda body: bob.post("/handoff/v1/delegations", json=body), bodies)
            assert [response.status_code for response in responses] == [200] * 4
        assert len(airflow.client().get("/handoff/v1/delegations").json()["delegations"]) == 4
        emails.clear()
        assert Run(airflow, "link").answer("bob") == 403
        assert {email["To"].addresses[0].username for email in emails} == {"carol", "alice"}

        airflow.pause_all(["safety_callback"])
        run = Run(airflow, "callback")
        assert airflow.client().post(f"{run.path}/callbacks/ask", json={"payload": 42}).json()["held"]
        [queue] = airflow.get("variables", variable_key_pattern="handoff_callback")["variables"]
        edit = {"key": queue["key"], "value": "[]"}
        assert bob.patch(f"/api/v2/variables/{queue['key']}", json=edit).status_code == 403
        airflow.unpause_all()
        run.wait(pay="success")
        assert airflow.xcom(*run.key, "ask") == 42
