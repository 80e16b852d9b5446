"""Requests that release 0.3.0 opened, each with one of two votes, are finished by the current code."""

from __future__ import annotations

import pytest
from tests.system.restored import database
from tests.upgrade_fixtures.v0_3_0.record import approve, deployment

PAID = {
    "table": (
        "PaymentRun(reference='Q1', invoices=[Invoice(number='A', due=datetime.date(2027, 1, 4), "
        "amount=Decimal('7.50')), Invoice(number='B', due=None, amount=Decimal('1250.50'))], "
        "total=Decimal('1258.00'))"
    ),
    "repair": (
        "[{'kwh': Decimal('9.50'), 'meter': 1, 'share': 0.1}, "
        "{'kwh': Decimal('9.00'), 'meter': 2, 'share': 0.1}, "
        "{'kwh': Decimal('9000.0'), 'meter': 3, 'share': 0.1}]"
    ),
    "single": "{'amount': Decimal('399.50'), 'due': datetime.date(2027, 1, 4), 'to': 'Mira Holm'}",
}


@pytest.fixture(scope="module")
def upgraded(tmp_path_factory):
    """Airflow with the current code on the recorded database, after the second vote on each request."""
    folder = tmp_path_factory.mktemp("upgrade")
    with database("0.3.0", folder) as url, deployment(folder, url) as stack:
        stack.wait_dag("results")
        stack.unpause_all()
        for name in (*PAID, "aliased"):
            approve(stack, name, "grace")
            approve(stack, f"{name}_retried", "grace")
        yield stack


def paid(stack, task_id):
    """Return what the task after an approval has received."""
    stack.wait_tasks("results", "open", {f"pay_{task_id}": "success"}, timeout=600)
    return stack.xcom("results", "open", f"pay_{task_id}")


@pytest.mark.parametrize("name", PAID)
def test_the_first_vote_and_its_corrections_count(upgraded, name):
    """A retry computes the same digest, so it recovers both votes."""
    assert paid(upgraded, name) == PAID[name]
    assert paid(upgraded, f"{name}_retried") == PAID[name]
    assert upgraded.task_instance("results", "open", f"{name}_retried")["try_number"] == 2


def test_the_exclusion_is_credited_to_the_first_voter(upgraded):
    """She made it before the upgrade."""
    paid(upgraded, "table")
    excluded = upgraded.xcom("results", "open", "table", key="excluded")
    assert [(row["key"], row["by"]) for row in excluded] == [("C", "ada")]


@pytest.mark.parametrize("task_id", ["aliased", "aliased_retried"])
def test_a_result_that_was_stored_wrongly_is_asked_again(upgraded, task_id):
    """The stored result would have been 0."""
    approve(upgraded, task_id, "ada")
    approve(upgraded, task_id, "grace")
    assert paid(upgraded, task_id) == "Refund(credit=Decimal('90'))"
