"""Which ``ask()`` call gets an answer of an earlier attempt, and when a question counts as moved."""

from __future__ import annotations

import pytest
from tests.unit.operators.conversations import AskingRun

from airflow_handoff.decorators import QuestionsChanged, ask

OPTIONS = ["Approve", "Reject"]


def start_loop(driver, bodies, **arguments):
    """Ask about each body, which may change between two runs, and return the choices."""
    return AskingRun(
        driver, lambda: [ask("Pay?", body=body, options=OPTIONS).choice for body in bodies], **arguments
    )


@pytest.mark.parametrize(
    ("before", "after", "result"),
    [
        ("XX", "XX", ["Reject", "Approve"]),
        ("AB", "BA", ["Approve", "Reject"]),
        ("AB", "B", ["Approve"]),
        ("XA", "AX", ["Approve", "Reject"]),
    ],
)
@pytest.mark.parametrize("records_calls", [True, False], ids=["current", "0.7.0"])
def test_answer_follows_its_question(driver, before, after, result, records_calls):
    """Requiring the position would ask twice."""
    bodies = [*before, "last"]
    run = start_loop(driver, bodies)
    run.answer("Reject")
    run.answer("Approve")
    bodies[:] = after
    run.retry(records_calls=records_calls)
    assert run.result == result


@pytest.mark.parametrize(("before", "after"), [("AXX", "XX"), ("XXA", "AXX")])
def test_equal_questions_that_have_moved_fail(driver, before, after):
    """Only their positions could tell them apart."""
    bodies = [*before, "last"]
    run = start_loop(driver, bodies)
    for option in ("Reject", "Approve", "Approve"):
        run.answer(option)
    bodies[:] = after
    run.retry()
    assert isinstance(run.outcome.error, QuestionsChanged)


def test_repeated_question_does_not_answer_the_one_that_it_repeated(driver):
    """The first question showed another time when it was answered, so it is asked again."""
    bodies = ["at 9", "at 9"]
    run = start_loop(driver, bodies, strict=False)
    bodies[:] = ["at 10", "at 10"]
    run.answer("Reject")
    run.answer("Approve")
    run.retry()
    run.answer("Reject")
    assert run.result == ["Reject", "Approve"]


def test_approval_does_not_return_after_a_later_attempt_was_rejected(driver):
    """The third attempt shows the text of the first."""
    bodies = ["at 9"]
    run = start_loop(driver, bodies)
    run.answer("Approve")
    bodies[0] = "at 10"
    run.retry()
    run.answer("Reject")
    bodies[0] = "at 9"
    run.retry()
    assert run.is_waiting


def test_named_countdown_finishes(driver):
    """Each body becomes that of the next question, which has another name."""
    restarted = set()

    def restart_hosts():
        for host in ("a", "b", "c"):
            ask("Restart the next host?", name=host, body=f"{3 - len(restarted)} left", strict=False)
            restarted.add(host)
        return sorted(restarted)

    run = AskingRun(driver, restart_hosts)
    for _ in range(3):
        run.answer()
    assert run.result == ["a", "b", "c"]


@pytest.mark.parametrize("strict", [True, None, False])
def test_loop_over_unpaid_invoices_pays_no_rejected_one(driver, strict):
    """A paid invoice leaves the list, so the next takes its position."""
    unpaid = ["A", "B", "C"]

    def settle():
        for invoice in list(unpaid):
            if ask("Pay?", body=invoice, options=OPTIONS).choice == "Approve":
                unpaid.remove(invoice)

    run = AskingRun(driver, settle, strict=strict)
    run.answer("Approve")
    run.answer("Reject")
    assert isinstance(run.outcome.error, QuestionsChanged)
    run.retry()
    run.answer("Approve")
    assert unpaid == ["B"]
