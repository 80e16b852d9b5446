"""The history lists every closed request, for as long as the audit log is kept."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta

import pytest
from airflow.providers.fab.auth_manager.models import Role
from airflow.providers.standard.operators.hitl import ApprovalOperator as StandardApprovalOperator
from airflow.sdk import Param
from airflow.utils.session import create_session
from sqlalchemy import select
from tests.model.audit_downloads import read_entries
from tests.model.history_pages import open_request_page, read_list_rows, strip_markup
from tests.model.reviews import Review
from tests.model.run import Forms, Run
from tests.model.scenarios import APPROVAL, QUORUM, RESULT_QUORUM, TIMEOUT, Scenario

from airflow_handoff.hitl.delivery import callback
from airflow_handoff.operators.hitl import ApprovalOperator

pytestmark = pytest.mark.full


@pytest.fixture
def deleted(airflow):
    run = Run(airflow, QUORUM, subject="Pay Müller?", body="Invoice 17")
    run.approve()
    run.ok("rita", "DELETE", run.path)
    return run


def test_lists_all_approvers(airflow):
    run = Run(airflow, QUORUM)
    run.approve("ada")
    assert read_list_rows(run) == []
    run.approve("bob")
    (row,) = read_list_rows(run)
    assert "Approved by Ada Example and Bob Example" in row


def test_lists_name_delegates_and_the_reader(airflow):
    run = Run(airflow, QUORUM, subject="Pay " + "invoice 17, " * 400)
    run.delegate("cleo", "dan")
    run.approve("dan", "bob")
    approved = "Approved by Dan Example (for Cleo Example) and"
    (mine,), (closed,) = (
        read_list_rows(run, "inbox", "rita", view="asked"),
        read_list_rows(run, user="bob", approver="cleo"),
    )
    assert f"{approved} Bob Example" in mine
    assert f"{approved} you" in closed
    assert len(closed) < 500


def test_cancelled_vote_is_not_marked_as_approved(airflow):
    run = Run(airflow, QUORUM)
    run.approve("ada")
    run.answer("bob", quantity=5)
    run.advance()
    assert re.findall(r'<li class="(approved|void)"', open_request_page(run).text) == ["void", "approved"]


def test_rejection_does_not_hide_earlier_approval(airflow):
    run = Run(airflow, QUORUM)
    run.approve("ada")
    run.answer("bob", "Reject")
    run.advance()
    (row,) = read_list_rows(run)
    assert "Rejected by Bob Example" in row
    assert "Ada Example approved" in strip_markup(open_request_page(run).text)


def test_record_survives_run_deletion(deleted):
    (row,) = read_list_rows(deleted)
    assert all(part in row for part in ("Pay Müller?", "Approved by Ada Example and Bob Example"))
    history = deleted.airflow.call("admin", "GET", "/handoff/history", params={"dag": deleted.dag_id})
    assert "requested by Rita Example" in strip_markup(history.text)
    page = strip_markup(open_request_page(deleted).text)
    assert all(part in page for part in ("was deleted", "Invoice 17", "Ada Example approved", "Quantity 3"))
    assert "deleted" in deleted.airflow.call(None, "GET", deleted.links("ada")[0]).text
    audit = deleted.ok("admin", "GET", f"/handoff/v1/audit?dag_id={deleted.dag_id}")
    assert [entry["question"]["subject"] for entry in audit["entries"]] == ["Pay Müller?"] * 2


def test_deleted_run_can_be_searched_and_sorted(deleted):
    for order in ("newest", "oldest", "dag", "subject"):
        assert len(read_list_rows(deleted, text="müller invoice", order=order)) == 1
    assert read_list_rows(deleted, text="absent") == []


@pytest.mark.parametrize(("body", "matches"), [(None, 0), ("Invoice 17", 0), ("Body is null", 1)])
def test_search_ignores_json_syntax_in_the_audit_log(airflow, body, matches):
    run = Run(airflow, APPROVAL, body=body)
    run.approve()
    run.ok("rita", "DELETE", run.path)
    assert [len(read_list_rows(run, text=word)) for word in ("pay", "Body", "null")] == [1, matches, matches]


@pytest.mark.parametrize("is_deleted", [False, True])
def test_search_finds_form_values(airflow, is_deleted):
    run = Run(airflow, APPROVAL, params={"supplier": Param("Müller & Söhne GmbH", type="string")})
    run.advance()
    assert len(read_list_rows(run, "inbox", "ada", text="Söhne GmbH")) == 1
    run.approve()
    if is_deleted:
        run.ok("rita", "DELETE", run.path)
    words = ("Söhne GmbH", "SÖHNE", "müller", "Töchter", "string", "value")
    assert [len(read_list_rows(run, text=word)) for word in words] == [1, 1, 1, 0, 0, 0]


@pytest.mark.compat
@pytest.mark.parametrize("scenario", [QUORUM, RESULT_QUORUM], ids=["form", "result"])
@pytest.mark.parametrize("is_retried", [False, True])
def test_search_finds_voters_and_corrected_values(airflow, scenario, is_retried):
    """The quantity is corrected twice, so the row and the outcome have only its third value."""
    run = Run(airflow, scenario)
    run.delegate("cleo", "dan")
    run.advance()
    assert run.answer("ada", quantity=712005).is_success
    run.advance()
    assert run.answer("dan", quantity=48).is_success
    if is_retried:
        assert run.advance(kill_after=1)
    run.advance()
    found, missed = ["712005", "pay 712005", "dan", "cleo 712005"], ["712006", "absent dan", "before"]
    expected = dict.fromkeys(found, True) | dict.fromkeys(missed, False)
    assert {text: bool(read_list_rows(run, "inbox", "bob", text=text)) for text in expected} == expected
    assert run.answer("bob").is_success
    run.advance()
    assert {text: "Approved by" in str(read_list_rows(run, text=text)) for text in expected} == expected


@pytest.mark.compat
@pytest.mark.parametrize("is_deleted", [False, True])
def test_vote_before_a_retry_belongs_to_the_approved_request(airflow, is_deleted):
    run = Run(airflow, QUORUM)
    run.delegate("cleo", "dan")
    run.advance()
    assert run.answer("dan").is_success
    assert run.advance(kill_after=1)
    run.approve("bob")
    assert [len(read_entries(run, search=name)) for name in ("cleo", "bob", "ada")] == [2, 2, 0]
    if is_deleted:
        run.ok("rita", "DELETE", run.path)
    for approver in ("dan", "cleo"):
        rows = str(read_list_rows(run, approver=approver))
        assert "Approved by Dan Example (for Cleo Example) and Bob Example" in rows
    page = strip_markup(
        airflow.call("admin", "GET", f"/handoff/record?dag_id={run.dag_id}&run_id=R&task_id=ask").text
    )
    assert "Approved by Dan Example (for Cleo Example) and Bob Example" in page


@pytest.mark.compat
@pytest.mark.parametrize("start_over", [Run.clear, Run.recreate])
def test_vote_of_an_earlier_request_does_not_belong_to_the_new_one(airflow, start_over):
    """The corrections of an earlier request are visible only with access to the audit log."""
    run = Run(airflow, QUORUM)
    run.advance()
    assert run.answer("cleo", quantity=712005).is_success
    run.advance()
    start_over(run)
    run.advance()
    words = ("pay", "712005", "cleo")
    assert [len(read_list_rows(run, "inbox", "bob", text=word)) for word in words] == [1, 0, 0]
    run.approve()
    for query in ({"text": "712005"}, {"approver": "cleo"}):
        assert "Approved by" not in str(read_list_rows(run, **query))


@pytest.mark.compat
def test_approver_filter_finds_an_answer_to_a_standard_operator(airflow, monkeypatch):
    """The filter relies on Airflow to keep the start date of a task that resumes without a state."""

    def build(_, task_id, **arguments):
        return StandardApprovalOperator(task_id=task_id, subject="Pay?").output

    monkeypatch.setattr(Scenario, "_task", build)
    run = Run(airflow, APPROVAL)
    run.approve("ada")
    assert run.state() == "success"
    assert [len(read_list_rows(run, approver=name)) for name in ("ada", "ada ex", "bob")] == [1, 1, 0]


@pytest.mark.compat
def test_search_finds_only_the_mapped_item_with_the_vote(airflow, monkeypatch):
    def build(_, **arguments):
        return ApprovalOperator.partial(**arguments).expand(subject=["Rent", "Power"]).output

    monkeypatch.setattr(Scenario, "_task", build)
    run = Run(airflow, QUORUM)
    run.advance()
    run.ok("ada", "POST", f"{run.handoff_path}/approve/ask?map_index=1", approved=True)
    run.advance()
    assert len(read_list_rows(run, "inbox", "bob")) == 2
    (row,) = read_list_rows(run, "inbox", "bob", text="ada")
    assert "Power" in row


@pytest.mark.parametrize("is_deleted", [False, True])
def test_date_range_can_be_widened(airflow, is_deleted):
    run = Run(airflow, APPROVAL)
    run.approve()
    day = datetime.now(UTC).date()
    if is_deleted:
        run.ok("rita", "DELETE", run.path)
    airflow.clock.shift(timedelta(days=32))
    before = day - timedelta(days=2)
    ranges = [{}, {"since": ""}, {"since": before, "until": day}, {"until": before}, {"run_id": "R"}]
    assert [len(read_list_rows(run, **one)) for one in ranges] == [0, 1, 1, 0, 1]
    response = airflow.call("admin", "GET", "/handoff/history", params={"since": day, "until": before})
    assert (response.status_code, f'value="{before}"' in response.text) == (400, True)


@pytest.mark.parametrize(
    ("option", "phrase"), [("Pay", callback.FATAL_PREFIX), (callback.RECEIVED, callback.PROGRESS_PREFIX)]
)
def test_body_that_resembles_a_callback_is_recorded_in_full(airflow, option, phrase):
    run = Run(airflow, Scenario("HITLOperator", option, None), body=f"{phrase} Pay 9,000.50 EUR")
    run.approve()
    run.ok("rita", "DELETE", run.path)
    assert "Pay 9,000.50 EUR" in open_request_page(run).text


def test_record_requires_access_to_the_dag(airflow, deleted):
    with create_session() as session:
        viewer = session.scalars(select(Role).filter_by(name="Viewer")).first()
        permissions = [one for one in viewer.permissions if not one.resource.name.startswith("DAG")]
        session.add(Role(name="No Dags", permissions=permissions))
    airflow.user_ids["no_dags"] = airflow.add_user("no_dags", "No Dags")
    assert read_list_rows(deleted, user="no_dags") == []
    url = f"/handoff/record?dag_id={deleted.dag_id}&run_id=R&task_id=ask"
    assert airflow.call("no_dags", "GET", url).status_code == 403


@pytest.mark.parametrize("restart", [Run.clear, Run.recreate])
def test_attempts_are_listed_separately(airflow, restart):
    run = Run(airflow, APPROVAL)
    run.approve("ada")
    restart(run)
    assert len(read_list_rows(run)) == 1
    run.advance()
    run.answer("bob", "Reject")
    run.advance()
    latest, first = read_list_rows(run)
    assert "Rejected by Bob Example" in latest
    assert "ada" not in latest
    assert "Approved by Ada Example" in first


def test_lists_reassignment_and_withdrawal(airflow):
    run = Run(airflow, APPROVAL)
    run.advance()
    assert run.reassign("ada", "dan").is_success
    run.advance()
    action, values = next(
        form for form in Forms(open_request_page(run, "rita").text).forms if "withdraw" in form[0]
    )
    assert airflow.call("rita", "POST", action, data=values | {"note": "Duplicate"}).status_code == 303
    run.advance()
    (row,) = read_list_rows(run)
    assert "Withdrawn by Rita Example" in row
    assert "Reassigned to Dan Example by you" in row


@pytest.mark.parametrize(("defaults", "status"), [(None, "Timed out"), ("Approve", "Approved on timeout")])
def test_lists_timeout(airflow, defaults, status):
    run = Run(airflow, APPROVAL, retries=0, defaults=defaults)
    run.advance()
    airflow.clock.shift(TIMEOUT * 2)
    run.advance()
    (row,) = read_list_rows(run)
    assert status in row


def test_lists_automatic_approval(airflow):
    run = Run(airflow, Scenario("task.approval", "Approve"), approve_if=lambda result: True)
    run.advance()
    (row,) = read_list_rows(run)
    assert "Pay?" in row
    assert "approved" in row.lower()


def test_quorum_in_paused_dag_stays_in_the_inbox(airflow):
    run = Run(airflow, QUORUM)
    run.advance()
    run.ok("admin", "PATCH", f"/api/v2/dags/{run.dag_id}", is_paused=True)
    assert run.answer("ada").is_success
    assert len(read_list_rows(run, "inbox", "bob")) == 1
    assert read_list_rows(run, "inbox", "ada") == read_list_rows(run) == []


@pytest.mark.parametrize("order", ["newest", "oldest", "dag", "subject"])
def test_capped_pages_interleave_existing_and_deleted_runs(airflow, monkeypatch, order):
    monkeypatch.setattr("airflow_handoff.server.services.audit.history.MAX_COUNT", 2)
    runs = [Run(airflow, APPROVAL, subject=f"paged-by-{order} {number}") for number in range(5)]
    for run in runs:
        run.approve()
    for run in runs[1::2]:
        run.ok("rita", "DELETE", run.path)
    found = []
    for page in range(1, 7):
        query = {"text": f"paged-by-{order}", "order": order, "per_page": 1, "page": page}
        markup = airflow.call("admin", "GET", "/handoff/history", params=query).text
        found += set(re.findall(r"dag_id=(\w+)&", markup))
    dag_ids = [run.dag_id for run in runs]
    assert found == {"newest": dag_ids[::-1], "dag": sorted(dag_ids)}.get(order, dag_ids)


def test_search_ignores_the_hidden_fields_of_a_table(airflow):
    run = Review(airflow, [{"id": "N1", "amount": 5}], row_key="id", edit=True, allow_exclude=True)
    words = ("January", "correct", "excluded", "row_changes")
    assert [len(read_list_rows(run, "inbox", "ada", text=word)) for word in words] == [1, 0, 0, 0]
