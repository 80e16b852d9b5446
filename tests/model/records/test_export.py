"""The export for auditors has every decision, and says which votes counted."""

from __future__ import annotations

import hashlib
import json
import tempfile
from datetime import UTC, datetime, timedelta
from decimal import Decimal

import pytest
from airflow.models import Log
from airflow.sdk import DAG, Param, task
from airflow.utils.session import create_session
from pydantic import BaseModel, computed_field
from sqlalchemy import delete, select
from tests.model.audit_downloads import download_decisions, read_entries
from tests.model.history_pages import open_request_page, strip_markup
from tests.model.history_pages import read_list_rows as history_rows
from tests.model.run import Forms, Run
from tests.model.scenarios import APPROVAL, CALLBACK, QUORUM, RESULT_QUORUM, TIMEOUT, Scenario

from airflow_handoff.decorators import ask


def effects(run, **query):
    return [
        (one["decision"], one["who"], one["counted"], one["outcome"]) for one in read_entries(run, **query)
    ]


def vote(run, user, option="Approve", **body):
    run.advance()
    run.ok(user, "POST", f"{run.handoff_path}/answer/ask", options=[option], **body)
    run.advance()


@pytest.mark.full
def test_correction_cancels_earlier_votes(airflow):
    run = Run(airflow, RESULT_QUORUM)
    vote(run, "ada")
    vote(run, "bob", data={"quantity": 2})
    assert effects(run) == [("answer", "ada", False, "pending"), ("answer", "bob", True, "pending")]
    vote(run, "ada", data={"quantity": 2})
    expected = [
        ("answer", name, counted, "approved")
        for name, counted in [("ada", False), ("bob", True), ("ada", True)]
    ]
    assert effects(run) == effects(run, limit=100) == expected
    run.ok("rita", "DELETE", run.path)
    assert effects(run) == expected
    assert [(one["values"]["quantity"], one["dag_version"]) for one in read_entries(run)] == [
        (3, 1),
        (2, 1),
        (2, 1),
    ]


class Order(BaseModel):
    """A result with a calculated value."""

    price: Decimal

    @computed_field
    def total(self) -> Decimal:
        """Twice the price."""
        return 2 * self.price


def _order() -> Order:
    return Order(price=Decimal("10.00"))


@pytest.mark.full
def test_row_of_a_correction_has_the_released_values(airflow):
    run = Run(airflow, APPROVAL)
    with DAG(run.dag_id) as dag:
        task.approval(task_id="ask", edit=True)(_order)()
    run.replace_dag(dag)
    vote(run, "ada", data={"price": "9.90"})
    assert [(one["requester"], one["values"]) for one in read_entries(run)] == [
        ("rita", {"price": "9.90", "total": "19.80"})
    ]


def test_default_response_has_only_answers_and_no_new_fields(airflow):
    run = Run(airflow, QUORUM, retries=0)
    vote(run, "ada")
    airflow.clock.shift(TIMEOUT * 2)
    run.advance()
    (answer,) = read_entries(run, full=False)
    assert not {"decision", "counted", "outcome", "subject"} & set(answer)
    assert effects(run) == [("answer", "ada", True, "timed_out"), ("timeout", None, True, "timed_out")]


@pytest.mark.parametrize(
    ("arguments", "decision", "outcome"),
    [
        ({"approve_if": lambda result: True}, "rule", "approved_by_rule"),
        ({"on_timeout": "auto_approve"}, "timeout", "auto_approved"),
    ],
)
def test_automatic_approval(airflow, arguments, decision, outcome):
    run = Run(airflow, Scenario("task.approval", "Approve"), **arguments)
    run.advance()
    airflow.clock.shift(TIMEOUT * 2)
    run.advance()
    assert effects(run) == [(decision, None, True, outcome)]
    assert [(one["subject"], one["chosen_options"]) for one in read_entries(run)] == [("Pay?", ["Approve"])]


@pytest.mark.parametrize("notifies", [pytest.param(True, marks=pytest.mark.full), False])
def test_withdrawal(airflow, notifies):
    run = Run(airflow, QUORUM, retries=0, **({} if notifies else {"notifiers": []}))
    vote(run, "ada")
    page = airflow.call("rita", "GET", f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=ask").text
    action, values = next(form for form in Forms(page).forms if "withdraw" in form[0])
    assert airflow.call("rita", "POST", action, data=values | {"note": "Duplicate"}).status_code == 303
    run.advance()
    assert effects(run) == [("answer", "ada", True, "withdrawn"), ("withdrawal", "rita", True, "withdrawn")]
    assert (read_entries(run)[1]["comment"], read_entries(run)[1]["subject"]) == ("Duplicate", "Pay?")
    assert len(read_entries(run, search="pay?")) == 2


@pytest.mark.parametrize("target", ["task", pytest.param("run", marks=pytest.mark.full)])
def test_mark_success(airflow, target):
    run = Run(airflow, QUORUM)
    vote(run, "ada")
    path, body = (
        (f"{run.path}/taskInstances/ask", {"new_state": "success"})
        if target == "task"
        else (run.path, {"state": "success"})
    )
    assert airflow.call("bob", "PATCH", path, json=body).status_code == 403
    for _ in range(2):
        airflow.call("olaf", "PATCH", path, json=body)
    assert effects(run) == [
        ("answer", "ada", True, "marked_success"),
        ("mark_success", "olaf", True, "marked_success"),
    ]
    history = airflow.call("ada", "GET", f"/handoff/history?dag={run.dag_id}").text
    assert "Marked as successful by Olaf Example" in history


@pytest.mark.full
def test_mark_success_after_a_rejection(airflow):
    run = Run(airflow, Scenario("task.approval", "Approve"), fail_on_reject=True)
    vote(run, "ada", "Reject")
    run.ok("olaf", "PATCH", f"{run.path}/taskInstances/ask", new_state="success")
    assert [one[3] for one in effects(run)] == ["rejected", "marked_success"]
    rejection, mark = read_entries(run)
    assert (mark["values"], mark["body"]) == (rejection["values"], None)
    page = airflow.call("ada", "GET", f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=ask").text
    assert "Marked as successful by Olaf Example" in page


@pytest.mark.full
def test_clear_cancels_votes(airflow):
    run = Run(airflow, QUORUM)
    vote(run, "ada")
    run.clear()
    run.approve("ada", "bob")
    assert [one[2:] for one in effects(run)] == [(False, "cancelled"), *[(True, "approved")] * 2]


@pytest.mark.full
def test_unread_answer_without_a_quorum_is_cancelled_by_a_clear(airflow):
    run = Run(airflow, APPROVAL)
    run.advance()
    assert run.answer("ada").is_success
    assert effects(run) == [("answer", "ada", None, "pending")]
    run.clear()
    run.approve("bob")
    assert effects(run) == [("answer", "ada", False, "cancelled"), ("answer", "bob", True, "approved")]


@pytest.mark.full
def test_vote_counts_after_a_retry(airflow):
    run = Run(airflow, QUORUM)
    run.advance()
    assert run.answer("ada").is_success
    assert run.advance(kill_after=1)
    assert effects(run) == [("answer", "ada", True, "pending")]
    vote(run, "bob")
    run.ok("rita", "DELETE", run.path)
    assert [(one["try_number"], one["counted"]) for one in read_entries(run)] == [(1, True), (2, True)]


def test_callback_has_its_status_and_hash_but_no_payload(airflow):
    run, body = Run(airflow, CALLBACK, retries=0), b'{"status":"fatal","payload":{"id":"secret-9"}}'
    run.advance()
    assert airflow.call("olaf", "POST", f"{run.handoff_path}/callbacks/ask", content=body).is_success
    run.advance()
    (entry,) = read_entries(run)
    values = {"status": "fatal", "payload_recorded": False, "body_sha256": hashlib.sha256(body).hexdigest()}
    assert (entry["channel"], entry["values"], entry["question"]["values"]) == ("callback", values, values)
    run.ok("rita", "DELETE", run.path)
    assert "fatal" in strip_markup(open_request_page(run).text)
    with create_session() as session:
        logged = " ".join(filter(None, session.scalars(select(Log.extra).filter_by(dag_id=run.dag_id))))
    assert ("secret-9" in logged, '"status": "success"' in logged) == (False, False)


@pytest.mark.full
def test_download_has_the_requests_of_the_page(airflow, monkeypatch):
    """One run is pending, and in another the amount was corrected."""
    monkeypatch.setattr("airflow_handoff.server.services.audit.history._KEYS_PER_QUERY", 1)
    run = Run(airflow, QUORUM, params={"amount": Param(12005, type="integer")})
    votes = {"R": [("ada", 12005)], "S": [("ada", 12005), ("bob", 12005)], "T": [("cleo", 7), ("bob", 7)]}
    for run_id, given in votes.items():
        if run_id != "R":
            run.ok("rita", "POST", run.path.removesuffix("/R"), dag_run_id=run_id, logical_date=None)
        for user, amount in given:
            run.advance()
            path = f"/handoff/v1/dags/{run.dag_id}/runs/{run_id}/approve/ask"
            run.ok(user, "POST", path, approved=True, data={"amount": amount})
    run.advance()
    for is_deleted in (False, True):
        searches = [
            ({}, "SSTT"),
            ({"text": "12005"}, "SSTT"),
            ({"approver": "cleo"}, "TT"),
        ]
        for query, runs in [*searches, ({"approver": "ada ex"}, "SS"), ({"approver": "dan"}, "")]:
            rows, about = download_decisions(run, **query)
            assert "".join(row["Run"] for row in rows) == runs, (query, is_deleted)
            assert about["Requests"] == len(history_rows(run, **query)) == len(set(runs))
        for run_id in "" if is_deleted else "ST":
            run.ok("rita", "DELETE", run.path.removesuffix("R") + run_id)


def test_download_has_control_totals(airflow):
    run = Run(airflow, QUORUM)
    run.advance()
    digest = run.request()["handoff"]["digest"]
    run.approve()
    rows, about = download_decisions(run)
    with create_session() as session:
        ids = session.scalars(select(Log.id).filter_by(dag_id=run.dag_id, event="handoff_answer")).all()
        oldest = min(session.scalars(select(Log.dttm)))
    assert [(row["Entry ID"], row["Digest"]) for row in rows] == [(one, digest) for one in sorted(ids)]
    assert (about["Exported by"], datetime.fromisoformat(about["Audit log starts"])) == ("admin", oldest)
    assert (about["Decisions: rows"], about["Requests without a decision"]) == (2, 0)


@pytest.mark.full
def test_download_of_a_cleared_task_keeps_its_votes(airflow):
    run = Run(airflow, QUORUM)
    run.approve()
    run.clear()
    assert [row["Approver"] for row in download_decisions(run)[0]] == ["ada", "bob"]


@pytest.mark.full
def test_download_without_a_temporary_directory_is_an_error_page(airflow, monkeypatch, tmp_path):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "missing"))
    response = airflow.call("admin", "GET", "/handoff/history/export")
    assert (response.status_code, "cannot write temporary files" in response.text) == (503, True)


@pytest.mark.full
def test_each_question_of_a_task_has_its_outcome(airflow):
    def two_questions():
        ask("First?", options=["A"])
        ask("Second?", options=["B"])

    run = Run(airflow, APPROVAL)
    with DAG(run.dag_id) as dag:
        task.asking(task_id="ask")(two_questions)()
    run.replace_dag(dag)
    vote(run, "ada", "A")
    vote(run, "ada", "B")
    assert [(one["subject"], one["counted"]) for one in read_entries(run)] == [
        ("First?", True),
        ("Second?", True),
    ]


@pytest.mark.full
def test_cells_that_old_entries_cannot_supply_are_empty(airflow):
    run = Run(airflow, APPROVAL)
    run.approve()
    with create_session() as session:
        session.execute(delete(Log).where(Log.dag_id == run.dag_id, Log.event != "handoff_answer"))
        entry = session.scalars(select(Log).filter_by(dag_id=run.dag_id)).unique().one()
        entry.extra = json.dumps({"door": "link", "chosen_options": ["Approve"]})
    ((row,), _) = download_decisions(run)
    assert (row["Approver"], row["Channel"], row["Option"]) == ("ada", "signed link", "Approve")
    assert {row.get(name) for name in ("Subject", "Counted", "Outcome", "Dag version")} == {None}


@pytest.mark.full
def test_download_follows_the_history_filters(airflow):
    run = Run(airflow, QUORUM, params={"supplier": Param("Müller & Söhne GmbH", type="string")})
    vote(run, "ada", comment="=1/2")
    airflow.clock.shift(timedelta(days=2))
    run.advance()
    today = datetime.now(UTC).date()
    rows, about = download_decisions(run, text="söhne gmbh")
    assert [(row["Decision"], row.get("Comment")) for row in rows] == [("answer", "=1/2"), ("timeout", None)]
    assert json.loads(rows[0]["Values"]) == {"supplier": "Müller & Söhne GmbH"}
    assert (about["Search"], "Incomplete" in about) == ("söhne gmbh", False)
    yesterday = today - timedelta(days=1)
    assert [row["Decision"] for row in download_decisions(run, since=yesterday)[0]] == ["answer", "timeout"]
    assert download_decisions(run, until=yesterday)[0] == history_rows(run, until=yesterday) == []
    assert download_decisions(run, text="absent")[0] == []
    assert airflow.call("admin", "GET", "/handoff/history/export?since=31.1.2027").status_code == 400


@pytest.mark.full
def test_result_beside_a_body_is_found_and_exported(airflow):
    run = Run(airflow, APPROVAL)
    with DAG(run.dag_id) as dag:
        task.approval(task_id="ask", body="Please check.")(_payee)()
    run.replace_dag(dag)
    run.advance()
    assert len(history_rows(run, "inbox", "ada", text="söhne")) == 1
    vote(run, "ada")
    (row,), _ = download_decisions(run, text="Söhne GmbH")
    assert (row["Body"], row["Values"], row["Truncated"]) == (
        "Please check.",
        '{"payee": "Söhne GmbH"}',
        "no",
    )
    assert [len(history_rows(run, text=word)) for word in ("Söhne GmbH", "Töchter")] == [1, 0]


def _payee():
    return {"payee": "Söhne GmbH"}


def test_download_without_audit_permission_says_that_it_is_incomplete(airflow):
    run = Run(airflow, QUORUM)
    run.approve()
    rows, about = download_decisions(run, "bob")
    assert [(row["Approver"], row["Counted"]) for row in rows] == [("bob", "yes")]
    assert "Incomplete" in about


@pytest.mark.full
def test_search_finds_requests_without_snapshots(airflow, monkeypatch):
    monkeypatch.setenv("AIRFLOW__HANDOFF__AUDIT_SNAPSHOTS", "False")
    run = Run(airflow, APPROVAL, subject="Pay Söhne?")
    run.approve()
    assert [one["subject"] for one in read_entries(run, search="Söhne")] == [None]
