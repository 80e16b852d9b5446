"""Comparison of ``ask()`` with the standard provider's ``request_input()``."""

from __future__ import annotations

from datetime import timedelta
from typing import Any

import pytest
from airflow.providers.standard.operators import hitl as standard
from airflow.sdk import DAG, Param, task
from dev.harness import ADA, SUSPENDED, TIMEOUT, WHEN, Driver, Outcome, build_event

from airflow_handoff.decorators import ask, once
from airflow_handoff.operators import hitl as ours

theirs = getattr(standard, "request_input", None)
pytestmark = pytest.mark.skipif(theirs is None, reason="needs the standard provider 1.22")


def made(function: Any, decorator: Any) -> Any:
    """The task of a decorated function."""
    with DAG("d"):
        return decorator(task_id="talk", retries=2)(function)().operator


def resume(driver: Driver, task: Any, suspended: Outcome, event: Any) -> Outcome:
    """Resume either."""
    return driver.resume_with(
        task, {**suspended.kwargs, "event": event}, method=suspended.message.next_method
    )


def test_request_input_can_be_imported_from_handoff() -> None:
    """It works alongside Handoff's operators and pages."""
    for function in (theirs, ours.request_input):
        with pytest.raises(RuntimeError, match="no context"):
            function(subject="Go?", options=["a"])


def test_both_run_again_from_the_top(driver: Driver) -> None:
    """Each question is asked once, in order, and its answer is there in the next run."""
    ran: list[str] = []

    def talk_theirs() -> Any:
        ran.append("theirs")
        first = theirs(subject="Which?", options=["a", "b"], params={"n": 1})
        second = theirs(subject="Sure?", options=["yes"])
        return [first["chosen_options"], first["params_input"], second["chosen_options"]]

    def talk() -> Any:
        ran.append("ours")
        first = ask("Which?", options=["a", "b"], form={"n": 1})
        second = ask("Sure?", options=["yes"])
        return [list(first.chosen_options), first.form, list(second.chosen_options)]

    for each in (made(talk_theirs, task), made(talk, task.asking)):
        first = driver.start(each)
        second = resume(driver, each, first, build_event("b", n=2))
        assert (first.state, second.state) == (SUSPENDED, SUSPENDED)
        assert driver.supervisor.row.subject == "Sure?"
        assert resume(driver, each, second, build_event("yes")).state == "success"
        assert driver.supervisor.xcom("talk") == [["b"], {"n": 2}, ["yes"]]
    assert ran == ["theirs"] * 3 + ["ours"] * 3


def test_a_bad_answer_asks_again(driver: Driver) -> None:
    """``request_input()`` fails the task instead."""
    form = {"n": Param(5, type="integer", minimum=3)}
    there = made(lambda: theirs(subject="How many?", options=["OK"], params=form), task)
    here = made(lambda: ask("How many?", form=form).form, task.asking)
    ends = [resume(driver, each, driver.start(each), build_event("OK", n=1)).state for each in (there, here)]
    assert ends == ["up_for_retry", SUSPENDED]


def test_a_field_without_a_default_is_asked_for(driver: Driver) -> None:
    """``request_input()`` cannot create such a request."""
    from airflow.sdk.execution_time.comms import _RequestFrame

    form = {"n": Param(type="integer")}
    driver.start(made(lambda: theirs(subject="How many?", options=["OK"], params=form), task))
    with pytest.raises(NotImplementedError, match="ArgNotSet"):
        _RequestFrame(id=1, body=driver.supervisor.row.model_dump()).as_bytes()
    driver.start(made(lambda: ask("How many?", form=form).form, task.asking))
    assert _RequestFrame(id=1, body=driver.supervisor.row.model_dump()).as_bytes()


def test_a_question_may_be_asked_twice(driver: Driver) -> None:
    """``request_input()`` requires a key for each."""
    there = made(lambda: [theirs(subject="More?", options=["no"]) for _ in range(2)], task)
    here = made(lambda: [ask("More?", options=["no"]).choice for _ in range(2)], task.asking)
    ends = [resume(driver, each, driver.start(each), build_event("no")).state for each in (there, here)]
    assert ends == ["up_for_retry", SUSPENDED]


def test_the_function_may_catch_a_timeout(driver: Driver) -> None:
    """``request_input()`` fails the task before the function runs again."""

    def talk_theirs() -> str:
        try:
            return str(theirs(subject="Anybody?", options=["yes"], timeout=timedelta(hours=1)))
        except standard.HITLTimeoutError:
            return "nobody"

    def talk() -> str:
        try:
            return ask("Anybody?", options=["yes"], response_timeout=timedelta(hours=1)).choice
        except ours.HumanTimeout:
            return "nobody"

    both = (made(talk_theirs, task), made(talk, task.asking))
    ends = [resume(driver, each, driver.start(each), TIMEOUT).state for each in both]
    assert ends == ["up_for_retry", "success"]


def test_a_retry_keeps_the_answers(driver: Driver) -> None:
    """``request_input()`` starts over. ``once()`` calls are not repeated either."""
    charged: list[str] = []

    def charge() -> str:
        charged.append("card")
        return "receipt"

    there = made(lambda: theirs(subject="Which?", options=["a"]) is not None, task)
    here = made(lambda: once("charge", charge) and ask("Which?", options=["a"]).choice, task.asking)
    answer = {"chosen_options": ["a"], "respondent": ADA, "responded_at": WHEN.isoformat(), "stands": True}
    answer["digest"] = driver.start(here).handoff["digest"]
    # Simulate the plugin's responses.
    driver.supervisor.xcoms["talk", -1, "handoff_past_events_after_try_0"] = {"events": [answer]}
    if done := driver.supervisor.xcom("talk", "handoff_once"):  # Airflow 3.3+ uses the task state store.
        driver.supervisor.xcoms["talk", -1, "handoff_done_after_try_0"] = [done]
    driver.try_number = 2
    results = [driver.start(each) for each in (there, here)]
    assert [result.state for result in results] == [SUSPENDED, "success"], results[1].error
    assert charged == ["card"]


def test_only_request_input_works_in_any_python_task(driver: Driver) -> None:
    """``ask()`` raises a clear error outside ``@task.asking``."""
    there = made(lambda: theirs(subject="Go on?", options=["yes"]) is not None, task.short_circuit)
    assert driver.start(there).state == SUSPENDED
    refused = driver.start(made(lambda: ask("Go on?"), task.short_circuit))
    assert "@task.asking" in str(refused.error)
