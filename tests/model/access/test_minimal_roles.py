"""The roles of ``docs/operations/accounts.md`` can do their job, and only what that page says."""

from __future__ import annotations

import io

import pytest
from tests.model.roles import add_user
from tests.model.run import Run
from tests.model.scenarios import APPROVAL, QUORUM
from tests.unit.spreadsheets import read_sheets

from airflow_handoff.notifications.smtp import RequestMail


@pytest.fixture(scope="module", autouse=True)
def _users(airflow):
    add_user(airflow, "approver", "Approver")
    add_user(airflow, "auditor", "Auditor")
    add_user(airflow, "requester", "Requester")


def permitted(run, user):
    """Return which of the actions that the documentation mentions are not denied."""
    dag, task = f"/api/v2/dags/{run.dag_id}", f"{run.path}/taskInstances/ask"
    token = run.ok("admin", "GET", dag)["file_token"]
    actions = {
        "xcoms": ("GET", f"{task}/xcomEntries", None),
        "logs": ("GET", f"{task}/logs/1", None),
        "code": ("GET", f"/api/v2/dagSources/{run.dag_id}", None),
        "variables": ("GET", "/api/v2/variables", None),
        "connections": ("GET", "/api/v2/connections", None),
        "audit log": ("GET", "/api/v2/eventLogs", None),
        "trigger": ("POST", f"{dag}/dagRuns", {"logical_date": None}),
        "clear task": ("POST", f"{dag}/clearTaskInstances", {"dry_run": False}),
        "clear run": ("POST", f"{run.path}/clear", {"dry_run": False}),
        "mark task": ("PATCH", task, {"new_state": "failed"}),
        "mark run": ("PATCH", run.path, {"state": "failed"}),
        "answer": ("PATCH", f"{task}/-1/hitlDetails", {"chosen_options": ["Approve"]}),
        "pause": ("PATCH", dag, {"is_paused": True}),
        "parse": ("PUT", f"/api/v2/parseDagFile/{token}", None),
        "delete run": ("DELETE", run.path, None),
        "delete Dag": ("DELETE", dag, None),
    }
    return {
        name
        for name, (method, path, body) in actions.items()
        if run.airflow.call(user, method, path, json=body).status_code != 403
    }


@pytest.mark.parametrize(
    "channel", ["rest", "page", *(pytest.param(one, marks=pytest.mark.full) for one in ("airflow", "link"))]
)
def test_approver_answers(airflow, channel):
    mail = RequestMail(addresses={"approver": "approver@example.org"})
    run = Run(airflow, APPROVAL, assigned_users=["approver"], notifiers=[mail])
    run.advance()
    assert "Pay?" in airflow.call("approver", "GET", f"/handoff/inbox?dag={run.dag_id}").text
    assert run.answer("approver", channel=channel).status_code in (200, 303)
    run.advance()
    assert run.state("pay") == "success"


def test_approver_can_be_limited_to_one_dag(airflow):
    other, run = (Run(airflow, APPROVAL, assigned_users=None, signed_links=False) for _ in range(2))
    add_user(airflow, "limited", "Approver", dags=f"DAG:{run.dag_id}")
    for one in (other, run):
        one.advance()
    assert [one.answer("limited").status_code for one in (other, run)] == [403, 200]
    run.delegate("limited", "approver")


def test_requester_follows_their_run_but_cannot_withdraw_it(airflow):
    run = Run(airflow, APPROVAL)
    run.ok("admin", "DELETE", run.path)
    run.trigger("requester")
    run.advance()
    inbox = airflow.call("requester", "GET", f"/handoff/inbox?view=asked&dag={run.dag_id}").text
    assert "Pay?" in inbox
    page = airflow.call("requester", "GET", f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=ask").text
    assert ("Pay?" in page, "Withdraw" in page) == (True, False)


def test_auditor_exports_everything(airflow):
    run = Run(airflow, QUORUM)
    run.approve()
    history = airflow.call("auditor", "GET", f"/handoff/history?dag={run.dag_id}").text
    assert ("Approved by Ada Example and Bob Example" in history, "my answers" in history) == (
        True,
        False,
    )
    response = airflow.call("auditor", "GET", f"/handoff/history/export?dag={run.dag_id}")
    sheets = read_sheets(io.BytesIO(response.content))
    assert [row[7] for row in sheets["Decisions"] if row[1] == run.dag_id] == ["ada", "bob"]
    assert "Incomplete" not in dict(sheets["About"])


def test_backup_follows_airflows_rule_for_entries_without_a_dag(airflow):
    run = Run(airflow, APPROVAL)
    latest = {"order_by": "-id", "limit": 1}
    (previous,) = airflow.call("admin", "GET", "/api/v2/eventLogs", params=latest).json()["event_logs"]
    run.delegate("ada", "bob")
    # The entry without a Dag is followed by one for each pending request that the delegation affects.
    query = {"cursor": previous["event_log_id"]}
    entry = airflow.call("admin", "GET", "/handoff/v1/audit/entries", params=query).json()["entries"][0]
    assert (entry["event"], entry["dag_id"]) == ("handoff_delegation", None)
    for user in ("auditor", "admin"):
        is_visible = airflow.call(user, "GET", f"/api/v2/eventLogs/{entry['id']}").is_success
        page = airflow.call(user, "GET", "/handoff/v1/audit/entries", params=query).json()
        assert (entry in page["entries"]) == is_visible
        assert ("AUDIT_LOGS_ALL" in str(page["incomplete"])) != is_visible


def test_roles_allow_nothing_else(airflow):
    run = Run(airflow, APPROVAL, assigned_users=None, signed_links=False)
    run.advance()
    assert permitted(run, "auditor") == {"audit log"}
    assert permitted(run, "requester") == {"trigger", "pause", "parse"}
    run.ok("admin", "PATCH", f"/api/v2/dags/{run.dag_id}", is_paused=False)
    assert permitted(run, "approver") == {"answer", "pause", "parse"}
