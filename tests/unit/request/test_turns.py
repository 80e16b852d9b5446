"""One start of a ``@task.asking`` function opens at most one question."""

from __future__ import annotations

import asyncio
import itertools
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from contextvars import copy_context
from datetime import timedelta
from functools import partial

import anyio
import pytest
from airflow.sdk import Param
from tests.unit.operators.conversations import AskingRun

from airflow_handoff._request.turns import Turns
from airflow_handoff.decorators import NotAsking, QuestionsChanged, ask, once
from airflow_handoff.operators.hitl import HumanTimeout

TOOLS = ("delete", "read", "write")
WAIT_SECONDS = 30


async def call_async(function):
    """Call a function from a coroutine."""
    return function()


async def run_with_gather(*functions):
    """Run each function in its own asyncio task."""
    await asyncio.gather(*map(call_async, functions))


async def run_in_task_group(*functions):
    """Run each function in a task of one group."""
    async with anyio.create_task_group() as group:
        for function in functions:
            group.start_soon(call_async, function)


async def run_in_nested_groups(*functions):
    """Wrap the exceptions in two groups."""
    async with anyio.create_task_group() as group:
        group.start_soon(run_in_task_group, *functions)


async def run_in_threads(*functions):
    """Run the functions in any order."""
    await asyncio.gather(*map(asyncio.to_thread, functions))


async def run_in_one_thread(*functions):
    """Run the functions outside the main thread, in a fixed order."""
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
    await run_in_threads(*functions)


def list_shown_subjects(run):
    """Return each subject that was written to the HITL row."""
    return [row.subject for row in run.supervisor.list_messages("CreateHITLDetailPayload")]


@pytest.mark.compat
@pytest.mark.parametrize(
    "run_all", [run_with_gather, run_in_task_group, run_in_nested_groups, run_in_one_thread]
)
def test_concurrent_tools_ask_in_turn_and_only_the_allowed_one_runs(driver, run_all):
    """The user answers what the row shows, as in the Airflow UI."""
    used = []

    def run_tool(name):
        if ask(f"Allow {name}?", name=name, options=["Yes", "No"]).choice == "Yes":
            once(name, partial(used.append, name))

    run = AskingRun(driver, lambda: run_all(*(partial(run_tool, name) for name in TOOLS)), strict=True)
    for _ in TOOLS:
        run.answer("Yes" if run.supervisor.row.subject == "Allow read?" else "No")
    assert list_shown_subjects(run) == [f"Allow {name}?" for name in TOOLS]
    assert (run.outcome.state, used) == ("success", ["read"])


def test_racing_threads_open_and_announce_one_question(driver):
    """Notifiers pause the execution timeout, here from another thread."""
    barrier = threading.Barrier(len(TOOLS), timeout=WAIT_SECONDS)
    notified = []

    def run_tool(name):
        barrier.wait()
        ask(name)

    run = AskingRun(
        driver,
        lambda: run_in_threads(*(partial(run_tool, name) for name in TOOLS)),
        notifiers=[lambda context: notified.append(context["task"].subject)],
        execution_timeout=timedelta(minutes=5),
        response_timeout=timedelta(days=1),
    )
    assert list_shown_subjects(run) == notified == [run.outcome.kwargs["asked"]["name"]]


@pytest.mark.parametrize("run_all", [run_with_gather, run_in_task_group])
def test_calls_that_change_their_order_fail_without_a_retry(driver, run_all):
    """An exception group would be retried."""
    calls = [partial(ask, "Allow?", name=name, options=["Yes", "No"]) for name in TOOLS]
    run = AskingRun(driver, lambda: run_all(*calls))
    calls.reverse()
    run.answer("Yes")
    assert isinstance(run.outcome.error, QuestionsChanged)
    assert "ask before you start them" in str(run.outcome.error)


def test_timeout_in_a_task_group_fails_without_a_retry(driver):
    """Airflow must see the error itself."""
    run = AskingRun(
        driver, lambda: run_in_task_group(partial(ask, "Pay?")), response_timeout=timedelta(microseconds=1)
    )
    run.resume({**run.outcome.kwargs, "event": {"error": "late", "error_type": "timeout"}})
    assert isinstance(run.outcome.error, HumanTimeout)


def test_question_does_not_hide_the_error_of_another_task_in_its_group(driver):
    """The group has both the suspension and the error."""
    run = AskingRun(driver, lambda: run_in_task_group(partial(ask, "Pay?"), lambda: 1 / 0))
    assert isinstance(run.outcome.error, ZeroDivisionError)


def test_gather_that_returns_the_suspension_fails_with_a_remedy(driver):
    """The function has continued without its answers."""

    async def collect():
        await asyncio.gather(*(call_async(partial(ask, name)) for name in TOOLS), return_exceptions=True)

    error = AskingRun(driver, collect).outcome.error
    assert isinstance(error, NotAsking)
    assert "return_exceptions" in str(error)


def test_once_does_not_run_while_a_question_is_open(driver):
    """It runs in the replay instead."""
    paid = []
    pay = partial(once, "pay", partial(paid.append, "A"))
    run = AskingRun(driver, lambda: run_with_gather(partial(ask, "Ready?"), pay))
    assert paid == []
    run.answer()
    assert paid == ["A"]


def test_functions_of_once_run_in_parallel(driver):
    """Each waits until all have started."""
    barrier = threading.Barrier(len(TOOLS), timeout=WAIT_SECONDS)
    run = AskingRun(driver, lambda: run_in_threads(*(partial(once, name, barrier.wait) for name in TOOLS)))
    assert run.outcome.state == "success"


def test_function_of_once_can_wait_for_a_thread_that_asks(driver):
    """Agent frameworks run synchronous tools in threads."""
    run = AskingRun(driver, lambda: once("agent", partial(run_in_threads, partial(ask, "Pay?"))))
    run.answer()
    assert run.outcome.state == "success"


@pytest.fixture
def waits(monkeypatch):
    """The seconds for which each call was willing to let others pass."""
    seconds_by_call = []
    admit_others_until = Turns.admit_others_until

    def record_wait(turns, is_done, seconds):
        seconds_by_call.append(seconds)
        return admit_others_until(turns, is_done, seconds)

    monkeypatch.setattr(Turns, "admit_others_until", record_wait)
    return seconds_by_call


@pytest.mark.parametrize("strict", [None, False, True])
@pytest.mark.parametrize("difference", ["name", "body", "form"])
def test_threads_that_change_their_order_get_their_own_answers(driver, monkeypatch, strict, difference):
    """Each thread starts once the one before it is inside ask(), and each replay has another order."""
    orders = iter(["ABC", "CBA", "BCA", "CBA"])
    refunded = []
    has_turn = threading.Semaphore(0)
    take_turn = Turns.take_turn

    @contextmanager
    def announce_turn(turns):
        with turns._lock:
            has_turn.release()
            with take_turn(turns):
                yield

    def refund(order):
        arguments = {"name": {"name": order, "body": order}, "body": {"body": order}, "form": {}}[difference]
        if (
            ask("Allow this refund?", options=["Yes", "No"], form={"order": order}, **arguments).choice
            == "Yes"
        ):
            refunded.append(order)

    def run_tools():
        futures = []
        with ThreadPoolExecutor(3) as pool:
            for order in next(orders):
                futures.append(pool.submit(copy_context().run, refund, order))
                assert has_turn.acquire(timeout=WAIT_SECONDS)
        return [future.result() for future in futures]

    monkeypatch.setattr(Turns, "take_turn", announce_turn)
    run = AskingRun(driver, run_tools, strict=strict)
    for option in ("Yes", "No", "No"):  # The first run asks about A.
        run.answer(option)
    assert (run.outcome.state, set(refunded)) == ("success", {"A"})


def test_a_lone_thread_with_a_timestamp_waits_once_for_each_answer(driver, monkeypatch, waits):
    """No call ever matches exactly."""
    monkeypatch.setattr("airflow_handoff._kinds.replaying._MATCH_SECONDS", 0.01)
    clock = itertools.count()

    def run_tool():
        return [ask("Allow?", body=f"At {next(clock)}", options=TOOLS).choice for _ in TOOLS]

    run = AskingRun(driver, lambda: asyncio.to_thread(run_tool), strict=False)
    for option in TOOLS:
        run.answer(option)
    assert (run.result, len(waits)) == (list(TOOLS), len(TOOLS))


def test_a_lone_thread_with_changing_form_values_waits_once_for_each_answer(driver, monkeypatch, waits):
    """The initial values of a named call may change."""
    monkeypatch.setattr("airflow_handoff._kinds.replaying._MATCH_SECONDS", 0.01)
    clock = itertools.count()

    def run_tool():
        return [ask("Allow?", name="tool", form={"at": next(clock)}, options=TOOLS).choice for _ in TOOLS]

    run = AskingRun(driver, lambda: asyncio.to_thread(run_tool), strict=True)
    for option in TOOLS:
        run.answer(option)
    assert (run.result, len(waits)) == (list(TOOLS), len(TOOLS))


def test_the_digest_of_form_values_does_not_depend_on_secrets(driver):
    """A short secret could be guessed from it."""

    def read_digest(order, secret):
        form = {"order": order, "password": secret, "pin": Param(secret, type="string", format="password")}
        form["pins"] = Param([secret], type="array", items={"format": "password"})
        return AskingRun(driver, lambda: ask("Allow?", form=form)).outcome.kwargs["asked"]["values_digest"]

    assert read_digest("A", "1234") == read_digest("A", "5678") != read_digest("B", "1234")
