"""Tables and attachments through the pages and the API."""

from __future__ import annotations

import json
import os
import re
from datetime import UTC, datetime
from decimal import Decimal

import pytest
from airflow import settings
from airflow.models import Log
from airflow.utils.session import create_session
from dev.samples import invoices
from dev.samples.invoices import PaymentRun
from sqlalchemy import delete, text
from tests.model.exports import export_sheets, read_changes, read_record_page
from tests.model.reviews import INVOICES, Review, link, payments, released

from airflow_handoff.compat import secrets
from airflow_handoff.compat.masking import Masker
from airflow_handoff.decorators import Question
from airflow_handoff.hitl import state as states
from airflow_handoff.hitl.files import pack_content


@pytest.mark.full
def test_concurrent_corrections_of_a_table_are_kept(airflow):
    """A conflicting edit is listed next to the other approver's, and the summary must be confirmed again."""
    run = payments(airflow, 10, required_approvals=2)
    bob = run.open("bob").enter("INV-4100, Amount", "1.00").enter("INV-4102, Amount", "3.00").press("Approve")
    ada = run.open("ada").enter("INV-4101, Amount", "2.00").enter("INV-4102, Amount", "4.00")
    ada.press("Approve").press("Approve")
    bob = bob.enter("comment", "Fixed the first").press("Approve")
    assert (bob.status, bob.control("comment")["value"]) == (409, "Fixed the first")
    assert "INV-4102, Amount is now “4.00”. You entered “3.00”" in bob.text
    assert "Your changes cancel the approval of Ada Example" in bob.text
    bob.press("Approve")
    page = run.open("ada")
    assert [row["Changed by"] for row in page.table()[:4]] == ["Bob Example", "you", "you", ""]
    assert page.table()[0]["Vat"] == "0.16"
    page.press("Approve").press("Approve")
    assert [one.amount for one in released(run).values()][:3] == [1, 2, 4]


@pytest.mark.full
def test_an_approver_who_is_asked_again_sees_the_new_changes_first(airflow):
    """An edit of a row that was excluded in the meantime is not presented as the user's exclusion."""
    run = payments(airflow, 10, required_approvals=2)
    bob = run.open("bob").enter("INV-4108, Amount", "8.00").enter("INV-4109, Amount", "7.00")
    changes = {f"INV-410{number}": {"amount": "1.00"} for number in range(8)}
    run.approve("ada", row_changes=changes, excluded_rows={"INV-4108": "Paid"})
    bob = bob.press("Approve")
    assert "INV-4108 is now excluded: “Paid”. You entered “8.00”" in bob.text
    bob.press("Approve")
    page = run.open("ada")
    for shown in (page.text, page.press("Approve").text):
        assert shown.index("Bob Example changed INV-4109") < shown.index("You changed Amount to 1.00")


@pytest.mark.full
def test_the_summary_names_reverted_changes(airflow):
    """An API client that sends only its own exclusion includes the earlier one again."""
    result = {"reference": "January", "invoices": invoices.build_rows(3)}
    run = Review(airflow, result, required_approvals=2, **INVOICES)
    run.approve("ada", excluded_rows={"INV-4100": "Fraud"})
    run.approve("bob", excluded_rows={"INV-4101": "Duplicate"})
    summary = run.open("ada").enter("INV-4102, Amount", "1").press("Approve").text
    assert "Bob Example included INV-4100 again, after an exclusion: Fraud" in summary


@pytest.mark.parametrize("row_key", ["name", pytest.param(None, marks=pytest.mark.full)])
def test_an_input_says_what_it_conceals(airflow, row_key):
    """Each row appears once, and the columns keep their order after a correction."""
    at = datetime(2027, 1, 4, 9, 30, 15, 123456, UTC)
    rows = [{"name": f"n{number}", "remark": "x" * 99 + " ", "at": at, "id": number} for number in range(6)]
    run = Review(airflow, rows, row_key=row_key, edit=True, required_approvals=2)
    page = run.open("ada")
    assert (page.text.count("+ 0.123456 s"), page.text.count(f"…{'x' * 12}␣"), len(page.table())) == (6, 6, 6)
    assert page.response.text.count("<table") == 1
    page.enter("Value, row 1, Id" if row_key is None else "n0, Id", "7").press("Approve").press("Approve")
    run.approve("bob")
    assert run.paid == [[rows[0] | {"id": 7}, *rows[1:]]]
    assert "Name Remark At Id" in run.open("ada").text


@pytest.mark.full
def test_a_correction_follows_its_row_without_a_key(airflow):
    """Without ``row_key``, an edit follows its row when another approver removes an earlier one."""
    run = Review(airflow, invoices.build_payment_run(60), PaymentRun, edit=True, required_approvals=2)
    bob = run.open("bob").enter("Invoices, row 38, Amount", "125050").enter("Invoices, row 2, Amount", "3.00")
    bob = bob.enter("Invoices, row 3, Amount", "9.00").enter("Remove Invoices, row 60", True).press("Approve")
    assert re.search(r"row 38 \(INV-4137\), Amount: [\d,.]+ → 125,050.00", bob.text), "forgotten-point"
    ada = run.open("ada").enter("Invoices, row 2, Amount", "4.00").enter("Remove Invoices, row 3", True)
    ada.enter("Invoices, row 4, Amount", "7.00").press("Approve").press("Approve")
    bob = bob.press("Approve")
    assert "row 2, Amount is now “4.00”. You entered “3.00”" in bob.text
    assert "“9.00” was not kept, because the row was removed" in bob.text
    bob.press("Approve")
    page = run.open("ada")
    assert "You: Invoices, INV-4102 removed" in page.text, "row-37"
    assert '<a href="#field-1-36">Invoices, row 37 (INV-4137), Amount</a>' in page.response.text
    assert [row["Row"] for row in page.table() if "Changed" in row["Row"]] == [
        f"{n} Changed" for n in (2, 3, 37)
    ]
    page.press("Approve")
    paid = released(run)
    assert [paid[f"INV-{number}"].amount for number in (4101, 4103, 4137)] == [4, 7, 125050]
    assert len(paid) == 58


def test_the_server_refuses_unknown_rows_and_read_only_columns(airflow):
    """A cell that equals the proposal is not a correction, and so cancels no vote."""
    run = payments(airflow, 3, required_approvals=2)
    for data, message in (
        ({"row_changes": {"INV-1": {"amount": "1"}}}, "no such row"),
        ({"row_changes": {"INV-4100": {"iban": "DE1"}}}, "'iban' cannot be changed"),
        ({"row_changes": {"INV-4100": {"amount": "1.234"}}}, "2 decimal places"),
        ({"row_changes": {"INV-4100": {"due": None}}}, "must be text"),
        ({"row_changes": {"INV-4100": 5}}, "an object of new values"),
        ({"row_changes": []}, "must be an object"),
        ({"excluded_rows": {"INV-4100": " "}}, "a reason"),
        ({"invoices": []}, "unknown field"),
    ):
        response = run.send("ada", **data)
        assert (response.status_code, message in response.text) == (400, True), response.text
    run.approve("ada")
    run.approve("bob", row_changes={"INV-4100": {"amount": float(invoices.build_rows(1)[0]["amount"])}})
    assert run.paid == [invoices.build_payment_run(3)]


def test_the_task_refuses_them_too(airflow, monkeypatch):
    """Airflow's endpoint can store an answer without the server's check."""
    monkeypatch.setattr(
        "airflow_handoff.server.services.answers.tables.validate_corrections",
        lambda _record, _state, answer: answer,
    )
    run = payments(airflow, 3)
    run.approve("ada", row_changes={"INV-4100": {"iban": "DE1", "amount": "7.00"}, "INV-1": {"amount": "1"}})
    assert (run.state("review"), run.paid) == ("pending", [])
    page = run.open("ada")
    assert "'iban' cannot be changed" in page.text
    assert "no such row" in page.text
    assert page.control("INV-4100, Amount")["value"] == "7.00"


def test_votes_and_corrections_survive_a_retry_but_not_a_clear(airflow):
    """Each attempt stores its files again."""
    run = payments(airflow, 3, required_approvals=2, retries=1, retry_delay=0, attachments={"a.txt": "text"})
    run.approve("ada", row_changes={"INV-4100": {"amount": "7.00"}}, excluded_rows={"INV-4101": "Paid"})
    digest = run.request()["digest"]
    run.retry("bob")
    assert run.xcom("excluded")[0]["by"] == "ada"
    assert (run.xcom("handoff")["digest"], run.xcom("handoff")["try_number"]) == (digest, 2)
    assert [one.amount for one in released(run).values()][:1] == [7]
    run.clear("review", include_downstream=True)
    page = run.open("ada")
    assert [row["Exclude"] for row in page.table()] == [False] * 3
    assert page.press("Download a.txt").response.content == b"text"


def test_an_earlier_request_keeps_its_digest_and_votes_across_a_retry(airflow, monkeypatch):
    """``tests/unit/promises`` pins the layout that its digest covers."""
    with monkeypatch.context() as earlier:
        earlier.setattr(
            states.RequestState,
            "_compute_content_digest",
            lambda self: states.digests.hash_question(self.question, self.held),
        )
        run = Review(airflow, {"amount": 5}, edit=["amount"], required_approvals=2, retries=1, retry_delay=0)
    run.approve("ada", amount=6)
    digest = run.request()["digest"]
    run.retry("bob")
    assert digest.startswith("v2:")
    assert (run.xcom("handoff")["digest"], run.paid) == (digest, [{"amount": 6}])


@pytest.fixture
def large_xcoms(airflow):
    """Apply the setting that the docs require on MySQL."""

    def set_buffer(size):
        if settings.engine.dialect.name == "mysql":
            with create_session() as session:
                session.execute(text(f"SET GLOBAL sort_buffer_size = {size}"))
            settings.engine.dispose()

    set_buffer(16 * 2**20)
    yield
    set_buffer("DEFAULT")


@pytest.mark.full
@pytest.mark.sql
@pytest.mark.skipif(os.environ.get("HANDOFF_DATABASE") != "mysql", reason="MySQL cannot sort large values")
def test_rows_that_airflow_cannot_read_back_fail_before_anyone_is_asked(airflow):
    """The task would otherwise fail after the first vote."""
    assert payments(airflow, 1000).state("review") == "pending"
    assert payments(airflow, 2000).state("review") == "failed"


@pytest.mark.full
def test_a_request_at_the_limits(airflow, large_xcoms):
    """The files and the patch are larger than an audit log entry on MySQL."""
    old, new = ([row | {"note": "ü" * 350} for row in invoices.build_rows(2000, seed)] for seed in (0, 1))
    files = {name: os.urandom(5 * 2**20) for name in ("a.pdf", "b.pdf")}
    arguments = {"row_key": "number", "edit": ["amount"], "allow_exclude": True, "required_approvals": 2}
    run = Review(airflow, Question(result=new, before=old, attachments=files), **arguments)
    changes = {row["number"]: {"amount": "1234.50"} for row in new[:1700]}
    run.approve("ada", row_changes=changes, excluded_rows={"INV-6099": "Keep"})
    page = run.open("bob")
    assert page.press("Download b.pdf").response.content == files["b.pdf"]
    page.press("Approve").press("Approve")
    assert run.paid == [
        [*(row | {"amount": Decimal("1234.50")} for row in new[:1700]), *new[1700:-1], old[-1]]
    ]
    assert run.open("bob").can_press("Corrected 1,700")


def test_a_secret_that_only_the_function_knew_stays_masked(airflow, monkeypatch):
    """The process that applies a correction has not read the connection."""
    rows = [{"id": number, "url": "db://ada:hunter2@db", "size": 1} for number in (1, 2)]
    with monkeypatch.context() as first_process:
        masker = Masker(lambda value: json.loads(json.dumps(value).replace("hunter2", "***")))
        first_process.setattr(secrets, "build_task_masker", lambda not_secret=(): masker)
        run = Review(airflow, rows, row_key="id", edit=["size"], required_approvals=2)
    run.approve("ada", row_changes={"1": {"size": 5}})
    assert [row["Url"] for row in run.open("bob").table()] == ["db://ada:***@db"] * 2
    run.approve("bob")
    assert run.paid == [[rows[0] | {"size": 5}, rows[1]]]


def test_a_replaced_before_is_never_released(airflow):
    """A user who may edit XComs cannot choose the row that an exclusion keeps."""
    new, old = [{"id": 1, "price": 2}, {"id": 2, "price": 2}], [{"id": 1, "price": 1}]
    run = Review(airflow, Question(result=new, before=old), row_key="id", allow_exclude=True)
    run.replace_xcoms("handoff_before", [{"id": 1, "price": 999}])
    run.approve("ada", excluded_rows={"1": "Keep"})
    assert (run.state("review"), run.paid) == ("pending", [])
    run.approve("ada", excluded_rows={"1": "Keep"})
    assert run.paid == [[old[0], new[1]]]


def test_a_missing_file_allows_only_a_rejection(airflow):
    """A small file is read from the audit log. A changed copy is never shown."""
    large = os.urandom(300_000)
    run = payments(airflow, 3, attachments={"small.txt": "original", "large.bin": large})
    assert run.open("ada").press("Download large.bin").response.content == large
    run.replace_xcoms("handoff_file_", {"data": pack_content(b"forged")})
    page = run.open("ada")
    assert ("original" in page.text, "forged" in page.text, len(page.table())) == (True, False, 3)
    assert "“large.bin” cannot be opened" in page.text
    assert (run.send("ada").status_code, run.state("review")) == (409, "pending")
    with create_session() as session:
        session.execute(delete(Log).filter_by(dag_id=run.dag_id, event="handoff_file"))
    page = run.open("ada")
    assert "rows of this request cannot be read" not in page.text  # The message says so.
    assert "and its table cannot be opened" in page.text
    assert (page.can_press("Approve"), run.send("ada").status_code) == (None, 409)
    page.press("Reject")
    assert (run.state("pay"), run.paid) == ("skipped", [])


def test_only_listed_files_are_served_and_only_to_readers(airflow):
    """The hash of another request's file is not enough."""
    other = Review(airflow, 1, attachments={"secret.txt": "secret"})
    page = Review(airflow, 1, attachments={"a.txt": "a"}).open("ada")
    page.can_press("Download a.txt")["value"] = other.open("ada").can_press("Download secret.txt")["value"]
    assert page.press("Download a.txt").status == 404
    page = other.open("ada")
    page.user = None
    assert page.press("Download secret.txt").status == 401


def test_a_signed_link_reviews_a_table(airflow):
    """After another approver's correction, the link ends and lists what was not sent."""
    run = payments(airflow, required_approvals=2, signed_links=True, attachments={"a.pdf": b"%PDF"})
    bob = run.open(None, link(run, "bob")).enter("INV-4100, Amount", "1.00").press("Next")
    assert bob.press("Download a.pdf").response.content == b"%PDF"
    run.open(None, link(run, "ada")).enter("INV-4101, Amount", "777.00").press("Approve").press("Approve")
    bob = bob.enter("Exclude INV-4200", True).press("Approve")
    assert (bob.status, "777" in bob.text) == (410, False)
    assert "INV-4100, Amount: “1.00”" in bob.text
    assert "INV-4200 excluded" in bob.text


def test_an_approve_link_can_reject_but_not_the_reverse(airflow):
    """An Approve link can reject, but a Reject link cannot approve."""
    run = Review(airflow, {"amount": 5}, signed_links=True)
    page = run.open(None, link(run, "ada", "Reject"))
    assert not page.can_press("Approve")
    page.can_press("Reject")["value"] = "Approve"
    assert page.press("Reject").status == 403
    run.open(None, link(run, "ada", "Approve")).press("Reject")
    assert run.state("pay") == "skipped"


def test_every_row_can_be_excluded(airflow):
    """The record and the export list the exclusions."""
    run = payments(airflow, 3)
    summary = run.open("ada").enter("reason", "All wrong").press("Exclude 3").press("Approve")
    assert "No row is approved" in summary.text
    summary.press("Approve 0 rows")
    assert released(run) == {}
    assert "Approved 0 of 3 rows" in run.open("ada").text
    assert "All wrong" in read_record_page(run)
    changes = read_changes(export_sheets(run), "Row", "Change")
    assert set(changes) == {(f"INV-410{number}", "excluded") for number in range(3)}
