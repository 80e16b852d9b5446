"""Actions on all matching rows, and the draft that keeps one approver's changes."""

from __future__ import annotations

import re
from datetime import date
from decimal import Decimal

import pytest
from dev.samples import invoices
from dev.samples.invoices import PaymentRun
from tests.unit.server.pages.table.invoice_pages import (
    ROWS,
    index_released_invoices,
    open_invoices,
    read_column,
)

pytestmark = pytest.mark.slow


def test_a_checkbox_column_is_set_only_by_an_explicit_choice(open_request):
    rows = [{"id": number, "paid": number > 0} for number in range(3)]
    journey = open_request(rows, row_key="id", edit=["paid"])
    page = journey.open_page().press("Set Paid")
    assert "Paid: Enter a value" in page.text
    page = page.enter("New value of Paid", "false").press("Set Paid")
    assert "Set Paid to No in 2 rows. 1 row already had this value." in page.text
    page.press("Approve").press("Approve")
    assert [row["paid"] for row in journey.released] == [False] * 3


def test_an_action_applies_to_the_rows_that_were_counted(open_request):
    """Neither an edit nor a filter that was typed afterwards changes them."""
    page = open_invoices(open_request, 300).open_page().filter("Amount", "2,400")
    counted = read_column(page)
    page.enter(f"{counted[0]}, Amount", "1.00").enter("Filter value for Amount", "0").enter("reason", "Large")
    page = page.press(f"Exclude {len(counted)} rows")
    assert read_column(page.press("Excluded")) == counted


def test_an_invalid_action_names_the_column_and_keeps_the_draft(open_request):
    page = open_invoices(open_request, 3).open_page().enter("INV-4100, Due", "2027-03-01")
    for control, value, button, message in (
        ("New value of Amount", "-1", "Set Amount", "Amount: -1.00 must be greater than 0"),
        ("New value of Amount", "12oo", "Set Amount", "Amount: Enter a number"),
        ("New value of Amount", "", "Set Amount", "Amount: Enter a value"),
        ("reason", " ", "Exclude 3", "Enter a reason"),
    ):
        page = page.enter(control, value).press(button)
        assert (page.status, message in page.text, page.control(control)["value"]) == (400, True, value)
        assert "1 change. Not sent yet" in page.text


def test_an_action_obeys_edit_and_allow_exclude(open_request):
    page = open_invoices(open_request, 3, allow_exclude=False).open_page()
    assert not page.can_press("Exclude")
    for value, message in (
        ("set:2", "IBAN cannot be changed"),
        ("set:99", "This column cannot be changed"),
        ("exclude", "does not allow excluding"),
    ):
        page.can_press("Set Amount")["value"] = value
        page = page.press("Set Amount")
        assert (page.status, message in page.text, "Not sent yet" in page.text) == (400, True, False)


@pytest.mark.parametrize(("control", "button"), [("reason", "Exclude"), ("New value of Note", "Set Note")])
def test_an_action_that_is_too_large_says_how_many_rows_fit(open_request, control, button):
    """Exactly that many are accepted as an answer."""
    rows = [{"id": number, "note": "a"} for number in range(400)]
    journey = open_request(rows, row_key="id", edit=["note"], allow_exclude=True)
    page = (
        journey.open_page().enter("0, Note", "mine").filter("Id", "0").enter(control, "ü" * 200).press(button)
    )
    fitting = int(re.search(r"only (\d+) of these 399 rows fit", page.text)[1])
    assert "1 change. Not sent yet" in page.text
    page = page.filter("Id", "1", "between", str(fitting + 1)).enter(control, "ü" * 200).press(button)
    assert page.status == 400
    page = page.filter("Id", "1", "between", str(fitting)).enter(control, "ü" * 200).press(button)
    journey.approve(page)
    assert (
        len(
            {
                **journey.approval.xcom("diff"),
                **{entry["key"]: 1 for entry in journey.approval.xcom("excluded")},
            }
        )
        == fitting + 1
    )


def test_changes_to_a_list_without_a_key_are_restored(open_request):
    journey = open_request(invoices.build_payment_run(3), PaymentRun, edit=True)
    page = journey.open_page().enter("Invoices, row 1, Amount", "5.00").enter("Remove Invoices, row 2", True)
    saved = page.press("Approve").saved
    journey.open_page().restore(saved).press("Approve").press("Approve")
    assert {key: invoice.amount for key, invoice in index_released_invoices(journey).items()} == {
        "INV-4100": 5,
        "INV-4102": ROWS[2]["amount"],
    }


def test_undo_keeps_later_edits_and_brings_back_earlier_ones_after_a_reload(open_request):
    journey = open_invoices(open_request, 3)
    page = journey.open_page().enter("INV-4100, Amount", "7.00").enter("New value of Amount", "9")
    page = page.press("Set Amount")
    reloaded = journey.open_page().restore(page.saved).press("Approve").press("Undo")
    assert reloaded.saved["cells"] == {"INV-4100": {"amount": ["7.00"]}}
    page = page.enter("INV-4101, Amount", "8.00").press("Undo")
    assert page.saved["cells"] == {"INV-4100": {"amount": ["7.00"]}, "INV-4101": {"amount": ["8.00"]}}


def test_a_partly_loaded_page_keeps_the_exclusions_of_its_missing_rows(open_request):
    page = open_invoices(open_request, 3).open_page().enter("Exclude INV-4102", True).press("Search")
    del page.controls[page.controls.index(page.control("Exclude INV-4101")) :]
    assert page.press("Search").saved["excluded"] == {"INV-4102": ""}


def test_changes_survive_an_expired_login_without_being_sent(open_request):
    journey = open_invoices(open_request, 3)
    summary = journey.open_page().enter("INV-4100, Amount", "7.00").press("Approve")
    summary.user = None
    expired = summary.press("Approve")
    assert (expired.status, "your changes are kept" in expired.text) == (401, True)
    expired.user = "admin"
    assert expired.press("Return to the request").control("INV-4100, Amount")["value"] == "7.00"
    assert not journey.is_answered


def test_a_draft_survives_paging_sorting_and_searching(open_request):
    """Nothing counts before the summary's button, and an invalid cell on another page is found."""
    journey = open_invoices(open_request, 120)
    page = journey.open_page().enter("INV-4103, Amount", "1,200").enter("INV-4104, Amount", "-1")
    page = page.enter("Exclude INV-4106", True).press("Next").enter("INV-4219, Due", "2027-03-01")
    amounts = [
        Decimal(row["Amount"].replace(",", "")) for row in page.press("Amount").press("Amount").table()
    ]
    valid = [amount for amount in amounts if amount > 0]
    assert valid == sorted(valid, reverse=True)
    page = page.enter("q", "inv-4103 1,200.00").press("Search")
    assert [row["Number"] for row in page.table()] == ["INV-4103"]
    page = page.press("Approve")
    assert (page.status, [row["Amount"] for row in page.table()]) == (400, ["-1"])
    assert "INV-4104, Amount: -1.00 must be greater than 0" in page.text
    page = page.enter("INV-4104, Amount", "5").press("Approve")
    assert "You approve 119 of 120 rows" in page.text
    page = page.press("Back").press("Approve").press("Approve 119 rows")
    assert "Row 'INV-4106': a reason for excluding it is required" in page.text
    assert not journey.is_answered
    page = page.give_reasons("Paid in December").press("Approve 119 rows")
    paid = index_released_invoices(journey)
    assert (paid["INV-4103"].amount, paid["INV-4219"].due) == (Decimal("1200.00"), date(2027, 3, 1))
    assert (len(paid), journey.approval.xcom("excluded")[0]["reason"]) == (119, "Paid in December")
    closed = page.press("Excluded 1").table()
    assert [(row["Number"], row["Review note"]) for row in closed] == [("INV-4106", "Paid in December")]
