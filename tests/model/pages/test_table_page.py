"""The page of a table with several approvers or tries. ``tests/unit/server/pages/table`` has its rules."""

from __future__ import annotations

import json
import re

import pytest
from tests.model.reviews import INVOICES, link, payments, released
from tests.unit.server.pages.table.invoice_pages import ROSSI, ROWS, format_sums, format_total


def test_a_supplier_is_excluded_and_a_due_date_is_moved(airflow):
    """The summary has one line for each, and its sums are those that are paid."""
    run = payments(airflow, 300)
    page = run.open("ada").filter("Supplier", "rossi").enter("reason", "In dispute")
    page = page.press(f"Exclude {len(ROSSI)} rows")
    assert f"{len(ROSSI)} rows excluded {format_sums(ROSSI)}" in page.text
    moved = [row["number"] for row in ROWS if row["due"].day < 20]
    page = page.press("Remove filter").filter("Due", "2027-01-20", "below")
    page = page.enter("New value of Due", "2027-02-15").press(f"Set Due in {len(moved)} rows")
    kept = [row for row in ROWS if row not in ROSSI]
    kept_count = sum(row["number"] in moved for row in kept)
    assert f"The exclusion of {len(moved) - kept_count} rows overrides this." in page.text
    summary = page.press("Approve")
    assert f"changed Due to Feb 15, 2027 in {kept_count} rows" in summary.text
    assert (
        f"excluded {len(ROSSI)} rows of Rossi Trasporti SpA: In dispute {format_sums(ROSSI)}" in summary.text
    )
    assert f"{ROSSI[0]['amount']:,} {ROSSI[0]['currency']}" in summary.text
    assert [list(line.values()) for line in summary.table()] == [
        [
            f"Amount, {code}",
            format_total(ROWS, code),
            f"-{format_total(ROSSI, code)}",
            format_total(kept, code),
        ]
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
    assert f"Ada Example excluded {len(ROSSI)} rows of Rossi Trasporti SpA: In dispute" in summary.text
    kept = [row for row in ROWS if row not in ROSSI]
    assert list(summary.table()[0].values()) == [
        "Amount, CHF",
        format_total(ROWS, "CHF"),
        format_total(kept, "CHF"),
    ]


@pytest.mark.full
def test_undo_brings_back_what_an_action_has_replaced(airflow):
    run = payments(airflow, 4, required_approvals=2)
    run.approve("bob", excluded_rows={"INV-4102": "Paid"})
    page = run.open("ada").enter("INV-4100, Amount", "7.00").enter("Exclude INV-4101", True).press("Search")
    before = page.table()
    assert page.press("Include 2 rows").press("Undo").table() == before
    page = page.enter("New value of Amount", "9").press("Set Amount")
    assert page.press("Undo").table() == before
    # The summary lists, and so undoes, only the corrections of rows that are not excluded.
    undone = page.press("Approve").press("Undo: changed Amount to 9.00 in 2 rows").table()
    assert (undone[0], undone[3]) == (before[0], before[3])
    page = page.press("Undo").press("Include 2 rows").press("Approve")
    assert "You included INV-4102 again" in page.text
    assert "2 changes" not in page.press("Back").press("Discard all").text


def test_an_action_is_refused_after_another_approvers_correction(airflow):
    run = payments(airflow, 3, required_approvals=2)
    page = run.open("ada").enter("INV-4100, Amount", "1.00").enter("New value of Due", "2027-03-01")
    run.approve("bob", excluded_rows={"INV-4102": "Paid"})
    page = page.press("Set Due")
    assert (page.status, "1 change. Not sent yet" in page.text) == (409, True)


def test_an_answer_without_the_summarys_field_gets_the_summary(airflow):
    run = payments(airflow, 3, signed_links=True)
    page = run.open(None, link(run, "ada"))
    form = {name: page.control(name)["value"] for name in ("mark", "token", "ti_id", "digest")}
    response = airflow.call(None, "POST", "/handoff/link", data=form | {"option": "Approve"})
    airflow.advance(run.dag_id)
    assert ("Confirm the approval" in response.text, run.state("review")) == (True, "pending")


def test_a_restored_draft_is_announced_and_checked_for_conflicts(airflow):
    """The browser's copy has no value that the user has not typed."""
    run = payments(airflow, 5, required_approvals=2, edit=[*INVOICES["edit"], "reference"])
    page = run.open("ada").enter("INV-4100, Amount", "1.00").enter("INV-4101, Amount", "2.00")
    saved = page.enter("Exclude INV-4102", True).enter("field-0", "Q1").press("Search").saved
    assert saved["cells"] == {"INV-4100": {"amount": ["1.00"]}, "INV-4101": {"amount": ["2.00"]}}
    assert f"{ROWS[0]['amount']:,}" not in json.dumps(saved)
    page = run.open("ada").restore(saved)
    assert "Your unsent changes were restored." in page.text
    unsigned = {"inputs": ""}  # The signature has a time.
    assert (page.saved | unsigned, run.request()["votes"]) == (saved | unsigned, [])
    assert page.press("Discard them").saved | unsigned == run.open("ada").saved | unsigned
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
    assert ("INV-4100, Amount: “1.00”" in page.text, page.saved["cells"]) == (True, {})
