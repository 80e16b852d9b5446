"""What the page shows and releases of unusual tables and attachments."""

from __future__ import annotations

import hashlib
import random
import re
from decimal import Decimal

import pytest
from dev.samples import invoices
from dev.samples.invoices import PaymentRun
from tests.unit.server.pages.table.invoice_pages import (
    ROSSI,
    open_invoices,
    read_column,
)

from airflow_handoff.decorators import Question

pytestmark = pytest.mark.slow

EVIL = "</textarea><script>alert(1)</script>\"'=1+1"
PNG = b"\x89PNG\r\n\x1a\n" + bytes(40)


def test_the_author_names_the_sums(open_request):
    journey = open_invoices(open_request, 300, sum_columns=["invoices.vat"], sum_by="invoices.supplier")
    page = (
        journey.open_page()
        .filter("Supplier", "rossi")
        .enter(f"{ROSSI[0]['number']}, Amount", "1")
        .press("Search")
    )
    vat = sum(invoices.Invoice(**row).vat for row in ROSSI if row["currency"] == "CHF")
    assert f"matches Vat {vat:,} CHF where Supplier is Rossi Trasporti SpA" in page.text
    for text in (page.text, page.press("Approve").text):
        assert "so without your corrections here: Vat" in text


def test_several_keys_nested_cells_and_hidden_columns(open_request):
    rows = [
        {"site": site, "line": line, "tags": tags, "password": "hunter2", "amount": Decimal("1.50")}
        for site, line, tags in (("B", 1, ["x", {"y": "Öl"}]), ("A", 2, {"z": 1}), ("A", 1, []))
    ]
    journey = open_request(rows, row_key=["site", "line"], edit=["amount"], allow_exclude=True)
    page = journey.open_page()
    assert "Values in Password are hidden" in page.text
    assert [(row["Site"], row["Line"]) for row in page.press("Tags").table()] == [
        ("B", "1"),
        ("A", "2"),
        ("A", "1"),
    ]
    assert read_column(page.enter("q", "ol").press("Search"), "Site") == ["B"]
    assert read_column(journey.open_page().filter("Tags", condition="empty"), "Site") == ["A"]
    page = journey.open_page().filter("Tags", "z")
    for name in ("CSV", "XLSX"):
        assert page.press(f"Download the matches as {name}").status == 200
    assert "hunter2" not in page.press("Download the matches as CSV").response.text
    summary = page.enter("reason", "No").press("Exclude 1 row").press("Approve")
    assert "You excluded A / 2" in summary.text
    summary.press("Approve")
    assert journey.released == [rows[0], rows[2]]


def test_a_page_with_a_hundred_editable_columns_can_be_submitted(open_request):
    """The text is hard to compress, and takes three times its size in a form."""
    choose = random.Random(0)

    def text():
        return "".join(chr(choose.randrange(0x4E00, 0x9FFF)) for _ in range(10))

    rows = [{"id": number, **{f"c{column}": text() for column in range(99)}} for number in range(30)]
    journey = open_request(rows, row_key="id", edit=True)
    page = (
        journey.open_page()
        .enter("0, C98", "first")
        .press("Next")
        .enter("New value of C0", "all")
        .press("Set C0")
    )
    page.press("Approve").press("Approve")
    assert (journey.released[0]["c98"], {row["c0"] for row in journey.released}) == ("first", {"all"})


def test_with_before_the_sums_are_those_of_the_released_rows(open_request):
    """An excluded change keeps the old amount."""
    old = [{"id": key, "amount": Decimal(amount)} for key, amount in (("a", "1.00"), ("b", "20.00"))]
    new = [{"id": key, "amount": Decimal(amount)} for key, amount in (("a", "300.00"), ("c", "4000.00"))]
    journey = open_request(Question(result=new, before=old), row_key="id", allow_exclude=True)
    page = journey.open_page()
    assert "Amount 4,300.00" in page.text
    summary = page.enter("reason", "No").press("Exclude the changes to 3 rows").press("Approve")
    assert summary.table()[0]["You approve"] == "21.00"
    assert "No Before: Amount 4,300.00 After: Amount 21.00" in summary.text
    summary.press("Approve")
    assert journey.released == old


def test_the_summary_warns_about_a_typo_in_numeric_text(open_request):
    rows = [{"id": f"r{n}", "kwh": f"{n}.7", "day": f"0{n + 1}.02.2027", "note": "a"} for n in range(3)]
    journey = open_request(rows, row_key="id", edit=True)
    page = (
        journey.open_page().enter("r0, Kwh", "12oo,50 ").enter("r1, Kwh", "12").enter("r1, Day", "31.02.2027")
    )
    summary = page.enter("r2, Day", "28.02.2027").enter("r2, Note", "5").press("Approve")
    assert re.findall(r"(r\d): (\w+) is “.*?”, but the other rows have a (\w+)", summary.text) == [
        ("r0", "Kwh", "number"),
        ("r1", "Day", "date"),
    ]
    summary.press("Approve")
    assert journey.released[0]["kwh"] == "12oo,50 "


def test_utf_16_text_is_previewed(open_request):
    journey = open_request(1, attachments={"bank.csv": "Müller;12,50\r\n".encode("utf-16")})
    assert "Müller;12,50" in journey.open_page().text


def test_a_list_that_no_answer_can_hold_is_approved_as_it_is(open_request):
    """It is a numbered table, and its other fields stay editable."""
    result = {"reference": "January", "invoices": invoices.build_rows(500)}
    journey = open_request(result, edit=True)
    page = journey.open_page()
    assert "of 500" in page.text
    page.enter("field-0", "Q1").press("Approve").press("Approve")
    assert journey.released == result | {"reference": "Q1"}


def test_a_new_row_can_leave_an_empty_column_empty(open_request):
    """Nothing tells the type of such a column."""
    journey = open_request([{"name": "a", "paid": None}], edit=True)
    journey.open_page().press("Add row").enter("Value, row 2, Name", "b").press("Approve").press("Approve")
    assert journey.released == [{"name": "a", "paid": None}, {"name": "b", "paid": None}]


@pytest.mark.parametrize("edit", [False, True])
def test_rows_without_a_key_take_one_line_each(open_request, edit):
    """250 rows without ``row_key`` have one numbered line each, after the totals."""
    page = open_request(invoices.build_payment_run(250), PaymentRun, edit=edit).open_page()
    assert [next(iter(row.values())) for row in page.table()] == [str(number + 1) for number in range(250)]
    assert (page.response.text.count("INV-4100"), page.table()[0]["Vat"][-6:]) == (1, "385.92")
    assert page.text.index("Total EUR") < page.text.index("Supplier")


def test_user_text_stays_text(open_request):
    """Only raster images are previewed, and every download is an opaque attachment."""
    name = f"a\r\nSet-Cookie: ü/{EVIL}.txt"
    files = {name: EVIL, "plot.svg": "<svg onload='alert(1)'/>", "plot.txt": PNG, "fake.png": "<html>"}
    rows = [{"id": EVIL, EVIL: EVIL, "note": "a\u202eb"}, {"id": "=cmd()", EVIL: "", "note": None}]
    journey = open_request(rows, row_key="id", edit=["note"], allow_exclude=True, attachments=files)
    page = journey.open_page()
    summary = (
        page.enter(f"Exclude {EVIL}", True).press("Approve").give_reasons(EVIL).press("Back").press("Approve")
    )
    for html in (page.response.text, summary.response.text):
        assert "<script>alert" not in html
        assert "onload" not in html
    (image_url,) = re.findall(r'<img src="([^"]+)', page.response.text)
    assert image_url.endswith(hashlib.sha256(PNG).hexdigest())
    assert "a[U+202E]b" in page.text
    assert "\r\n'=cmd()," in page.press("Download all rows as CSV").response.content.decode()
    download = page.press("Download a").response
    assert (download.content, download.headers["content-type"]) == (EVIL.encode(), "application/octet-stream")
    assert re.fullmatch(
        r"attachment; filename=\"[\w .-]+\"; filename\*=UTF-8''[\w.%-]+",
        download.headers["content-disposition"],
    )


@pytest.mark.parametrize(("count", "has_tools"), [(5, False), (6, True)])
def test_only_a_longer_table_has_a_search_and_filters(open_request, count, has_tools):
    """No table has paging for one page, or a column for changes that nobody has made."""
    page = open_invoices(open_request, count).open_page()
    assert ["hidden" not in page.can_press(label) for label in ("Filter Amount", "Change all")] == [
        has_tools
    ] * 2
    assert ('<div class="search">' in page.response.text) == has_tools
    assert (f"of {count}" in page.text, "Changed by" in page.table()[0]) == (False, False)
    assert page.enter("INV-4100, Amount", "12").press("Number").table()[0]["Changed by"] == "you"
