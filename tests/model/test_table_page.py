"""Filters, sums, actions on all matches, and restored drafts, in a browser without JavaScript."""

from __future__ import annotations

import csv
import io
import json
import random
import re
from datetime import date, datetime, timezone
from decimal import Decimal

import pytest
from dev import invoices
from dev.invoices import PaymentRun
from tests.model.reviews import INVOICES, Page, Review, link, payments, released
from tests.unit.spreadsheets import read_sheets, records

from airflow_handoff.decorators import Question

ROWS = invoices.build_rows(300)
ROSSI = [row for row in ROWS if row["supplier"].startswith("Rossi")]


def total(rows, currency):
    """Format a sum as the page does."""
    return f"{sum(row['amount'] for row in rows if row['currency'] == currency):,}"


def sums(rows):
    """Return the sums of some invoices as the page lists them."""
    return f"Amount {total(rows, 'CHF')} CHF {total(rows, 'EUR')} EUR"


def numbers(page, column="Number"):
    """Return one column of the page."""
    return [row[column] for row in page.table()]


def in_language(run, language, **headers):
    """Open the page with other preferences."""
    headers = {"accept-language": language, **headers}
    return Page(run, "ada", run.airflow.call("ada", "GET", run.url, headers=headers))


def test_filters_combine_with_the_search_and_with_each_other(airflow):
    page = payments(airflow, 300).open("ada")
    assert f"300 rows {sums(ROWS)}" in page.text
    page = page.filter("Amount", "1,000")
    large = [row for row in ROWS if row["amount"] > 1000]
    assert f"{len(large)} matches {sums(large)}" in page.text
    page = page.filter("Due", "2027-01-10", "between", "2027-01-20").filter("Currency", "EUR")
    page = page.filter("Description", condition="filled").enter("q", "burobedarf").press("Search")
    expected = [
        row["number"]
        for row in large
        if 10 <= row["due"].day <= 20 and row["currency"] == "EUR" and row["description"]
        if "Büro" in row["supplier"]
    ]
    assert numbers(page) == expected != []
    page = page.enter(f"Exclude {expected[0]}", True).press("Search").press("Excluded 1")
    assert numbers(page) == expected[:1]
    assert numbers(page.press("Approve").press("Back")) == expected[:1]
    page = page.press("Clear").press("All").filter("Description", condition="empty")
    assert numbers(page) == [row["number"] for row in ROWS if row["description"] is None]
    assert "300 rows" in page.press("Remove filter: Description is empty").text


@pytest.mark.full
def test_a_column_of_choices_is_filtered_by_choice(airflow):
    page = payments(airflow, 10, edit=["invoices.currency"]).open("ada").filter("Currency", '"CHF"')
    assert numbers(page) == [row["number"] for row in ROWS[:10] if row["currency"] == "CHF"]
    assert "Currency is CHF" in page.text


@pytest.mark.full
def test_a_checkbox_column_is_set_only_by_an_explicit_choice(airflow):
    rows = [{"id": number, "paid": number > 0} for number in range(3)]
    run = Review(airflow, rows, row_key="id", edit=["paid"])
    page = run.open("ada").press("Set Paid")
    assert "Paid: Enter a value" in page.text
    page = page.enter("New value of Paid", "false").press("Set Paid")
    assert "Set Paid to No in 2 rows. 1 row already had this value." in page.text
    page.press("Approve").press("Approve")
    assert [row["paid"] for row in run.paid[0]] == [False] * 3


def test_filters_are_data(airflow):
    names = ["Müller", "Muller", "müller ", ".*", "100%", None]
    rows = [{"id": number, "name": name, "paid": number > 3} for number, name in enumerate(names)]
    run = Review(airflow, rows, row_key="id")
    for value, condition, expected in (
        ("muller", "contains", "012"),
        ("Müller", "equals", "02"),
        (".*", "contains", "3"),
        ("%", "contains", "4"),
        ("' or 1=1 --", "contains", ""),
    ):
        assert "".join(numbers(run.open("ada").filter("Name", value, condition), "Id")) == expected
    assert numbers(run.open("ada").filter("Id", "2", "between"), "Id") == list("2345")
    assert numbers(run.open("ada").filter("Id", "2", "below"), "Id") == list("01")


@pytest.mark.full
@pytest.mark.parametrize(
    ("column", "arguments", "message"),
    [
        ("Amount", ("1e",), "Amount: Enter a number"),
        ("Amount", ("9", "between", "1"), "Amount: The end of the range"),
        ("Due", ("2027-02-30",), "Due: Enter a date"),
        ("Supplier", ("a", "__class__"), "Supplier: Choose one of the listed conditions"),
    ],
)
def test_an_invalid_filter_names_its_column_and_keeps_the_draft(airflow, column, arguments, message):
    """It matches nothing, so that no action can apply to more rows than were meant."""
    page = payments(airflow, 3).open("ada").enter("INV-4100, Amount", "5").filter(column, *arguments)
    assert (page.status, message in page.text, page.table()) == (400, True, [])
    assert not page.can_press("Exclude")
    page.enter(f"Condition for {column}", (*arguments, "equals")[1])
    assert message in page.press("Download the matches as CSV").text
    assert page.press("Remove filter").control("INV-4100, Amount")["value"] == "5"


@pytest.mark.full
def test_a_date_is_searched_as_the_page_prints_it(airflow):
    run = payments(airflow, 300)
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
        found = numbers(in_language(run, language).enter("q", query).press("Search"))
        assert found == [row["number"] for row in ROWS if row["due"].day == day], query
    found = numbers(in_language(run, "en-GB").enter("q", "rossi 29 jan 2027").press("Search"))
    assert found == [row["number"] for row in ROSSI if row["due"].day == 29] != []


@pytest.mark.full
def test_an_instant_has_the_date_of_the_users_time_zone(airflow):
    rows = [{"id": hour, "at": datetime(2027, 1, 4, hour, tzinfo=timezone.utc)} for hour in (1, 23)]
    run = Review(airflow, rows, row_key="id")
    zone = {"cookie": "handoff-zone=Asia/Tokyo"}
    assert numbers(in_language(run, "en", **zone).filter("At", "2027-01-05"), "Id") == ["23"]
    assert numbers(in_language(run, "en", **zone).enter("q", "Jan 4, 2027").press("Search"), "Id") == ["1"]


@pytest.mark.full
def test_sorting_ignores_accents(airflow):
    rows = [{"name": name} for name in ("Zoller", "Ärzte", "Østby", "berg", "Paul")]
    page = Review(airflow, rows, row_key="name").open("ada").press("Name")
    assert numbers(page, "Name") == ["Ärzte", "berg", "Østby", "Paul", "Zoller"]


@pytest.mark.parametrize("view", ["search", "filter", "sort"])
@pytest.mark.full
def test_next_shows_the_first_row_that_was_not_shown_yet(airflow, view):
    rows = [{"id": number, "due": date(2027, 1, 29)} for number in range(250)]
    page = Review(airflow, rows, row_key="id", edit=["due"]).open("ada")
    if view == "search":
        page = page.enter("q", "2027-01-29").press("Search")
    else:
        page = page.filter("Due", "2027-01-29") if view == "filter" else page.press("Due")
    for number in range(100):
        page.enter(f"{number}, Due", "2027-02-15")
    page = page.press("Next")
    assert numbers(page, "Id") == [str(number) for number in range(100, 200)]
    assert numbers(page.press("Approve").press("Back"), "Id")[0] == "100"
    page = page.press("Next")
    assert numbers(page, "Id") == [str(number) for number in range(200, 250)]
    assert numbers(page.press("Previous").press("Next"), "Id")[0] == "200"
    assert numbers(page.press("Apply filter"), "Id")[0] == "100"


def test_downloads_have_the_matches_with_the_unsent_changes(airflow):
    run = payments(airflow, 300)
    first = ROSSI[0]["number"]
    page = run.open("ada").filter("Supplier", "rossi").enter(f"{first}, Amount", "1.50")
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
    run.approve("ada")
    closed = run.open("ada").filter("Supplier", "rossi").press("Download the matches as CSV")
    assert closed.response.text.count("Rossi") == closed.response.text.count("INV-") == len(ROSSI)


def test_a_supplier_is_excluded_and_a_due_date_is_moved(airflow):
    """The summary has one line for each, and its sums are those that are paid."""
    run = payments(airflow, 300)
    page = run.open("ada").filter("Supplier", "rossi").enter("reason", "In dispute")
    page = page.press(f"Exclude {len(ROSSI)} rows")
    assert f"{len(ROSSI)} rows excluded {sums(ROSSI)}" in page.text
    moved = [row["number"] for row in ROWS if row["due"].day < 20]
    page = page.press("Remove filter").filter("Due", "2027-01-20", "below")
    page = page.enter("New value of Due", "2027-02-15").press(f"Set Due in {len(moved)} rows")
    kept = [row for row in ROWS if row not in ROSSI]
    summary = page.press("Approve")
    assert f"changed Due to Feb 15, 2027 in {len(moved)} rows" in summary.text
    assert f"excluded {len(ROSSI)} rows of Rossi Trasporti SpA: In dispute {sums(ROSSI)}" in summary.text
    assert f"{ROSSI[0]['amount']:,} {ROSSI[0]['currency']}" in summary.text
    assert [list(line.values()) for line in summary.table()] == [
        [f"Amount, {code}", total(ROWS, code), f"-{total(ROSSI, code)}", total(kept, code)]
        for code in ("CHF", "EUR")
    ]
    summary.give_reasons("Disputed").press("Approve")
    paid = released(run)
    assert list(paid) == [row["number"] for row in kept]
    assert [key for key, one in paid.items() if one.due.month == 2] == [key for key in moved if key in paid]
    assert {one["reason"] for one in run.xcom("excluded")} == {"Disputed"}


@pytest.mark.full
def test_a_later_approver_sees_one_line_and_the_requested_sums(airflow):
    run = payments(airflow, 300, required_approvals=2)
    run.approve("ada", excluded_rows={row["number"]: "In dispute" for row in ROSSI})
    summary = run.open("bob").press("Approve")
    assert f"Ada Example (ada) excluded {len(ROSSI)} rows of Rossi Trasporti SpA: In dispute" in summary.text
    kept = [row for row in ROWS if row not in ROSSI]
    assert list(summary.table()[0].values()) == ["Amount, CHF", total(ROWS, "CHF"), total(kept, "CHF")]


@pytest.mark.full
def test_the_author_names_the_sums(airflow):
    run = payments(airflow, 300, sum_columns=["invoices.vat"], sum_by="invoices.supplier")
    page = (
        run.open("ada")
        .filter("Supplier", "rossi")
        .enter(f"{ROSSI[0]['number']}, Amount", "1")
        .press("Search")
    )
    vat = sum(invoices.Invoice(**row).vat for row in ROSSI if row["currency"] == "CHF")
    assert f"matches Vat {vat:,} CHF where Supplier is Rossi Trasporti SpA" in page.text
    for text in (page.text, page.press("Approve").text):
        assert "so without your corrections here: Vat" in text


@pytest.mark.full
def test_several_keys_nested_cells_and_hidden_columns(airflow):
    rows = [
        {"site": site, "line": line, "tags": tags, "password": "hunter2", "amount": Decimal("1.50")}
        for site, line, tags in (("B", 1, ["x", {"y": "Öl"}]), ("A", 2, {"z": 1}), ("A", 1, []))
    ]
    run = Review(airflow, rows, row_key=["site", "line"], edit=["amount"], allow_exclude=True)
    page = run.open("ada")
    assert "Values in Password are hidden" in page.text
    assert [(row["Site"], row["Line"]) for row in page.press("Tags").table()] == [
        ("B", "1"),
        ("A", "2"),
        ("A", "1"),
    ]
    assert numbers(page.enter("q", "ol").press("Search"), "Site") == ["B"]
    assert numbers(run.open("ada").filter("Tags", condition="empty"), "Site") == ["A"]
    page = run.open("ada").filter("Tags", "z")
    for name in ("CSV", "XLSX"):
        assert page.press(f"Download the matches as {name}").status == 200
    assert "hunter2" not in page.press("Download the matches as CSV").response.text
    summary = page.enter("reason", "No").press("Exclude 1 row").press("Approve")
    assert "You excluded A / 2" in summary.text
    summary.press("Approve")
    assert run.paid == [[rows[0], rows[2]]]


@pytest.mark.full
def test_a_page_with_a_hundred_editable_columns_can_be_submitted(airflow):
    """The text is hard to compress, and takes three times its size in a form."""
    choose = random.Random(0)

    def text():
        return "".join(chr(choose.randrange(0x4E00, 0x9FFF)) for _ in range(10))

    rows = [{"id": number, **{f"c{column}": text() for column in range(99)}} for number in range(30)]
    run = Review(airflow, rows, row_key="id", edit=True)
    page = (
        run.open("ada").enter("0, C98", "first").press("Next").enter("New value of C0", "all").press("Set C0")
    )
    page.press("Approve").press("Approve")
    assert (run.paid[0][0]["c98"], {row["c0"] for row in run.paid[0]}) == ("first", {"all"})


def test_an_action_applies_to_the_rows_that_were_counted(airflow):
    """Neither an edit nor a filter that was typed afterwards changes them."""
    page = payments(airflow, 300).open("ada").filter("Amount", "2,400")
    counted = numbers(page)
    page.enter(f"{counted[0]}, Amount", "1.00").enter("Filter value for Amount", "0").enter("reason", "Large")
    page = page.press(f"Exclude {len(counted)} rows")
    assert numbers(page.press("Excluded")) == counted


@pytest.mark.full
def test_undo_brings_back_what_an_action_has_replaced(airflow):
    run = payments(airflow, 4, required_approvals=2)
    run.approve("bob", excluded_rows={"INV-4102": "Paid"})
    page = run.open("ada").enter("INV-4100, Amount", "7.00").enter("Exclude INV-4101", True).press("Search")
    before = page.table()
    assert page.press("Include 2 rows").press("Undo").table() == before
    page = page.enter("New value of Amount", "9").press("Set Amount")
    assert page.press("Undo").table() == before
    assert page.press("Approve").press("Undo: changed Amount to 9.00 in 4 rows").table() == before
    page = page.press("Undo").press("Include 2 rows").press("Approve")
    assert "You included INV-4102 again" in page.text
    assert "2 changes" not in page.press("Back").press("Discard all").text


@pytest.mark.full
def test_an_invalid_action_names_the_column_and_keeps_the_draft(airflow):
    page = payments(airflow, 3).open("ada").enter("INV-4100, Due", "2027-03-01")
    for control, value, button, message in (
        ("New value of Amount", "-1", "Set Amount", "Amount: -1.00 must be greater than 0"),
        ("New value of Amount", "12oo", "Set Amount", "Amount: Enter a number"),
        ("New value of Amount", "", "Set Amount", "Amount: Enter a value"),
        ("reason", " ", "Exclude 3", "Enter a reason"),
        ("reason", "All wrong", "Exclude 3", "Reject the request instead"),
    ):
        page = page.enter(control, value).press(button)
        assert (page.status, message in page.text, page.control(control)["value"]) == (400, True, value)
        assert "1 change. Not sent yet" in page.text


def test_an_action_obeys_edit_and_allow_exclude(airflow):
    page = payments(airflow, 3, allow_exclude=False).open("ada")
    assert not page.can_press("Exclude")
    for value, message in (
        ("set:2", "IBAN cannot be changed"),
        ("set:99", "This column cannot be changed"),
        ("exclude", "does not allow excluding"),
    ):
        page.can_press("Set Amount")["value"] = value
        page = page.press("Set Amount")
        assert (page.status, message in page.text, "Not sent yet" in page.text) == (400, True, False)


def test_an_action_is_refused_after_another_approvers_correction(airflow):
    run = payments(airflow, 3, required_approvals=2)
    page = run.open("ada").enter("INV-4100, Amount", "1.00").enter("New value of Due", "2027-03-01")
    run.approve("bob", excluded_rows={"INV-4102": "Paid"})
    page = page.press("Set Due")
    assert (page.status, "1 change. Not sent yet" in page.text) == (409, True)


@pytest.mark.parametrize(("control", "button"), [("reason", "Exclude"), ("New value of Note", "Set Note")])
@pytest.mark.full
def test_an_action_that_is_too_large_says_how_many_rows_fit(airflow, control, button):
    """Exactly that many are accepted as an answer."""
    rows = [{"id": number, "note": "a"} for number in range(400)]
    run = Review(airflow, rows, row_key="id", edit=["note"], allow_exclude=True)
    page = run.open("ada").enter("0, Note", "mine").filter("Id", "0").enter(control, "ü" * 200).press(button)
    fitting = int(re.search(r"only (\d+) of these 399 rows fit", page.text)[1])
    assert "1 change. Not sent yet" in page.text
    page = page.filter("Id", "1", "between", str(fitting + 1)).enter(control, "ü" * 200).press(button)
    assert page.status == 400
    page = page.filter("Id", "1", "between", str(fitting)).enter(control, "ü" * 200).press(button)
    page.press("Approve").press("Approve")
    assert len({**run.xcom("diff"), **{one["key"]: 1 for one in run.xcom("excluded")}}) == fitting + 1


@pytest.mark.full
def test_with_before_the_sums_are_those_of_the_released_rows(airflow):
    """An excluded change keeps the old amount."""
    old = [{"id": key, "amount": Decimal(amount)} for key, amount in (("a", "1.00"), ("b", "20.00"))]
    new = [{"id": key, "amount": Decimal(amount)} for key, amount in (("a", "300.00"), ("c", "4000.00"))]
    run = Review(airflow, Question(result=new, before=old), row_key="id", allow_exclude=True)
    page = run.open("ada")
    assert "Amount 4,300.00" in page.text
    summary = page.enter("reason", "No").press("Exclude the changes to 3 rows").press("Approve")
    assert summary.table()[0]["You approve"] == "21.00"
    assert "No Before: Amount 4,300.00 After: Amount 21.00" in summary.text
    summary.press("Approve")
    assert run.paid == [old]


@pytest.mark.full
def test_the_summary_warns_about_a_typo_in_numeric_text(airflow):
    rows = [{"id": f"r{n}", "kwh": f"{n}.7", "day": f"0{n + 1}.02.2027", "note": "a"} for n in range(3)]
    run = Review(airflow, rows, row_key="id", edit=True)
    page = run.open("ada").enter("r0, Kwh", "12oo,50 ").enter("r1, Kwh", "12").enter("r1, Day", "31.02.2027")
    summary = page.enter("r2, Day", "28.02.2027").enter("r2, Note", "5").press("Approve")
    assert re.findall(r"(r\d): (\w+) is “.*?”, but the other rows have a (\w+)", summary.text) == [
        ("r0", "Kwh", "number"),
        ("r1", "Day", "date"),
    ]
    summary.press("Approve")
    assert run.paid[0][0]["kwh"] == "12oo,50 "


def test_an_answer_without_the_summarys_field_gets_the_summary(airflow):
    run = payments(airflow, 3, signed_links=True)
    page = run.open(None, link(run, "ada"))
    form = {name: page.control(name)["value"] for name in ("mark", "token", "ti_id", "digest")}
    response = airflow.call(None, "POST", "/handoff/link", data=form | {"option": "Approve"})
    airflow.advance(run.dag_id)
    assert ("Confirm the approval" in response.text, run.state("review")) == (True, "pending")


@pytest.mark.full
def test_utf_16_text_is_previewed(airflow):
    run = Review(airflow, 1, attachments={"bank.csv": "Müller;12,50\r\n".encode("utf-16")})
    assert "Müller;12,50" in run.open("ada").text


def test_a_restored_draft_is_announced_and_checked_for_conflicts(airflow):
    """The browser's copy has no value that the user has not typed."""
    run = payments(airflow, 5, required_approvals=2, edit=[*INVOICES["edit"], "reference"])
    page = run.open("ada").enter("INV-4100, Amount", "1.00").enter("INV-4101, Amount", "2.00")
    saved = page.enter("Exclude INV-4102", True).enter("field-0", "Q1").press("Search").saved
    assert saved["cells"] == {"INV-4100": {"amount": ["1.00"]}, "INV-4101": {"amount": ["2.00"]}}
    assert f"{ROWS[0]['amount']:,}" not in json.dumps(saved)
    page = run.open("ada").restore(saved)
    assert "Your unsent changes were restored." in page.text
    assert (page.saved, run.request()["votes"]) == (saved, [])
    assert page.press("Discard them").saved == run.open("ada").saved
    run.approve("bob", row_changes={"INV-4101": {"amount": "9.00"}})
    page = run.open("ada").restore(saved)
    assert "INV-4101, Amount is now “9.00”. You entered “2.00”" in page.text
    done = page.press("Approve").give_reasons("Paid").press("Approve")
    assert f'data-sent-draft="{saved["owner"]}"' in done.response.text
    run.approve("bob")
    assert [one.amount for one in released(run).values()][:2] == [1, 9]
    assert (run.paid[0].reference, len(run.paid[0].invoices)) == ("Q1", 4)
    prefix = re.search(r'data-obsolete-drafts="(.+?)"', run.open("bob").response.text)[1]
    assert saved["owner"].startswith(prefix)


def test_a_draft_belongs_to_one_user_and_one_request(airflow):
    run, other = payments(airflow, 3, signed_links=True), payments(airflow, 3)
    saved = run.open("ada").enter("INV-4100, Amount", "1.00").press("Search").saved
    for page in (run.open("bob"), other.open("ada")):
        assert page.saved["owner"] != saved["owner"]
        assert page.restore(saved).saved["cells"] == {}
    assert run.open(None, link(run, "ada")).restore(saved).saved["cells"] == saved["cells"]
    altered = saved | {"cells": {"INV-4100": {"iban": ["DE1"], "due": []}, "INV-1": {"amount": ["1"]}}}
    for damaged in (altered, saved | {"cells": 5}, saved | {"cells": {}, "excluded": {"INV-1": "x"}}, []):
        page = run.open("ada").restore(damaged)
        assert (page.status, page.saved["cells"], page.saved["excluded"]) == (200, {}, {})
    run.clear("review")
    page = run.open("ada").restore(saved)
    assert "were not restored" in page.text
    assert ("INV-4100, amount: “1.00”" in page.text, page.saved["cells"]) == (True, {})


@pytest.mark.full
def test_changes_to_a_list_without_a_key_are_restored(airflow):
    run = Review(airflow, invoices.build_payment_run(3), PaymentRun, edit=True)
    page = run.open("ada").enter("Invoices, row 1, Amount", "5.00").enter("Remove Invoices, row 2", True)
    saved = page.press("Approve").saved
    run.open("ada").restore(saved).press("Approve").press("Approve")
    assert {key: one.amount for key, one in released(run).items()} == {
        "INV-4100": 5,
        "INV-4102": ROWS[2]["amount"],
    }


def test_undo_keeps_later_edits_and_brings_back_earlier_ones_after_a_reload(airflow):
    run = payments(airflow, 3)
    page = run.open("ada").enter("INV-4100, Amount", "7.00").enter("New value of Amount", "9")
    page = page.press("Set Amount")
    reloaded = run.open("ada").restore(page.saved).press("Approve").press("Undo")
    assert reloaded.saved["cells"] == {"INV-4100": {"amount": ["7.00"]}}
    page = page.enter("INV-4101, Amount", "8.00").press("Undo")
    assert page.saved["cells"] == {"INV-4100": {"amount": ["7.00"]}, "INV-4101": {"amount": ["8.00"]}}


def test_a_partly_loaded_page_keeps_the_exclusions_of_its_missing_rows(airflow):
    page = payments(airflow, 3).open("ada").enter("Exclude INV-4102", True).press("Search")
    del page.controls[page.controls.index(page.control("Exclude INV-4101")) :]
    assert page.press("Search").saved["excluded"] == {"INV-4102": ""}


def test_changes_survive_an_expired_login_without_being_sent(airflow):
    run = payments(airflow, 3)
    summary = run.open("ada").enter("INV-4100, Amount", "7.00").press("Approve")
    summary.user = None
    expired = summary.press("Approve")
    assert (expired.status, "your changes are kept" in expired.text) == (401, True)
    expired.user = "ada"
    assert expired.press("Return to the request").control("INV-4100, Amount")["value"] == "7.00"
    assert run.request()["votes"] == []
