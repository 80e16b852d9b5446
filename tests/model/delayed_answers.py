"""Hold and release delayed answers."""

from __future__ import annotations

from datetime import timedelta

import pytest
from tests.model.generated.concurrency import Call
from tests.model.run import Run
from tests.model.scenarios import QUORUM

MINUTE = timedelta(minutes=1)
CALLS = []


def start_pending_run(airflow, scenario=QUORUM, **arguments):
    """Return a run that waits for an answer."""
    run = Run(airflow, scenario, **arguments)
    run.advance()
    return run


def start_counting_run(airflow, **arguments):
    """Return a run whose task is about to count ada's approval."""
    run = start_pending_run(airflow, **arguments)
    assert run.answer("ada").status_code == 200
    return run


def prepare_answer(run, *arguments, **keywords):
    """Prepare an answer, which runs when its call is resumed."""
    CALLS.append(Call(lambda: run.answer(*arguments, **keywords)))
    return CALLS[-1]


def send_delayed_answer(run, *arguments, **keywords):
    """Send an answer that the server must delay."""
    call = prepare_answer(run, *arguments, **keywords)
    assert not call.resume(), call.result.result().text
    return call


def finish_answer(call):
    """Resume a delayed answer, and return its HTTP status."""
    assert call.resume(), "the answer is still delayed"
    code = call.result.result().status_code
    return 200 if code == 303 else code  # The answer page redirects.


@pytest.fixture(autouse=True)
def no_call_is_left():
    """Abort the answers that a test has left waiting."""
    yield
    while CALLS:
        CALLS.pop().abort()
