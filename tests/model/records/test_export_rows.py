"""Auditors and other channels see the rows, changes and files of a request."""

from __future__ import annotations

import csv
import hashlib
import html
import io
import json
import re
from decimal import Decimal

import pytest
from airflow.models import Log
from airflow.sdk import task
from airflow.utils.session import create_session
from dev.payments import Payments
from dev.receivers import run_web_server
from dev.samples import invoices
from dev.samples.invoices import PaymentRun
from sqlalchemy import delete
from tests.model.exports import (
    FILES,
    LARGE,
    as_cells,
    export_sheets,
    read_changes,
    read_record_page,
    read_released_rows,
)
from tests.model.history_pages import read_list_rows as listed
from tests.model.history_pages import strip_markup
from tests.model.reviews import INVOICES, Review
from tests.unit.spreadsheets import read_sheets, records

from airflow_handoff.decorators import Question
from airflow_handoff.notifications.slack import RequestSlackMessage
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.notifications.teams import RequestTeamsMessage
from airflow_handoff.notifications.webhook import RequestWebhook


@pytest.mark.full
def test_150_rows_without_a_key_are_exported_after_the_run_is_deleted(airflow, cli):
    run = Review(airflow, invoices.build_payment_run(150), PaymentRun, edit=True)
    rows = json.loads(invoices.build_payment_run(150).model_dump_json(round_trip=True))["invoices"]
    old, rows[140]["amount"], rows[149]["supplier"] = rows[140]["amount"], "12005.00", "=1+1"
    removed = rows.pop(2)
    run.approve("ada", invoices=rows)
    (paid,) = run.paid
    assert run.call("rita", "DELETE", run.path).is_success
    from_cli = read_sheets(io.BytesIO(cli("audit", "--format=xlsx", "--dag-id", run.dag_id).stdout_bytes))
    for sheets in (export_sheets(run), from_cli):
        assert read_released_rows(sheets) == as_cells(paid.model_dump()["invoices"])
        found = read_changes(sheets, "Approver", "Change", "Row", "Column", "Before", "After")
        assert ("ada", "changed", 141, "amount", float(old), 12005) in found
        assert read_changes(sheets, "Row", "Row label").count((141, "row 140 (INV-4240)")) == 1
        assert ("ada", "removed", 3, "amount", float(removed["amount"]), None) in found
        (decision,), about = records(sheets["Decisions"]), dict(sheets["About"])
        assert (json.loads(decision["Values"])["total_eur"], decision["Truncated"]) == (
            str(paid.total_eur),
            "no",
        )
        assert about["Released rows: rows"] == decision["Released rows"] == 149
        assert [line["Rows"] for line in records(sheets["Releases"])] == [149]
    assert "INV-4249" in read_record_page(run)
    assert len(listed(run, text="INV-4249")) == 1


def test_table_is_exported_and_downloaded_after_the_run_is_deleted(airflow, cli, tmp_path):
    proposed = invoices.build_payment_run(400)
    run = Review(airflow, proposed, PaymentRun, required_approvals=2, attachments=FILES, **INVOICES)
    corrections = {
        f"INV-{number}": {"amount": "1200.50", "due": "2027-03-01"} for number in range(4200, 4400)
    }
    run.approve("ada", row_changes=corrections)
    run.approve("bob", excluded_rows={"INV-4106": "=Paid"})
    timeline = strip_markup(airflow.call("cleo", "GET", run.url).text).partition("Timeline")[2]
    assert re.search("INV-4200, Amount.*1,200.50.*INV-4106.*excluded: =Paid", timeline)
    run.approve("cleo")
    (paid,) = run.paid
    name = f"{run.dag_id}/R/review"
    assert cli("download", name, "statement.pdf", "--to", tmp_path).exit_code == 0
    assert (tmp_path / "statement.pdf").read_bytes() == LARGE
    assert run.call("rita", "DELETE", run.path).is_success

    sheets = export_sheets(run)
    assert read_released_rows(sheets) == as_cells(paid.model_dump()["invoices"])
    found = read_changes(sheets, "Column", "Before", "After", "Approver", "Change", "Row", "Reason")
    assert (
        "amount",
        float(proposed.invoices[6].amount),
        None,
        "bob",
        "excluded",
        "INV-4106",
        "=Paid",
    ) in found
    difference = sum((after or 0) - before for column, before, after, *_ in found if column == "amount")
    total = sum(line["Sum"] for line in records(sheets["Releases"]) if line["Column"] == "amount")
    assert total == pytest.approx(float(sum(one.amount for one in proposed.invoices)) + difference, abs=0.001)
    assert hashlib.sha256(LARGE).hexdigest() in records(sheets["Decisions"])[-1]["Files"]
    assert len(read_released_rows(export_sheets(run, "bob"))) == 399
    assert len(listed(run, text="INV-4499")) == 1

    page = read_record_page(run)
    links = {
        label: html.unescape(url)
        for url, label in re.findall(r'href="([^"]*/files/[^"]*)"[^>]*>([^<]*)', page)
    }
    assert list(links) == ["Proposed rows (400) as CSV", "Approved rows (399) as CSV", "query.sql"]
    assert "statement.pdf Cannot be read" in strip_markup(page)
    content = airflow.call("ada", "GET", links["Approved rows (399) as CSV"]).content.decode("utf-8-sig")
    assert [Decimal(row["amount"]) for row in csv.DictReader(io.StringIO(content))] == [
        one.amount for one in paid.invoices
    ]
    result = cli("download", name, "--to", tmp_path / "later")
    assert (result.exit_code, "'statement.pdf' cannot be read" in result.stderr) == (4, True)
    assert len(json.loads((tmp_path / "later" / "released.json").read_text())) == 399


@pytest.mark.full
def test_excluding_a_difference_exports_the_old_values(airflow):
    old, new = (
        [{"sku": 1, "price": 5}, {"sku": 2, "price": 6}],
        [{"sku": 1, "price": 7}, {"sku": 3, "price": 8}],
    )
    run = Review(airflow, Question(result=new, before=old), row_key="sku", allow_exclude=True)
    run.approve("ada", excluded_rows={"1": "Too high", "2": "Still sold"})
    sheets = export_sheets(run)
    assert read_released_rows(sheets) == run.paid[0]
    assert read_changes(sheets, "Row", "Column", "Before", "After") == [
        ("1", "price", 7, 5),
        ("2", "sku", None, 2),
        ("2", "price", None, 6),
    ]


def test_rows_are_exported_only_if_they_were_released_and_recorded(airflow, monkeypatch):
    rejected = Review(airflow, invoices.build_payment_run(3), PaymentRun, **INVOICES)
    rejected.send("ada", "Reject")
    cleaned = Review(airflow, invoices.build_payment_run(3), PaymentRun, **INVOICES)
    cleaned.approve("ada")
    with create_session() as session:
        session.execute(delete(Log).filter_by(dag_id=cleaned.dag_id, event="handoff_file"))
    empty = Review(airflow, [], row_key="sku")
    empty.approve("ada")
    monkeypatch.setenv("AIRFLOW__HANDOFF__AUDIT_SNAPSHOTS", "False")
    private = Review(airflow, invoices.build_payment_run(3), PaymentRun, **INVOICES)
    private.approve("ada", excluded_rows={"INV-4100": "Paid"})
    for run in (rejected, cleaned, empty, private):
        sheets = export_sheets(run)
        assert ("Released rows" in sheets, read_changes(sheets)) == (False, [])
        assert dict(sheets["About"]).get("Truncated decisions") == (1 if run is cleaned else None)
    assert "Approved rows" not in read_record_page(rejected)


def test_file_needs_access_to_a_request_that_lists_it(airflow, cli, tmp_path):
    page = b"<script>alert(1)</script>"
    run, other = Review(airflow, "text", attachments={"plot.html": page}), Review(airflow, "text")
    path = f"/requests/review/files/{hashlib.sha256(page).hexdigest()}"
    response = airflow.call("viewer", "GET", run.api + path)
    assert (response.content, response.headers["content-type"]) == (page, "application/octet-stream")
    assert response.headers["content-disposition"].startswith("attachment")
    airflow.user_ids["guest"] = airflow.add_user("guest", "Public")
    denied = [(None, run, 401), ("guest", run, 403), ("admin", other, 404)]
    assert [airflow.call(user, "GET", one.api + path).status_code for user, one, _ in denied] == [
        401,
        403,
        404,
    ]
    assert airflow.call("guest", "GET", f"{run.api}/requests/review/files").status_code == 403
    (tmp_path / "plot.html").write_text("mine")
    saved = cli("download", f"{run.dag_id}/R/review", "--to", tmp_path).stdout.strip()
    assert ((tmp_path / "plot.html").read_text(), (tmp_path / saved).read_bytes()) == ("mine", page)


@pytest.fixture
def hooks(airflow, monkeypatch):
    """Return the notifiers of all channels, and the requests that Teams and the webhook receive."""
    airflow.emails.clear()
    airflow.slack.messages.clear()
    with run_web_server() as (url, caught):
        monkeypatch.setenv(
            "AIRFLOW_CONN_HOOK", json.dumps({"conn_type": "http", "host": url, "password": "key-1"})
        )
        notifiers = [
            RequestMail(),
            RequestSlackMessage(addresses={"bob": "UBOB"}, interactive=True),
            RequestTeamsMessage(shared="hook"),
            RequestWebhook(webhook_conn_id="hook"),
        ]
        yield {"notifiers": notifiers, "signed_links": True, "assigned_users": ["ada", "bob"]}, caught


@pytest.mark.full
@pytest.mark.parametrize(
    "edit", [pytest.param(INVOICES["edit"], marks=pytest.mark.full), True], ids=["columns", "all"]
)
def test_messages_summarize_a_table(airflow, hooks, cli, edit):
    arguments = {**INVOICES, **hooks[0], "edit": edit, "required_approvals": 2, "attachments": FILES}
    run = Review(airflow, invoices.build_payment_run(60), PaymentRun, **arguments)
    run.approve("ada", row_changes={f"INV-{number}": {"amount": "1.00"} for number in range(4100, 4112)})
    assert list(airflow.slack.buttons("UBOB")) == ["Review request"]
    (row,) = listed(run, "inbox", "bob")
    assert "39,535.39 EUR · 60 rows" in row
    assert "2 attachments" in row
    assert "Review individually: has a table" in row
    shown = cli("show", f"{run.dag_id}/R/review").stdout
    assert "Only the first 20 rows" in shown
    assert hashlib.sha256(LARGE).hexdigest() in shown
    assert run.request()["table"]["rows"] == 60
    run.approve("bob")
    emails = [one.get_body("plain").get_content() for one in airflow.emails]
    assert "does not include the rows or attachments" in emails[0]
    assert all(
        part in emails[-1] for part in ("60 rows", "INV-4109, Amount", "and 2 more", "statement.pdf (293 KB)")
    )
    iban = invoices.build_rows(1)[0]["iban"]
    for message in (*emails, json.dumps(airflow.slack.messages), *(str(one["body"]) for one in hooks[1])):
        assert "60 rows" in message
        assert not re.search(f"{iban}|row.changes|excluded.rows|Approve:", message, re.IGNORECASE), message


@pytest.mark.full
def test_approver_who_is_asked_again_reads_what_the_other_changed(airflow, hooks):
    run = Review(
        airflow, invoices.build_payment_run(20), PaymentRun, required_approvals=2, **INVOICES, **hooks[0]
    )
    patch = {f"INV-{number}": {"amount": "1.00"} for number in range(4100, 4112)}
    run.approve("ada", row_changes=patch, excluded_rows={"INV-4115": "Fraud"})
    response = run.send("bob", row_changes=patch | {"INV-4119": {"amount": "7.00"}}, excluded_rows={})
    assert "bob approved with 1 row restored and 1 row corrected" in response.json()["progress"]
    email = airflow.emails[-1].get_body("plain").get_content().splitlines()
    assert email[0] == "Bob Example undid or replaced your exclusion of INV-4115."
    assert {"Bob Example restored INV-4115", "Bob Example corrected INV-4119 (amount)"} <= set(email)


def test_table_without_corrections_cannot_be_approved_unseen(airflow, hooks):
    run = Review(airflow, [{"sku": 1}], row_key="sku", **hooks[0])
    assert list(airflow.slack.buttons("UBOB")) == ["Review request"]
    assert "Review individually" in listed(run, "inbox", "bob")[0]


@pytest.mark.parametrize("body", [None, "Confidential"])
@pytest.mark.full
def test_email_has_the_decision_before_the_rows(airflow, hooks, body):
    def first():
        """Manager?"""
        return {"amount": 5}

    def second(approved) -> PaymentRun:
        return invoices.build_payment_run(60)

    hooks[0]["notifiers"].append(RequestMail(people=["eve@example.com"], signed=False))  # She has no account.

    def build():
        task.approval(**hooks[0])(second)(task.approval(edit=True, body=body)(first)())

    Payments(airflow, build).answer("first", "Approve", amount=7654321, comment="After the credit note")
    emails = {one["To"]: one for one in airflow.emails}
    for kind, button in (("html", ">Approve<"), ("plain", "Approve: ")):
        content = emails["bob@example.org"].get_body(kind).get_content()
        parts = ("Total EUR", "Approved by Ada", "After the credit note", button, "INV-4100", "INV-4159")
        assert sorted(parts, key=content.index) == list(parts)
        assert ("7654321" in content.replace(",", "")) == (body is None)
    assert "Manager?" not in emails["eve@example.com"].get_body("plain").get_content()
    assert "60 rows" in json.dumps(airflow.slack.messages)
    assert list(airflow.slack.buttons("UBOB")) == ["Review request"]


@pytest.mark.parametrize(
    "result",
    [[dict.fromkeys("abcdef", 1_234_567.89 + row) for row in range(200)], "Größe 😀\n" * 15_000],
    ids=["rows", "text"],
)
@pytest.mark.full
def test_email_is_smaller_than_gmail_clips(airflow, hooks, result):
    Review(airflow, result, **hooks[0])
    email = airflow.emails[0]
    assert len(email.as_bytes()) < 80_000
    assert re.findall(r">(Approve|Review request)<", email.get_body("html").get_content()) == [
        "Review request"
    ]


@pytest.mark.full
def test_chat_tables_need_no_monospaced_font(airflow, hooks):
    Review(
        airflow,
        [{"sku": f"A-{row}", "name": "x" * (row % 9 + 1), "price": row} for row in range(60)],
        **hooks[0],
    )
    card = next(one["body"] for one in hooks[1] if b"AdaptiveCard" in one["body"])
    for message in (card.decode(), json.dumps(airflow.slack.messages)):
        assert "A-59 | xxxxxx | 59" in message
    assert "Approve" in airflow.slack.buttons("UBOB")
