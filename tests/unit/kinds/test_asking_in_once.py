"""Each answer meets its own question, although a finished ``once()`` no longer asks."""

from __future__ import annotations

import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from functools import partial

import pytest
from dev.harness import build_event
from tests.unit.operators.conversations import AskingRun

from airflow_handoff.compat.versions import HAS_AWAITING_INPUT as HAS_STATE_STORE
from airflow_handoff.decorators import NotAsking, QuestionsChanged, ask, once
from airflow_handoff.hitl.replay import parse_progress

OPTIONS = ["Approve", "Reject"]
WAIT_SECONDS = 30


def ask_for_choice(subject="Refund?"):
    """Ask a question that does not name its order."""
    return ask(subject, options=OPTIONS).choice


def refund_orders(orders, refunded):
    """Ask and refund in one ``once()`` for each order."""

    def refund(order):
        answer = ask("Refund?", options=OPTIONS, form={"order": order})
        if answer.choice == "Approve":
            refunded.append(answer.form["order"])

    for order in list(orders):
        once(order, partial(refund, order))


@pytest.mark.compat
@pytest.mark.parametrize("strict", [None, True])
def test_each_approved_order_is_refunded_once(driver, strict):
    """The questions differ only in their forms."""
    refunded = []
    run = AskingRun(driver, lambda: refund_orders("ABC", refunded), strict=strict)
    for option in ("Approve", "Reject", "Approve"):
        run.answer(option)
    assert (run.outcome.state, refunded) == ("success", ["A", "C"])


@pytest.mark.parametrize("retried_after", [None, 1, 2, 3, 4, 5])
def test_equal_questions_inside_and_after_nested_calls_get_their_own_answers(driver, retried_after):
    """Only their positions tell them apart, so a retry must keep those."""
    if retried_after and not HAS_STATE_STORE:
        pytest.skip("The supervisor's double has no audit log.")
    choices = ["Approve", "Reject", "Approve", "Reject", "Approve"]

    def run_agent():
        return [once("A", ask_for_choice), ask_for_choice(), once("B", ask_for_choice)]

    run = AskingRun(
        driver, lambda: [*once("agent", run_agent), ask_for_choice(), ask_for_choice()], strict=True
    )
    for number, option in enumerate(choices, start=1):
        run.answer(option)
        if number == retried_after:
            run.retry()
    assert run.result == choices


def test_an_answer_does_not_move_to_another_once(driver):
    """The list changes while the first order is waiting."""
    orders = ["A", "B"]
    refunded = []
    run = AskingRun(driver, lambda: refund_orders(orders, refunded), strict=True)
    orders.reverse()
    run.answer("Approve")
    assert (run.is_waiting, refunded) == (True, [])


def test_a_rejection_is_not_passed_over_unread(driver):
    """A model need not call the same tool again."""
    tools = [ask_for_choice]
    run = AskingRun(driver, lambda: [once("agent", lambda: [tool() for tool in tools]), ask_for_choice()])
    tools.clear()
    run.answer("Reject")
    assert isinstance(run.outcome.error, QuestionsChanged)


def test_once_does_not_finish_while_its_question_is_open(driver):
    """Its function has caught the suspension."""

    def run_agent():
        with contextlib.suppress(BaseException):
            ask_for_choice()

    run = AskingRun(driver, lambda: [once("agent", run_agent), ask_for_choice()])
    assert isinstance(run.outcome.error, NotAsking)


def test_a_conversation_finishes_without_the_enclosing_names(driver):
    """Releases before 0.11 did not record them."""
    run = AskingRun(driver, lambda: [once("agent", ask_for_choice), ask_for_choice("Send?")], strict=True)
    kwargs = run.outcome.kwargs
    del kwargs["asked"]["once_names"]
    run.resume({**kwargs, "event": build_event("Reject")})
    run.resume({**run.outcome.kwargs, "event": build_event("Approve")})
    assert run.result == ["Reject", "Approve"]


@pytest.mark.compat
def test_a_refund_that_is_running_when_another_thread_asks_is_kept(driver):
    """Agent frameworks abandon their other threads after an exception."""
    has_started = threading.Event()
    has_asked = threading.Event()

    def refund():
        has_started.set()
        return has_asked.wait(WAIT_SECONDS)

    def run_tools():
        pool.submit(copy_context().run, once, "refund", refund)
        assert has_started.wait(WAIT_SECONDS)
        try:
            ask_for_choice()
        finally:
            has_asked.set()

    with ThreadPoolExecutor(1) as pool:
        assert parse_progress(AskingRun(driver, run_tools).outcome.kwargs)["done"] == {"refund": True}
