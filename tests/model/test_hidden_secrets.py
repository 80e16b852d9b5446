"""A known secret is masked wherever a question is shown, and the Dag still gets the real text."""

from __future__ import annotations

import pytest
from airflow.sdk import Param
from airflow.sdk.log import mask_secret
from tests.model.reviews import Review
from tests.model.roles import add_user
from tests.model.run import Run
from tests.model.scenarios import APPROVAL
from tests.model.test_complete_record import RETRY, Asking

from airflow_handoff.compat.versions import HAS_AUDIT_LOGS_ALL, get_airflow_version
from airflow_handoff.decorators import Question, ask, once, task

APPROVE = {"options": ["Approve"]}


def read_everything(run, user):
    """Return what *user* gets from each route that has the request."""
    instance = f"/api/v2/dags/{run.dag_id}/dagRuns/R/taskInstances/review"
    urls = [
        run.url,
        f"/handoff/history?dag={run.dag_id}",
        f"/handoff/v1/audit?dag_id={run.dag_id}&full=true",
        f"/handoff/v1/requests?dag_id={run.dag_id}",
        f"{run.api}/requests/review",
        run.api,
        f"{instance}/-1/hitlDetails",
        f"{instance}/-1/hitlDetails/tries/1",
        f"{instance}/state-store",
        f"/api/v2/dags/{run.dag_id}/dagRuns/~/hitlDetails",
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
def test_a_role_without_xcoms_reads_no_secret(airflow):
    add_user(airflow, "no_xcoms", "Approver")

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
