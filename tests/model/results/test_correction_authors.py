"""Pages, messages and XComs credit each correction to the approver who made it."""

from __future__ import annotations

import re

import pytest
from dev.samples import invoices
from dev.samples.invoices import PaymentRun
from tests.model.reviews import INVOICES, Review

from airflow_handoff.notifications.smtp import RequestMail

pytestmark = pytest.mark.full


def lines(*amounts):
    return [{"item": f"item-{number}", "amount": amount} for number, amount in enumerate(amounts, 1)]


def unkeyed(airflow, **arguments):
    return Review(airflow, {"lines": lines(5, 6, 7)}, edit=True, required_approvals=3, **arguments)


def credits(run, user="cleo"):
    """Return the author and the item of each correction that the page lists above its timeline."""
    text = run.open(user).text.partition("Timeline")[0]
    return [
        (name.lower(), item)
        for name, item in re.findall(r"(Ada|Bob) Example[^,]{0,40}, [^,]*?(item-\d)", text)
    ]


def test_equal_corrections_of_different_rows_have_their_own_authors(airflow):
    airflow.emails.clear()
    run = unkeyed(airflow, notifiers=[RequestMail()], assigned_users=["ada", "bob", "cleo"])
    run.approve("ada", lines=lines(0, 6, 7))
    run.approve("bob", lines=lines(0, 0, 7))
    assert credits(run) == [("ada", "item-1"), ("bob", "item-2")]
    email = airflow.emails[-1].get_body("plain").get_content()
    assert re.findall(r"(\w+) Example changed Lines, row \d \((item-\d)", email) == [
        ("Ada", "item-1"),
        ("Bob", "item-2"),
    ]


def test_author_is_kept_if_a_row_above_is_removed(airflow):
    run = unkeyed(airflow)
    run.approve("ada", lines=lines(5, 6, 0))
    run.approve("bob", lines=lines(5, 6, 0)[1:])
    assert credits(run) == [("bob", "item-1"), ("ada", "item-3")]


@pytest.mark.parametrize("crashes", [False, True])
def test_excluder_who_then_rejects_is_still_the_author(airflow, crashes):
    policy = {"required_approvals": 2, "required_rejections": 2, "retries": 1, "retry_delay": 0}
    run = Review(airflow, invoices.build_payment_run(3), PaymentRun, **INVOICES, **policy)
    run.approve("ada", excluded_rows={"INV-4101": "Paid twice"})
    assert run.send("ada", "Reject").is_success
    assert "asked again after a change" not in run.open("dan").text
    (run.retry if crashes else run.approve)("bob")
    run.approve("cleo")
    assert [(one["key"], one["by"]) for one in run.xcom("excluded")] == [("INV-4101", "ada")]
