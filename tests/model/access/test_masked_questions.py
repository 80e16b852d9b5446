"""A known secret is masked wherever a question is shown, and the Dag still gets the real text."""

from __future__ import annotations

import itertools
import json
from datetime import timedelta
from urllib.parse import quote

import pytest
from airflow.sdk import BaseHook, Param
from airflow.sdk._shared.secrets_masker import redact
from airflow.sdk.log import mask_secret
from tests.model.retried_requests import RETRY, Asking
from tests.model.reviews import Review
from tests.model.roles import add_user
from tests.model.run import Run
from tests.model.scenarios import APPROVAL
from tests.model.timeouts import time_out

from airflow_handoff.compat.versions import HAS_AUDIT_LOGS_ALL, get_airflow_version
from airflow_handoff.decorators import Question, ask, once, task
from airflow_handoff.operators.callback import ExternalCallbackOperator
from airflow_handoff.operators.hitl import ApprovalOperator

APPROVE = {"options": ["Approve"]}


@pytest.fixture(scope="module")
def no_xcoms(airflow):
    """The user of that name, who may answer but not read XComs."""
    add_user(airflow, "no_xcoms", "Approver")


def read_everything(run, user):
    """Return what *user* gets from each route that has the request."""
    instance = f"/api/v2/dags/{run.dag_id}/dagRuns/R/taskInstances/review"
    urls = [
        run.url,
        f"/handoff/history?dag={run.dag_id}",
        f"/handoff/v1/audit?dag_id={run.dag_id}&full=true",
        f"/handoff/v1/requests?dag_id={run.dag_id}",
        f"/handoff/v1/pending?dag_id={run.dag_id}",
        f"/handoff/v1/inbox?dag_id={run.dag_id}",
        f"{run.api}/requests/review",
        f"{run.api}/requests/review?try=1",
        run.api,
        instance,
        f"{instance}/-1/hitlDetails",
        f"{instance}/-1/hitlDetails/tries/1",
        f"{instance}/state-store",
        f"/api/v2/dags/{run.dag_id}/dagRuns/~/hitlDetails",
        f"/ui/dags?has_pending_actions=true&dag_ids={run.dag_id}",
    ]
    return {url: run.airflow.call(user, "GET", url).text for url in urls}


def find_text(run, user, text):
    return [url for url, content in read_everything(run, user).items() if text in content]


def test_a_masked_change_cancels_a_vote(airflow):
    def build():
        @task.approval(assigned_users=["ada", "bob"], required_approvals=2, **RETRY)
        def review(ti=None):
            mask_secret(account := f"NO93-8601-{ti.try_number}")
            return Question(subject=f"Pay {account}?", body=f"To {account} today", result=5)

        review()

    run = Asking(airflow, build)
    assert "To *** today" in run.open("bob").text
    run.approve("ada")
    first_digest = run.request()["digest"]
    assert find_text(run, "admin", "NO93") == []
    run.retry("bob")
    assert (run.request()["digest"] != first_digest, run.request()["votes"]) == (True, [])


def test_an_approved_body_keeps_its_real_text(airflow):
    def build():
        @task.approval
        def review():
            mask_secret("c0rrect-horse")
            return Question(subject="Send c0rrect-horse?", body="It is c0rrect-horse")

        review()

    run = Asking(airflow, build)
    assert find_text(run, "ada", "c0rrect") == []
    run.approve("ada")
    assert run.xcom("return_value") == "It is c0rrect-horse"


def test_a_corrected_host_arrives_with_the_real_password(airflow):
    run = Review(airflow, {"host": "db", "password": "tr0ub4dor"}, edit=True)
    assert find_text(run, "ada", "tr0ub4dor") == []
    run.approve("ada", host="db2")
    assert run.xcom("return_value") == {"host": "db2", "password": "tr0ub4dor"}


@pytest.mark.skipif(get_airflow_version() < (3, 3), reason="There is no task state store")
@pytest.mark.usefixtures("no_xcoms")
def test_a_role_without_xcoms_reads_no_secret(airflow):
    def build():
        @task.asking(assigned_users=["ada"])
        def review():
            once("reserve", lambda: "reservation-77")
            ask("Code?", options=["Approve"], form={"code": Param(type="string", format="password")})

        review()

    run = Asking(airflow, build)
    assert find_text(run, "admin", "reservation-77")
    assert find_text(run, "no_xcoms", "reservation-77") == []
    run.approve("ada", code="typed-4711")
    assert find_text(run, "admin", "typed-4711")
    assert find_text(run, "no_xcoms", "typed-4711") == []


@pytest.mark.compat
@pytest.mark.usefixtures("no_xcoms")
def test_a_role_without_xcoms_reads_no_password_of_a_vote(airflow):
    form = {"code": Param("", type="string", format="password")}
    run = Review(airflow, "Pay", params=form, assigned_users=["ada", "bob"], required_approvals=2)
    run.approve("ada", code="typed-4711")
    assert {"/ui/dags", "/handoff/v1/pending"} < {
        url.split("?")[0] for url in find_text(run, "admin", "typed-4711")
    }
    assert find_text(run, "no_xcoms", "typed-4711") == []


@pytest.mark.compat
@pytest.mark.usefixtures("no_xcoms")
@pytest.mark.parametrize(("name", "schema"), [("code", {"format": "password"}), ("api_key", {})])
def test_a_role_without_xcoms_reads_no_password_that_a_timeout_submits(airflow, name, schema):
    form = {name: Param("initial-4711", type="string", **schema)}
    arguments = {"defaults": "Approve", "response_timeout": timedelta(hours=1), "assigned_users": ["ada"]}
    run = Asking(
        airflow, lambda: ApprovalOperator(task_id="review", subject="Pay?", params=form, **arguments)
    )
    assert find_text(run, "admin", "initial-4711")
    assert find_text(run, "no_xcoms", "initial-4711") == []
    time_out(run)
    result = run.xcom("return_value")
    assert (result["timedout"], result["params_input"]) == (True, {name: "initial-4711"})


@pytest.fixture
def connection(monkeypatch):
    """The connection ``db``, whose URI has the password percent-encoded."""
    fields = {"conn_type": "http", "host": "db", "login": "etl", "password": "Zq7XW p@ss/\u00e9"}
    monkeypatch.setenv("AIRFLOW_CONN_DB", json.dumps(fields))


@pytest.mark.versioned
@pytest.mark.usefixtures("connection")
@pytest.mark.usefixtures("no_xcoms")
def test_a_secret_that_once_has_read_stays_masked(airflow):
    def read_connection():
        found = BaseHook.get_connection("db")
        return {"uris": [found.get_uri()], "password": found.password}

    def build():
        @task.asking(**RETRY)
        def review():
            loaded = once("load", read_connection)
            for _ in range(3):
                ask(f"Use {loaded['uris'][0]}?", body=f"It is {loaded['password']}", options=["Approve"])
            return loaded["password"]

        review()

    run = Asking(airflow, build)
    for answer in (run.approve, run.approve_and_lose_worker):
        answer("ada")
        assert find_text(run, "no_xcoms", "etl:***@db")
        assert find_text(run, "no_xcoms", "Zq7XW") == []
    run.approve("ada")
    assert run.xcom("return_value") == "Zq7XW p@ss/\u00e9"


@pytest.mark.usefixtures("connection")
def test_the_error_for_a_changed_question_has_no_secret(airflow, caplog):
    numbers = itertools.count()

    def build():
        @task.asking
        def review():
            ask(
                f"{next(numbers)}: {BaseHook.get_connection('db').get_uri()}", name="use", options=["Approve"]
            )

        review()

    run = Asking(airflow, build)
    run.approve("ada")
    run.approve("ada")
    assert "etl:***@db" in str(airflow.last_error)
    assert "Zq7XW" not in f"{airflow.last_error} {caplog.text}"
    assert run.read_effects() == [("ada", False, "cancelled")] * 2


@pytest.mark.usefixtures("connection")
def test_the_error_for_a_fatal_payload_has_no_secret(airflow):
    run = Asking(
        airflow, lambda: ExternalCallbackOperator(task_id="review", subject="{{ conn.db.password }}")
    )
    payload = ["bad Zq7XW p@ss/\u00e9", quote("Zq7XW p@ss/\u00e9", safe="")]
    run.call(
        "admin", "POST", f"{run.api}/callbacks/review", status="fatal", payload=payload
    ).raise_for_status()
    assert str(airflow.last_error).endswith('["bad ***", "***"]')


@pytest.mark.usefixtures("connection")
def test_airflow_can_mask_an_encoded_secret_in_the_rendered_fields(airflow):
    shown = []

    def note_body(context):
        shown.append(redact(context["task"].body))

    body = "Use {{ conn.db.get_uri() }}"
    Asking(
        airflow, lambda: ApprovalOperator(task_id="review", subject="Go?", body=body, pre_execute=note_body)
    )
    assert shown == ["Use http://etl:***@db"]


@pytest.mark.skipif(not HAS_AUDIT_LOGS_ALL, reason="Airflow has no global audit permission")
def test_a_backup_without_the_delegations_fails(airflow, cli, monkeypatch, tmp_path):
    add_user(airflow, "dag_auditor", "Auditor", without="All Audit Logs")
    run = Run(airflow, APPROVAL)
    run.delete_audit_log()  # A backup of every Dag would also read the files of other tests.
    run.delegate("ada", "bob")
    call = airflow.call
    monkeypatch.setattr(airflow, "call", lambda _, *args, **kwargs: call("dag_auditor", *args, **kwargs))
    result = cli("backup", tmp_path / "backup.zip")
    assert (result.exit_code, (tmp_path / "backup.zip").exists()) == (3, True), result.output
