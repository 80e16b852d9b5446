"""Filters, searches, sorting and downloads on the page of a table, without JavaScript."""

from __future__ import annotations

import csv
import io
from datetime import UTC, date, datetime

import pytest
from tests.unit.server.pages.table.invoice_pages import (
    ROSSI,
    ROWS,
    format_sums,
    open_invoices,
    read_column,
)
from tests.unit.spreadsheets import read_sheets, records

pytestmark = pytest.mark.slow


def open_in_language(journey, language, **headers):
    return journey.open_page({"accept-language": language, **headers})


def test_filters_combine_with_the_search_and_with_each_other(open_request):
    page = open_invoices(open_request, 300).open_page()
    assert f"300 rows {format_sums(ROWS)}" in page.text
    page = page.filter("Amount", "1,000")
    large = [row for row in ROWS if row["amount"] > 1000]
    assert f"{len(large)} matches {format_sums(large)}" in page.text
    page = page.filter("Due", "2027-01-10", "between", "2027-01-20").filter("Currency", "EUR")
    page = page.filter("Description", condition="filled").enter("q", "burobedarf").press("Search")
    expected = [
        row["number"]
        for row in large
        if 10 <= row["due"].day <= 20 and row["currency"] == "EUR" and row["description"]
        if "Büro" in row["supplier"]
    ]
    assert read_column(page) == expected != []
    page = page.enter(f"Exclude {expected[0]}", True).press("Search").press("Excluded 1")
    assert read_column(page) == expected[:1]
    assert read_column(page.press("Approve").press("Back")) == expected[:1]
    page = page.press("Remove all filters").press("All").filter("Description", condition="empty")
    assert read_column(page) == [row["number"] for row in ROWS if row["description"] is None]
    assert "300 rows" in page.press("Remove filter: Description is empty").text


def test_a_column_of_choices_is_filtered_by_choice(open_request):
    page = open_invoices(open_request, 10, edit=["invoices.currency"]).open_page().filter("Currency", '"CHF"')
    assert read_column(page) == [row["number"] for row in ROWS[:10] if row["currency"] == "CHF"]
    assert "Currency is CHF" in page.text


def test_filters_are_data(open_request):
    names = ["Müller", "Muller", "müller ", ".*", "100%", None]
    rows = [{"id": number, "name": name, "paid": number > 3} for number, name in enumerate(names)]
    journey = open_request(rows, row_key="id")
    for value, condition, expected in (
        ("muller", "contains", "012"),
        ("Müller", "equals", "02"),
        (".*", "contains", "3"),
        ("%", "contains", "4"),
        ("' or 1=1 --", "contains", ""),
    ):
        assert "".join(read_column(journey.open_page().filter("Name", value, condition), "Id")) == expected
    assert read_column(journey.open_page().filter("Id", "2", "between"), "Id") == list("2345")
    assert read_column(journey.open_page().filter("Id", "2", "below"), "Id") == list("01")


@pytest.mark.parametrize(
    ("column", "arguments", "message"),
    [
        ("Amount", ("1e",), "Amount: Enter a number"),
        ("Amount", ("9", "between", "1"), "Amount: The end of the range"),
        ("Due", ("2027-02-30",), "Due: Enter a date"),
        ("Supplier", ("a", "__class__"), "Supplier: Choose one of the listed conditions"),
    ],
)
def test_an_invalid_filter_names_its_column_and_keeps_the_draft(open_request, column, arguments, message):
    """It matches nothing, so that no action can apply to more rows than were meant."""
    page = (
        open_invoices(open_request, 3).open_page().enter("INV-4100, Amount", "5").filter(column, *arguments)
    )
    assert (page.status, message in page.text, page.table()) == (400, True, [])
    assert not page.can_press("Exclude")
    page.enter(f"Condition for {column}", (*arguments, "equals")[1])
    assert message in page.press("Download the matches as CSV").text
    assert page.press("Remove filter").control("INV-4100, Amount")["value"] == "5"


def test_a_date_is_searched_as_the_page_prints_it(open_request):
    journey = open_invoices(open_request, 300)
    for language, query, day in (
        ("en-GB", "29 Jan 2027", 29),
        ("en-GB", "9 Jan 2027", 9),
        ("en-GB", "3 Jan 2027", 3),
        ("en-US", "Jan 29, 2027", 29),
        ("en-US", "01/29/2027", 29),
        ("de", "29.01.2027", 29),
        ("de", "9. Januar", 9),
        ("fr", "29 janv. 2027", 29),
        ("pt-BR", "29 de jan. de 2027", 29),
        ("ja", "2027/01/29", 29),
        ("en", "2027-01-29", 29),
    ):
        found = read_column(open_in_language(journey, language).enter("q", query).press("Search"))
        assert found == [row["number"] for row in ROWS if row["due"].day == day], query
    found = read_column(open_in_language(journey, "en-GB").enter("q", "rossi 29 jan 2027").press("Search"))
    assert found == [row["number"] for row in ROSSI if row["due"].day == 29] != []


def test_an_instant_has_the_date_of_the_users_time_zone(open_request):
    rows = [{"id": hour, "at": datetime(2027, 1, 4, hour, tzinfo=UTC)} for hour in (1, 23)]
    journey = open_request(rows, row_key="id")
    zone = {"cookie": "handoff-zone=Asia/Tokyo"}
    assert read_column(open_in_language(journey, "en", **zone).filter("At", "2027-01-05"), "Id") == ["23"]
    assert read_column(
        open_in_language(journey, "en", **zone).enter("q", "Jan 4, 2027").press("Search"), "Id"
    ) == ["1"]


def test_sorting_ignores_accents(open_request):
    rows = [{"name": name} for name in ("Zoller", "Ärzte", "Østby", "berg", "Paul")]
    page = open_request(rows, row_key="name").open_page().press("Name")
    assert read_column(page, "Name") == ["Ärzte", "berg", "Østby", "Paul", "Zoller"]


@pytest.mark.parametrize("view", ["search", "filter", "sort"])
def test_next_shows_the_first_row_that_was_not_shown_yet(open_request, view):
    rows = [{"id": number, "due": date(2027, 1, 29)} for number in range(250)]
    page = open_request(rows, row_key="id", edit=["due"]).open_page()
    if view == "search":
        page = page.enter("q", "2027-01-29").press("Search")
    else:
        page = page.filter("Due", "2027-01-29") if view == "filter" else page.press("Due")
    for number in range(100):
        page.enter(f"{number}, Due", "2027-02-15")
    page = page.press("Next")
    assert read_column(page, "Id") == [str(number) for number in range(100, 200)]
    assert read_column(page.press("Approve").press("Back"), "Id")[0] == "100"
    page = page.press("Next")
    assert read_column(page, "Id") == [str(number) for number in range(200, 250)]
    assert read_column(page.press("Previous").press("Next"), "Id")[0] == "200"
    assert read_column(page.press("Apply filter"), "Id")[0] == "100"


def test_downloads_have_the_matches_with_the_unsent_changes(open_request):
    journey = open_invoices(open_request, 300)
    first = ROSSI[0]["number"]
    page = journey.open_page().filter("Supplier", "rossi").enter(f"{first}, Amount", "1.50")
    text = page.press("Download the matches as CSV").response.content.decode("utf-8-sig")
    lines = list(csv.DictReader(io.StringIO(text)))
    assert [line["Number"] for line in lines] == [row["number"] for row in ROSSI]
    assert [(line["Amount"], line["(Unsent changes)"]) for line in lines[:2]] == [
        ("1.50", "yes"),
        (str(ROSSI[1]["amount"]), ""),
    ]
    (sheet,) = read_sheets(io.BytesIO(page.press("Download the matches as XLSX").response.content)).values()
    top, *rest = records(sheet)
    days = (ROSSI[0]["due"] - date(1899, 12, 30)).days
    assert (top["Number"], top["Due"], top["Amount"], len(rest)) == (first, days, 1.5, len(ROSSI) - 1)
    journey.approve()
    closed = journey.open_page().filter("Supplier", "rossi").press("Download the matches as CSV")
    assert closed.response.text.count("Rossi") == closed.response.text.count("INV-") == len(ROSSI)
