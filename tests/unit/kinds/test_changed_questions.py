"""An answer of ``ask()`` applies only to what was shown. ``sdks/questions.yaml`` has the shared rules."""

from __future__ import annotations

import itertools
from datetime import timedelta

import pytest
from airflow.sdk import Param
from dev.harness import TIMEOUT
from pydantic import BaseModel, Field
from tests.unit.operators.conversations import AskingRun, drop_passed_digests

from airflow_handoff.decorators import QuestionsChanged, ask, once
from airflow_handoff.hitl.state import RequestState

OPTIONS = ["Approve", "Reject"]
CLOCK = itertools.count()


class Line(BaseModel):
    sku: str = "A"
    added_at: int = Field(default_factory=lambda: next(CLOCK))


class Refund(BaseModel):
    order: int = 0
    lines: list[Line] = []
    created_at: int = Field(default_factory=lambda: next(CLOCK))


class Payment:
    """Reserves an amount, and pays it if it is approved."""

    def __init__(self):
        self.amount = 42
        self.steps = []

    def settle(self):
        once("reserve", lambda: self.steps.append("reserved"))
        if ask("Pay?", body=f"{self.amount} EUR", options=OPTIONS).choice == "Approve":
            once("pay", lambda: self.steps.append(self.amount))
        ask("Close?")


def test_a_changed_amount_is_asked_again_without_repeating_once(driver):
    payment = Payment()
    finished = []
    run = AskingRun(driver, payment.settle, answered_notifiers=finished.append)
    payment.amount = 4200
    run.answer("Approve")
    state = RequestState.from_kwargs(run.outcome.kwargs)
    assert (state.question.body, payment.steps, finished) == ("4200 EUR", ["reserved"], [])
    assert "that answer does not apply" in state.asked_again
    run.answer("Approve")
    assert (payment.steps, len(finished)) == (["reserved", 4200], 1)
    assert RequestState.from_kwargs(run.outcome.kwargs).asked_again is None


def test_a_retry_recovers_the_answer_to_the_question_that_was_asked_again(driver):
    payment = Payment()

    def settle():
        return [ask("Pay?", body=f"{payment.amount} EUR", options=OPTIONS).choice, ask("Close?").choice]

    run = AskingRun(driver, settle)
    payment.amount = 4200
    run.answer("Approve")
    run.answer("Reject")
    run.retry()
    run.answer()
    assert run.result == ["Reject", "OK"]


def test_a_timeout_does_not_overrule_the_user_who_was_asked_again(driver):
    amounts = iter([42, 4200, 4200])

    def settle():
        body = f"{next(amounts)} EUR"
        return ask(
            "Pay?", body=body, options=OPTIONS, defaults="Approve", response_timeout=timedelta(hours=1)
        )

    run = AskingRun(driver, settle)
    run.answer("Reject")
    state = RequestState.from_kwargs(run.outcome.kwargs)
    assert (state.defaults, run.supervisor.row.defaults, state.deadline is None) == (None, None, False)


def test_a_form_is_not_applied_to_another_invoice(driver):
    unpaid = ["A", "B"]
    run = AskingRun(
        driver, lambda: [unpaid[0], ask("Which account?", body=unpaid[0], form={"account": ""}).form]
    )
    unpaid.remove("A")
    run.answer(account="of A")
    run.answer(account="of B")
    assert run.result == ["B", {"account": "of B"}]


@pytest.mark.parametrize("is_upgraded", [False, True])
@pytest.mark.parametrize("answer_count", [1, 2])
def test_calls_that_swap_their_order_do_not_swap_their_answers(driver, answer_count, is_upgraded):
    orders = [1, 2]
    refunded = set()

    def run_agent():
        for order in orders:
            form = {"order": order} if is_upgraded else Refund(order=order)
            if ask("Allow this refund?", form=form, options=OPTIONS).choice == "Approve":
                refunded.add(order)

    run = AskingRun(driver, run_agent)
    if answer_count == 2:
        run.answer("Approve", order=1)
    if is_upgraded:
        run.change_stored_kwargs(drop_passed_digests)
    orders.reverse()
    run.answer(OPTIONS[answer_count - 1], order=answer_count)
    assert 2 not in refunded
    assert run.is_waiting if answer_count == 1 else isinstance(run.outcome.error, QuestionsChanged)


@pytest.mark.parametrize("is_upgraded", [False, True])
@pytest.mark.parametrize(
    "build_arguments",
    [
        lambda: {"form": Refund},
        lambda: {"form": Refund(order=7)},
        lambda: {"form": Refund(order=7, lines=[Line(sku="B")])},
        lambda: {"form": Refund(order=next(CLOCK)), "name": "refund"},
        lambda: {"form": {"order": next(CLOCK)}, "name": "Refund?"},
        lambda: {"form": Refund, "body": f"At {next(CLOCK)}", "strict": False},
    ],
)
def test_values_that_are_not_content_may_change(driver, build_arguments, is_upgraded):
    def settle():
        ask("Refund?", **build_arguments())
        return ask("Close?").choice

    run = AskingRun(driver, settle)
    if is_upgraded:
        run.change_stored_kwargs(drop_passed_digests)
    run.answer(order=7)
    run.answer()
    assert run.result == "OK"


@pytest.mark.parametrize(
    ("name", "before", "after"),
    [
        (None, {"token": "USDC"}, {"token": "BTC"}),
        ("pay", {"plan": Param("b", enum=["a", "b"])}, {"plan": Param("b", enum=["b", "c"])}),
        ("pay", {"amount": Param(5, maximum=100)}, {"amount": Param(5, maximum=50)}),
    ],
)
def test_whatever_a_form_shows_is_content(driver, name, before, after):
    forms = [before, after]
    run = AskingRun(driver, lambda: ask("Pay?", name=name, form=forms.pop(0)).choice)
    run.answer()
    assert run.supervisor.row.body.startswith("**Asked again.")


def test_an_agent_loop_can_take_its_drafts_from_once(driver):
    def write():
        for number in itertools.count(1):
            draft = once(f"draft {number}", lambda: f"Draft {next(CLOCK)}")
            if ask("Send this?", body=draft, options=OPTIONS).choice == "Approve":
                return draft

    run = AskingRun(driver, write)
    run.answer("Reject")
    shown = run.supervisor.row.body
    run.answer("Approve")
    assert run.result == shown


def test_a_question_that_is_no_longer_asked_is_finished_before_the_next(driver):
    broken = [True]
    finished = []

    def load():
        if broken:
            once("repair", lambda: ask("Fix the file, then continue").choice if broken else None)
        return ask("Load?", options=OPTIONS).choice

    run = AskingRun(driver, load, answered_notifiers=finished.append)
    broken.clear()
    run.answer()
    assert (run.supervisor.row.subject, len(finished)) == ("Load?", 1)
    run.retry()
    run.answer("Approve")
    assert run.result == "Approve"


def test_a_function_may_stop_asking_after_a_timeout(driver):
    missing = [True]
    run = AskingRun(driver, lambda: ask("Upload the file", response_timeout=1e-6) if missing else "loaded")
    missing.clear()
    for _ in range(2):  # The task may suspend once more for a late answer.
        if run.is_waiting:
            run.resume({**run.outcome.kwargs, "event": TIMEOUT})
    assert run.result == "loaded"
