"""What the pages tell approvers about a table, its changes and their own answer."""

from __future__ import annotations

import html
import io
import re
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal

import pandas as pd
import pytest
from airflow.sdk import task
from dev.payments import Payments
from tests.model.reviews import Page, Review, link
from tests.unit.spreadsheets import read_sheets, records

from airflow_handoff.client import present
from airflow_handoff.client.request import Request
from airflow_handoff.decorators import Question
from airflow_handoff.operators.hitl import HITLBranchOperator

pytestmark = pytest.mark.full

SUPPLIERS = ("Müller GmbH", "Müller GmbH & Co. KG", "Holm AG")
ROWS = [
    {
        "id": f"N{n}",
        "supplier": SUPPLIERS[n % 3],
        "due": date(2027, 1, 1 + n // 3),
        "amount": Decimal("10.50"),
    }
    for n in range(9)
]
TABLE = {"row_key": "id", "edit": ["due", "amount"], "allow_exclude": True}
TWO = {"required_approvals": 2, "assigned_users": ["ada", "bob"]}


def find_link(page, text):
    """Return the target of the first link with this text."""
    return html.unescape(re.search(rf'<a [^>]*href="([^"]+)"[^>]*>{text}', page.response.text)[1])


def open_with_headers(run, **headers):
    """Open the request in a browser with other preferences."""
    return Page(run, "ada", run.airflow.call("ada", "GET", run.url, headers=headers))


def test_the_summary_the_next_approver_and_the_finished_page_have_one_description(airflow):
    run = Review(airflow, ROWS, **TABLE, **TWO)
    page = run.open("ada").enter("N8, Amount", "105.00").filter("Supplier", "Müller GmbH", "equals")
    page = page.enter("reason", "Bank details").press("Exclude 3").press("Remove filter")
    page = page.filter("Due", "2027-01-02").enter("New value of Due", "2027-02-15").press("Set Due")
    summary = page.press("Approve")
    summary.press("Approve")
    pending = run.open("bob").text.partition("Download")[0]
    run.approve("bob")
    finished = run.open("cleo").text.partition("Download")[0]
    for author, text in (("You", summary.text), ("Ada Example", pending), ("Ada Example", finished)):
        assert f"{author} excluded 3 rows of Müller GmbH: Bank details Amount 31.50" in text
        assert f"{author} changed Due from Jan 2, 2027 to Feb 15, 2027 in 2 rows Amount 21.00" in text
        assert f"{author} changed N8, Amount: 10.50 → 105.00" in text
    assert "Approved 6 of 9 rows. Amount 157.50" in finished


def test_a_name_that_matches_two_suppliers_is_pointed_out(airflow):
    run = Review(airflow, ROWS, **TABLE)
    searched = run.open("ada").enter("q", "muller gmbh").press("Search")
    filtered = run.open("ada").filter("Supplier", "Müller GmbH")
    for page in (searched, filtered):
        assert "values in these rows: Müller GmbH (3 rows) Müller GmbH & Co. KG (3 rows)" in page.text
        assert page.can_press("All")["aria-pressed"] == "false"
    assert len(filtered.press("All").table()) == 9
    summary = filtered.enter("New value of Amount", "1").press("Set Amount").press("Approve")
    assert (
        "6 rows (3 of Müller GmbH, 3 of Müller GmbH & Co. KG) Before: Amount 63.00 After: Amount 6.00"
        in summary.text
    )


def test_a_table_from_the_inbox_stays_open_with_a_receipt(airflow, monkeypatch):
    run = Review(airflow, ROWS, **TABLE, **TWO)
    url = find_link(run.open("ada", f"/handoff/inbox?dag={run.dag_id}"), "Approve the payment")
    summary = run.open("ada", url).enter("Exclude N0", True).press("Approve").give_reasons("Paid")
    with monkeypatch.context() as patch:
        patch.setattr(airflow, "advance", lambda dag_id: None)  # No worker is free.
        page = summary.press("Approve")
    assert "You approved 8 of 9 rows. Your values are being checked." in page.text
    assert ("Waiting for Bob Example" in page.text, "Amount 84.00" in page.text) == (True, True)
    position = url.partition("&list=")[2].replace("%26left%3D1", "")
    assert find_link(page, "Next request").endswith(position)
    airflow.advance(run.dag_id)
    assert "You approved 8 of 9 rows. Your part is done. Waiting for Bob" in run.open("ada").text
    assert "You approved" not in run.open("bob").text
    run.send("bob", "Reject")
    assert "No rows were approved" in run.open("ada").text


def test_the_page_after_another_request_says_who_is_next_and_links_back(airflow):
    run = Review(airflow, "Office chairs", **TWO)
    run.call("rita", "POST", run.path.removesuffix("/R"), dag_run_id="S", logical_date=None)
    url = find_link(run.open("ada", f"/handoff/inbox?dag={run.dag_id}"), "Review one by one")
    page = Page(run, "ada", airflow.call("ada", "GET", url, follow_redirects=True)).press("Approve")
    assert (
        "You approved “Approve the payment run of 4 January”. Your part is done. Waiting for Bob" in page.text
    )
    assert "· R ·" in run.open("ada", find_link(page, "View that request")).text


def test_a_link_says_that_its_own_correction_has_counted(airflow):
    run = Review(airflow, ROWS, signed_links=True, **TABLE, **TWO)
    url = link(run, "ada")
    summary = run.open(None, url).enter("Exclude N0", True).press("Approve").give_reasons("Paid")
    assert re.search("You approved 8 of 9 rows of .* Waiting for Bob", summary.press("Approve").text)
    assert (
        "You approved this, with your corrections. Your part is done. Waiting for Bob"
        in run.open(None, url).text
    )


def test_airflows_tab_has_a_link_and_the_rows_but_no_json(airflow):
    """An answer from the tab keeps the corrections, and programs still get the fields."""
    run = Review(airflow, ROWS, **TABLE, **TWO)
    path = f"{run.path}/taskInstances/review/-1/hitlDetails"
    assert set(airflow.call("ada", "GET", path).json()["params"]) == {"row_changes", "excluded_rows"}
    run.answer("review", "Approve", excluded_rows={"N0": "Paid"})
    detail = airflow.call("bob", "GET", path, headers={"sec-fetch-site": "same-origin"}).json()
    assert detail["params"] == {}
    _checklist, corrections, _sums, link, *_ = detail["body"].split("\n\n")
    assert "corrected the table" in corrections
    assert link.startswith("[Review and correct the rows]")
    assert not re.search(r"SHA-256|\.json|Rows:", detail["body"])
    run.answer("review", "Approve", user="bob")
    assert run.paid == [ROWS[1:]]


def test_the_terminal_offers_the_options_that_keep_earlier_corrections(airflow, capsys):
    run = Review(airflow, ROWS, **TABLE, **TWO)
    request = Request.from_detail(airflow.call("ada", "GET", f"{run.api}/requests/review").json())
    capsys.readouterr()
    present.print_request_details(request, "http://airflow.example")
    text = capsys.readouterr().out
    assert "Editable columns: due, amount\n  --exclude ROW REASON" in text
    assert ("--set" in text, text.lower().count("waiting for ada")) == (False, 1)


def test_a_frame_has_equal_decimals_and_plain_dates(airflow):
    due = pd.to_datetime(["2027-01-04"] * 3)
    frame = pd.DataFrame({"id": list("abc"), "due": due, "amount": [1250.5, 748.82, 0.1 + 0.2]})
    run = Review(airflow, frame, **TABLE, **TWO)
    page = run.open("ada")
    assert [row["Amount"] for row in page.table()] == ["1,250.50", "748.82", "0.30000000000000004"]
    assert (page.control("a, Due")["type"], "DueUTC" in page.text) == ("date", False)
    summary = page.enter("New value of Due", "2027-02-15").press("Set Due").press("Approve")
    assert "Due from Jan 4, 2027 to Feb 15, 2027 in 3 rows" in summary.text
    summary.press("Approve")
    run.approve("bob", row_changes={"a": {"due": "2027-02-15T09:30:00"}})
    page = run.open("ada")
    assert page.control("a, Due")["value"] == "2027-02-15T09:30"
    page.press("Approve").press("Approve")
    assert str(run.paid[0]["due"][0]) == "2027-02-15 09:30:00"


def test_downloads_have_the_pages_time_and_plain_numbers(airflow):
    at = datetime(2027, 1, 1, tzinfo=timezone(timedelta(hours=1)))
    run = Review(airflow, [{"id": "a", "at": at, "credit": "-12.50"}], row_key="id")
    page = open_with_headers(run, cookie="handoff-zone=Europe/Berlin")
    (sheet,) = read_sheets(io.BytesIO(page.press("Download all rows as XLSX").response.content)).values()
    assert records(sheet)[0]["At (Europe/Berlin)"] == (date(2027, 1, 1) - date(1899, 12, 30)).days
    assert "a,2027-01-01T00:00:00+01:00,-12.50" in page.press("Download all rows as CSV").response.text


def test_counts_are_formatted_like_amounts(airflow):
    rows = [{"id": number, "amount": Decimal("1.50")} for number in range(1001)]
    run = Review(airflow, rows, row_key="id", allow_exclude=True)
    page = open_with_headers(run, **{"accept-language": "de"})
    assert "1.001 rows Amount 1.501,50" in page.text
    excluded = page.filter("Id", "0").enter("reason", "No").press("Exclude 1.000 rows")
    assert not re.search("1,00[01]", page.text + excluded.text + excluded.press("Approve").text)


@pytest.mark.parametrize("rows", [[], pd.DataFrame({"n": []})], ids=["list", "frame"])
def test_a_table_without_rows_can_be_approved(airflow, rows):
    run = Review(airflow, rows, row_key="n", allow_exclude=True)
    page = run.open("ada")
    assert "This table has no rows" in page.text
    assert "Approved 0 rows" in page.press("Approve").press("Approve").text
    assert len(run.paid[0]) == 0


def test_an_edited_cell_keeps_its_line_endings(airflow):
    run = Review(airflow, [{"id": "a", "dos": "1\r\n2", "unix": "1\n2"}], row_key="id", edit=True)
    run.open("ada").enter("a, Dos", "1\r\n3").enter("a, Unix", "1\r\n3").press("Approve").press("Approve")
    assert run.paid == [[{"id": "a", "dos": "1\r\n3", "unix": "1\n3"}]]


def test_a_branch_without_a_default_highlights_no_option(airflow):
    def build():
        branch = HITLBranchOperator(task_id="route", subject="Which way?", options=["left", "right"])
        branch >> [task(task_id=name)(lambda: None)() for name in ("left", "right")]

    run = Payments(airflow, build)
    response = airflow.call("ada", "GET", f"/handoff/answer?dag_id={run.dag_id}&run_id=R&task_id=route")
    assert Page(run, "ada", response).can_press("left")["class"] == ""


def test_equal_titles_are_told_apart_and_the_badge_follows_the_inbox(airflow):
    run = Review(airflow, "Office chairs")
    inbox = f"/handoff/inbox?dag={run.dag_id}"
    airflow.call("ada", "GET", "/handoff/badge.svg")
    run.call("rita", "POST", run.path.removesuffix("/R"), dag_run_id="S", logical_date=None)
    assert re.findall(r" · ([RS])\b", run.open("ada", inbox).text) == ["R", "S"]
    count = re.search(r"For me (\d+)", run.open("ada", "/handoff/inbox").text)[1]
    assert f">{count} waiting" in airflow.call("ada", "GET", "/handoff/badge.svg?fresh=1").text


def test_excluded_change_shows_the_amount_that_is_released(airflow):
    old = {"id": "N0", "api_token": 4711, "supplier": "Holm AG", "amount": Decimal("3.30")}
    question = Question(result=[{**old, "amount": Decimal("500.00")}], before=[old])
    run = Review(airflow, question, row_key="id", allow_exclude=True)
    summary = run.open("ada").enter("Exclude the change to N0", True).press("Approve")
    assert "N0 Holm AG keeps 3.30" in summary.text


def test_exclusions_are_counted_beside_the_sum_and_repeating_them_takes_one_line(airflow):
    run = Review(airflow, ROWS, **TABLE, **TWO)
    summary = run.open("bob").enter("Exclude N0", True).enter("Exclude N1", True).press("Approve")
    run.approve("ada", excluded_rows={"N0": "Paid", "N1": "Paid"})
    page = summary.give_reasons("Paid").press("Approve")
    assert "2 rows that you excluded are already excluded. Review it again." in page.text
    assert "notice bad" not in page.response.text
    assert "7 of 9 rows Amount" in page.press("Back to table").text
