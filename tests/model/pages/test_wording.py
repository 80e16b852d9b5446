"""Outside "Details", pages and messages need no knowledge of Airflow, and a page has one message."""

from __future__ import annotations

import html
import re
from datetime import UTC, datetime, timedelta

import pytest
from airflow.sdk import Param
from airflow.sdk.definitions._internal.contextmanager import DagContext
from dev import rows
from dev.payments import Payments, add_step
from tests.model.reviews import Page, Review, link, payments

from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators.hitl import ApprovalOperator, HITLEntryOperator

_JARGON = re.compile(
    r"(?i:\b(?:dags?|tasks?|runs?|xcoms?|clear(?:ed)?|attempts?|sha-256|quorum|counted|(?:in)?valid)\b)"
    r"|(?i:\b(?:assets?|backfills?|released|keys)\b)|, \d of \d\b(?! approval)"
    r"|\b(?:ada|bob|cleo|rita)\b|\d{4}-\d\d-\d\d|\b[0-9a-f]{16}|\w_\w"
)
_HIDDEN = re.compile(
    r'<details class="technical">.*?</details>|<(script|style|datalist|title)\b.*?</\1>', re.DOTALL
)


def read_plain_text(markup):
    """Return the text outside Details, which must have no jargon, login, ID or timestamp."""
    text = " ".join(html.unescape(re.sub("<[^>]+>", " ", _HIDDEN.sub("", markup))).split())
    # A filter repeats what the user has typed.
    assert not _JARGON.findall(re.sub(r"https?://\S+|the payment run of|Process: \S+", "", text)), text
    return text


def check(page):
    """Check the words of a page, and that the server has put at most one message on it."""
    boxes = [
        tag for tag in re.findall(r'<[^>]*class="notice[^>]*>', page.response.text) if " hidden" not in tag
    ]
    assert len([tag for tag in boxes if "unsent" not in tag]) <= 1, boxes
    return read_plain_text(page.response.text)


def open_page(run, user, url):
    return Page(run, user, run.airflow.call(user, "GET", url))


def test_a_quorum_from_the_inbox_to_the_record(airflow):
    run = Review(
        airflow, {"amount": 5}, assigned_users=["ada", "bob"], required_approvals=2, signed_links=True
    )
    inbox = f"/handoff/inbox?dag={run.dag_id}"  # Other tests leave requests with subjects of their own.
    for user, url in (("ada", inbox), ("rita", f"{inbox}&view=asked"), ("cleo", run.url)):
        check(run.open(user, url))
    bobs_link = link(run, "bob")
    check(run.open("ada"))
    done = "You approved this. Your part is done. Waiting for Bob Example"
    assert done in check(run.open("ada").press("Approve"))
    assert done in check(run.open("ada"))
    check(run.open(None, bobs_link))
    assert "Nothing more is needed from you." in check(run.open(None, bobs_link).press("Approve"))
    assert "You approved this. Nothing more is needed from you." in check(run.open("ada"))
    history = f"/handoff/history?dag={run.dag_id}"
    for url in (history, run.url.replace("/answer", "/record"), "/handoff/out-of-office"):
        check(run.open("admin", url))
    assert run.clear("review", include_downstream=True).is_success
    assert "Already done, and may be repeated: Pay." in check(run.open("ada"))


@pytest.mark.full
def test_unfiltered_lists_and_a_batch_of_requests_that_no_user_has_made(airflow):
    airflow.delete_requests()  # Other tests leave requests with subjects of their own.
    run = Review(airflow, 5, assigned_users=["ada", "bob"], required_approvals=2, notifiers=RequestMail())
    sent_count = len(airflow.emails)
    for run_id, run_type in (("A", "asset_triggered"), ("B", "backfill"), ("C", "operator_triggered")):
        body = {"dag_run_id": run_id, "logical_date": None}
        assert airflow.call("rita", "POST", run.path.removesuffix("/R"), json=body).is_success
        rows.change_run(run.dag_id, run_id, run_type=run_type, triggering_user_name=None)
    airflow.advance(run.dag_id)
    emails = [
        read_plain_text(email.get_body(("html",)).get_content()) for email in airflow.emails[sent_count:]
    ]
    assert any("requested by a data update" in text for text in emails)
    assert "requested by a data update" in check(run.open("ada", run.url.replace("run_id=R", "run_id=A")))
    assert "No requests match" in check(run.open("ada", "/handoff/inbox?text=nothing"))
    for user, receipt in (
        ("ada", "Others must also answer them. No requests"),
        ("bob", "requests. No requests"),
    ):
        for view in ("votes", "all"):
            check(run.open(user, f"/handoff/inbox?view={view}"))
        inbox = run.open(user, "/handoff/inbox")
        assert "a data update" in check(inbox)
        for control in inbox.controls:
            control |= {"checked": None} if control.get("name") == "request" else {}
        assert receipt in check(inbox.enter("option", "Approve").press("Apply to selected"))
        airflow.advance(run.dag_id)
    check(run.open("rita", "/handoff/inbox?view=asked"))
    assert "a data update" in check(run.open("ada", f"/handoff/history?dag={run.dag_id}"))
    check(run.open("ada", run.url.replace("/answer", "/record").replace("run_id=R", "run_id=A")))


@pytest.mark.full
def test_out_of_office_names_people(airflow):
    run = Review(airflow, 5, assigned_users=["ada"], notifiers=RequestMail())
    sent_count = len(airflow.emails)
    page = run.open("ada", "/handoff/out-of-office").enter("to", "Bob Example")
    page.enter("last", str(datetime.now(UTC).date() + timedelta(days=2)))
    assert "Bob Example" in check(page.press("Save delegation"))
    airflow.advance(run.dag_id)
    for url in ("/handoff/out-of-office", run.url):
        assert "Ada Example" in check(run.open("bob", url))
    texts = [
        read_plain_text(email.get_body(("html",)).get_content()) for email in airflow.emails[sent_count:]
    ]
    assert any("Ada Example" in text for text in texts)


def test_a_finished_table(airflow):
    run = payments(airflow, 3)
    assert "Approved 3 rows" in check(run.open("ada").press("Approve").press("Approve"))
    check(run.open("ada", run.url.replace("/answer", "/record")))


def test_a_table_and_a_lost_race(airflow):
    run = payments(airflow, 3)
    summary = run.open("ada").press("Approve")
    check(summary)
    check(run.open("bob").press("Reject").enter("comment", "No").press("Reject"))
    assert "already been answered by Bob Example" in check(summary.press("Approve"))


def test_an_obstacle_is_the_last_sentence_of_a_receipt(airflow):
    run = Review(airflow, 5, required_approvals=2)
    run.open("ada").press("Approve")
    assert run.call("admin", "PATCH", f"/api/v2/dags/{run.dag_id}", is_paused=True).is_success
    assert re.search("Your part is done.* On hold", check(run.open("ada")))
    assert "administrator resumes this" in check(run.open("bob"))
    check(run.open("bob", f"/handoff/inbox?dag={run.dag_id}"))


def test_an_error_names_the_fix(airflow):
    params = {
        "count": Param(1, type="integer", minimum=1, maximum=100),
        "order": Param("PO-1001", type="string", pattern=r"^[A-Z]{2}-\d+$"),
        "sizes": Param([1], type="array", items={"type": "integer", "maximum": 9}),
        "others": Param([1], type="array", items={"type": "integer"}),
    }
    run = Payments(airflow, lambda: HITLEntryOperator(task_id="ask", subject="Order", params=params))
    page = open_page(run, "ada", f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=ask")
    for number, text in enumerate(("x", "1001", "1\n\n12", "1\nx")):
        page.enter(f"field-{number}", text)
    text = check(page.press("Send"))
    assert "Count: Enter a whole number from 1 to 100" in text
    assert "enter it like PO-1001" in text
    assert "Sizes: Line 3: 12 is greater" in text
    assert "Others: Line 2: Enter a whole number" in text


def test_a_batch_says_who_was_first(airflow):
    run = Review(airflow, 5)
    inbox = run.open("ada", f"/handoff/inbox?dag={run.dag_id}")
    assert run.send("bob", "Reject").status_code == 200
    page = inbox.enter("request", True).enter("option", "Approve").press("Apply to selected")
    assert re.search(
        r'<a href="/handoff/answer[^>]*>[^<]*Rejected by Bob Example on \w+ \d+, \d{4}', page.response.text
    )


def test_a_password_in_the_configuration_is_masked(airflow):
    def build():
        DagContext.get_current().params["pin"] = Param("", type="string", format="password")
        ask = ApprovalOperator(task_id="ask", subject="Pay?", assigned_users=["ada"], notifiers=RequestMail())
        ask >> add_step("pay")

    run = Payments(airflow, build)
    conf = {"pin": "hunter-2", "amount": 7001}
    assert run.call(
        "rita", "POST", f"/api/v2/dags/{run.dag_id}/dagRuns", dag_run_id="S", logical_date=None, conf=conf
    ).is_success
    page = open_page(run, "ada", f"/handoff/answer?dag_id={run.dag_id}&run_id=S&task_id=ask")
    assert ("7001" in page.text, "hunter-2" in page.response.text) == (True, False)
    assert "hunter-2" not in read_email(airflow.emails[-1])


def read_email(email):
    return email.get_body(("plain",)).get_content()


def test_emails_name_people_and_no_tasks(airflow):
    sent_count = len(airflow.emails)
    mail = RequestMail()
    arguments = {"required_approvals": 2, "notifiers": mail, "answered_notifiers": mail}
    run = Review(airflow, {"amount": 5}, assigned_users=["ada", "bob"], **arguments)
    run.approve("ada")
    run.approve("bob")
    emails = airflow.emails[sent_count:]
    texts = [read_plain_text(email.get_body(("html",)).get_content()) for email in emails]
    assert "requested by Rita Example" in texts[0]
    assert "Ada Example and Bob Example" in texts[-1]
