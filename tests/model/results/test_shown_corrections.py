"""What a page shows as corrected, undone or excluded is what the next task gets."""

from __future__ import annotations

import json
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Literal

import pytest
from pydantic import BaseModel
from tests.model.object_storage import review_scan
from tests.model.reviews import Page, Review

from airflow_handoff.decorators import Question

TABLE = {"row_key": "number", "edit": ["amount"], "allow_exclude": True}
ROWS = [
    {"number": f"N{number}", "supplier": "Holm", "amount": Decimal(f"{number}00.50")} for number in (1, 2, 3)
]


def approve(page, reason="Paid"):
    """Approve, and confirm the summary."""
    return page.press("Approve").give_reasons(reason).press("Approve")


def list_exclusions(run):
    return [(item["key"], item["reason"], item["by"]) for item in run.xcom("excluded")]


def return_the_result(context, comment, review):
    return Question(result=review.result)


def open_in_english(run, user):
    return Page(run, user, run.airflow.call(user, "GET", run.url, headers={"accept-language": "en-US"}))


@pytest.mark.parametrize(
    ("result", "options", "control", "texts"),
    [
        ({"amount": 100}, {"edit": True}, "field-0", ("90", "100")),
        pytest.param(
            "Dear Kim, " + "thanks " * 30,
            {"edit": True},
            "field-0",
            ("Dear Kim", "Dear Kim, " + "thanks " * 30),
            marks=pytest.mark.full,
        ),
        pytest.param(
            {"items": [{"a": "x", "b": 1}]}, {"edit": True}, "field-0-0-1", ("2", "1"), marks=pytest.mark.full
        ),
        pytest.param(ROWS, TABLE, "N1, Amount", ("90.00", "100.50"), marks=pytest.mark.full),
    ],
    ids=["field", "text", "list", "table"],
)
def test_an_approver_sees_who_undid_her_correction(airflow, result, options, control, texts):
    run = Review(airflow, result, required_approvals=2, **options)
    approve(run.open("ada").enter(control, texts[0]))
    assert "undid" not in run.open("bob").text
    approve(run.open("bob").enter(control, texts[1]))
    first_screen = run.open("ada").text.partition("Timeline")[0]
    assert first_screen.count("This undid your correction.") == 1
    assert "Bob Example changed" in first_screen or "Bob Example corrected" in first_screen
    assert "This undid Ada Example’s correction." in run.open("cleo").text  # noqa: RUF001


def test_a_moved_row_is_not_taken_for_an_undone_correction(airflow):
    items = [{"a": "x", "b": 1}, {"a": "y", "b": 2}]
    run = Review(airflow, {"items": items}, edit=True, required_approvals=2)
    run.approve("ada", items=items[1:])
    run.approve("bob", items=[{"a": "y", "b": 3}])
    assert "undid" not in run.open("ada").text
    run.approve("cleo", items=[items[0], {"a": "y", "b": 3}])
    assert run.open("ada").text.count("This undid your correction.") == 1


@pytest.mark.parametrize("amount", ["90.00", pytest.param("ninety", marks=pytest.mark.full)])
def test_the_edit_of_an_excluded_row_is_neither_checked_nor_shown(airflow, amount):
    run = Review(airflow, ROWS, **TABLE)
    summary = run.open("ada").enter("N1, Amount", amount).enter("Exclude N1", True).press("Approve")
    assert "Check your changes" in summary.text
    assert amount not in summary.text
    table = summary.press("Back to table")
    assert ("1 change." in table.text, "excluded Amount 100.50" in table.text) == (True, True)
    assert table.control("N1, Amount")["value"] == amount  # In case the row is included again.
    closed = approve(table)
    assert closed.table()[0]["Amount"] == "100.50"
    assert run.paid == [ROWS[1:]]
    assert (list_exclusions(run), run.xcom("diff")) == ([("N1", "Paid", "ada")], {})


def test_a_row_that_another_approver_has_corrected_is_excluded_as_proposed(airflow):
    run = Review(airflow, ROWS, required_approvals=2, **TABLE)
    run.approve("ada", row_changes={"N1": {"amount": "90.00"}})
    approve(run.open("bob").enter("Exclude N1", True))
    page = run.open("viewer")
    assert page.table()[0]["Amount"] == "100.50"
    assert "90.00" not in page.text.partition("Timeline")[0]
    assert b"N1,Holm,100.50" in page.press("Download all rows as CSV").response.content
    assert "90.00" in run.open("ada").enter("Exclude N1", False).press("Approve").text
    approve(run.open("ada"))
    assert "100.5" in json.dumps(run.xcom("excluded"))


@pytest.mark.parametrize("loses_worker", [False, pytest.param(True, marks=pytest.mark.full)])
def test_exclusions_of_earlier_rounds_reach_the_next_task(airflow, loses_worker):
    options = {"revise": return_the_result, "required_approvals": 2, "retries": 1, "retry_delay": 0}
    run = Review(airflow, ROWS, **TABLE, **options)
    for key, user in (("N1", "ada"), ("N2", "cleo")):
        run.approve(user, excluded_rows={key: f"{key} is paid"})
        assert run.send("bob", "Reject").is_success
    page = run.open("ada")
    assert "You excluded N1 in round 1: N1 is paid" in page.text
    assert "Cleo Example excluded N2 in round 2: N2 is paid" in page.press("Approve").text
    run.approve("ada")
    if loses_worker:
        run.retry("bob")
    else:
        run.approve("bob")
    assert run.paid == [ROWS[2:]]
    assert list_exclusions(run) == [("N1", "N1 is paid", "ada"), ("N2", "N2 is paid", "cleo")]
    assert run.xcom("excluded")[0]["row"]["supplier"] == "Holm"


def test_a_row_that_revise_proposes_again_is_only_in_the_result(airflow):
    run = Review(
        airflow,
        ROWS,
        revise=lambda context, comment: Question(result=ROWS[:2]),
        required_approvals=2,
        **TABLE,
    )
    run.approve("ada", excluded_rows={"N1": "Paid", "N3": "Paid"})
    assert run.send("bob", "Reject").is_success
    text = run.open("ada").text
    assert ("N1 in round 1" in text, "N3 in round 1" in text) == (False, True)
    run.approve("ada")
    run.approve("bob")
    assert (run.paid, list_exclusions(run)) == ([ROWS[:2]], [("N3", "Paid", "ada")])


@pytest.mark.full
def test_a_change_that_was_excluded_in_an_earlier_round_is_listed(airflow):
    before = [row | {"amount": Decimal("1.00")} for row in ROWS]
    question = Question(result=ROWS, before=before)
    run = Review(airflow, question, revise=return_the_result, required_approvals=2, **TABLE)
    run.approve("ada", excluded_rows={"N1": "Too high"})
    assert run.send("bob", "Reject").is_success
    run.approve("ada")
    run.approve("bob")
    assert (run.paid, list_exclusions(run)) == ([[before[0], *ROWS[1:]]], [("N1", "Too high", "ada")])


@pytest.mark.parametrize(
    ("result", "options"),
    [
        ([{"number": "N1", "supplier": "Holm", "amount": 1, "id": 2}], TABLE),
        pytest.param(
            {"heading": "a", "to": "b", "rows": [{"number": "N1", "amount": 1}]},
            {"row_key": "rows.number", "edit": True},
            marks=pytest.mark.full,
        ),
        pytest.param(
            {"supplier": "Holm", "id": 1, "items": [{"quantity": 1, "sku": "a"}]},
            {"edit": True},
            marks=pytest.mark.full,
        ),
    ],
    ids=["table", "fields-and-table", "fields"],
)
def test_columns_and_fields_keep_their_order_in_the_next_round(airflow, result, options):
    def read_order():
        page = run.open("ada")
        values = [one.get("value") for one in page.controls if one.get("name", "").startswith("field-")]
        return [cell["text"] for cell in page.rows[0]], values

    run = Review(airflow, result, revise=return_the_result, **options)
    order = read_order()
    assert run.send("bob", "Reject").is_success
    assert "Changes since round 1" in run.open("ada").text
    assert read_order() == order


class Shipment(BaseModel):
    """A form whose controls submit other texts than they show."""

    leaves: datetime
    due: date
    speed: Literal["normal", "express"]


SHIPMENT = Shipment(leaves=datetime(2027, 1, 29, 9, tzinfo=UTC), due=date(2027, 2, 1), speed="normal")


@pytest.mark.parametrize(
    "event",
    [
        "answered",
        pytest.param("corrected", marks=pytest.mark.full),
        pytest.param("restored", marks=pytest.mark.full),
    ],
)
def test_messages_write_values_as_the_page_shows_them(airflow, event):
    run = Review(airflow, SHIPMENT, Shipment, edit=True, required_approvals=2 if event == "corrected" else 1)
    page = open_in_english(run, "ada").enter("field-0", "2027-03-04T15:30").enter("field-1", "2027-03-05")
    page.controls = [one for one in page.controls if one.get("value") != '"normal"']
    summary = page.enter("field-2", True).press("Approve")
    if event == "restored":
        run.approve("bob")
        run.clear("review")
        text = open_in_english(run, "ada").restore(summary.saved).text
    else:
        run.approve("bob", leaves="2027-01-30T09:00:00Z", due="2027-02-02")
        text = summary.press("Approve").text
    assert "“Mar 4, 2027, 3:30 PM”" in text
    assert "“Mar 5, 2027”" in text
    assert "is now “Feb 2, 2027”" in text if event == "corrected" else "Speed: “express”" in text


def test_each_label_names_its_row_as_the_page_shows_it(airflow):
    rows = [{"day": date(2027, 1, 29), "shop": shop, "due": date(2027, 2, 1)} for shop in ("Oslo", "Bern")]
    run = Review(airflow, rows, row_key=["day", "shop"], edit=["due"], allow_exclude=True)
    page = open_in_english(run, "ada")
    page.enter("Exclude Jan 29, 2027 / Bern", True).enter("Jan 29, 2027 / Oslo, Due", "2027-03-05")
    summary = page.press("Approve").give_reasons("Closed")
    assert "You excluded Jan 29, 2027 / Bern" in summary.text
    run.approve("bob")
    text = summary.press("Approve").text
    assert "Jan 29, 2027 / Oslo, Due: “Mar 5, 2027”" in text
    assert "Jan 29, 2027 / Bern excluded: Closed" in text


def test_the_buttons_say_why_a_request_cannot_be_approved(airflow, store):
    run = review_scan(airflow, edit=True)
    page = run.open("ada").enter("field-0", "Pay half")
    store.is_down = True
    summary = page.press("Approve")
    page = summary.press("Back")
    for shown in (summary, page):
        assert "You cannot approve now, because" in shown.text
        assert not shown.can_press("Approve")
    assert page.can_press("Reject")
    store.is_down = False
    page = page.press("Check again")
    assert (page.control("field-0")["value"], bool(page.can_press("Approve"))) == ("Pay half", True)
    store.list_files()[0].unlink()
    page = run.open("ada")
    assert "You cannot approve now, because “scan.jpg” cannot be opened" in page.text
    assert not page.can_press("Approve")


def test_a_text_in_another_encoding_is_not_guessed(airflow):
    files = {
        "letter.txt": "Grüße".encode("cp1252"),
        "export.dat": "Müller;1".encode("cp1252"),
        "wide.csv": "a;b".encode("utf-16-le"),
        "book.xlsx": b"PK\x03\x04\xff\x00",
    }
    for other_files in ({}, {"notes.txt": "This opens the pane."}):
        text = Review(airflow, Question(result="Pay", attachments=files | other_files)).open("ada").text
        assert text.count("no preview, because it is not UTF-8") == 3
        assert "Grü" not in text


def test_a_row_of_an_earlier_round_is_named_as_the_page_showed_it(airflow):
    rows = [{"day": date(2027, 1, 29), "shop": shop} for shop in ("Oslo", "Bern")]
    options = {"row_key": ["day", "shop"], "allow_exclude": True, "required_approvals": 2}
    run = Review(airflow, rows, revise=return_the_result, **options)
    run.approve("ada", excluded_rows={"2027-01-29 / Bern": "Closed"})
    assert run.send("bob", "Reject").is_success
    text = open_in_english(run, "ada").text
    assert (text.count("Jan 29, 2027 / Bern"), "2027-01-29" in text) == (2, False)


def test_corrections_of_earlier_rounds_are_in_the_diff_if_the_draft_has_them(airflow):
    def revise(context, comment, review):
        first, second, third = review.result["rows"]
        return Question(result=review.result | {"rows": [first, second, third | {"amount": Decimal("7.00")}]})

    options = {"row_key": "rows.number", "edit": ["title", "rows.amount"], "required_approvals": 2}
    run = Review(airflow, {"title": "January", "rows": ROWS}, revise=revise, **options)
    run.approve("ada", title="Q1", row_changes={row["number"]: {"amount": "5.00"} for row in ROWS})
    assert run.send("bob", "Reject", comment="Once more").is_success
    text = run.open("cleo").text.partition("Timeline")[0]
    corrected = [
        f"Ada Example corrected {name} in round 1." in text for name in ("Title", "N1, Amount", "N3, Amount")
    ]
    assert (corrected, text.count("Once more")) == ([True, True, False], 1)
    run.approve("ada", row_changes={"N2": {"amount": "6.00"}})
    run.approve("bob")
    assert run.xcom("diff") == {
        "title": {"before": "January", "after": "Q1"},
        "N1": {"amount": {"before": "100.50", "after": "5.00"}},
        "N2": {"amount": {"before": "200.50", "after": "6.00"}},
    }
