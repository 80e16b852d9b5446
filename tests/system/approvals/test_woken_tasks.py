"""A rejection counts while its task waits for a worker, and while that worker starts."""

from __future__ import annotations

from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from dev.mysql import run_mysql
from dev.stack import NEWEST, Stack
from dev.woken import DAGS, open_requests, read_approval_states, resize_pool, wait_for_approvals
from tests.system.conftest import Run

pytestmark = [pytest.mark.full, pytest.mark.needs("postgresql")]
RACES = 30
#: Airflow 3.3 and earlier fail a task that a timer wakes before its exit is reported, which load can delay.
REMINDER_SECONDS = 30


@pytest.fixture(scope="module")
def local_stack(airflow_version):
    """An Airflow whose Dags and pools the tests may change."""
    with Stack(airflow_version, DAGS, database="postgresql") as stack:
        yield stack


def set_paused(stack, is_paused):
    """Pause or unpause the Dag."""
    stack.client().patch("/api/v2/dags/reminded", json={"is_paused": is_paused}).raise_for_status()


def assert_nothing_is_paid(run, count):
    """Wait for the run, in which every approval must succeed and skip its payment."""
    assert run.wait_run(timeout=900) == "success", run.describe()
    states = Counter((task["task_id"], task["state"]) for task in run.task_instances())
    assert states == {
        ("list_items", "success"): 1,
        ("item.ask", "success"): count,
        ("item.pay", "skipped"): count,
    }


def race_with_workers(stack):
    """Reject each request as soon as the scheduler has queued its task for a reminder."""
    resize_pool(stack, 2)
    run = Run(
        stack, "reminded", stack.trigger("reminded", conf={"count": RACES, "remind_every": REMINDER_SECONDS})
    )
    responses = {}
    opened = set()

    def reject_starting_tasks():
        for index, state in read_approval_states(stack, run.dag_id, run.run_id).items():
            assert state != "failed", run.describe()
            if state == stack.suspended_state:
                opened.add(index)
            elif state in ("queued", "running") and index in opened and index not in responses:
                responses[index] = pool.submit(run.answer, "item.ask", "Reject", map_index=index)
        return len(responses) == RACES

    with ThreadPoolExecutor(RACES) as pool:
        stack.until("every task to be reminded", reject_starting_tasks, timeout=1800, every=0.3)
    assert [response.result().status_code for response in responses.values()] == [200] * RACES
    assert_nothing_is_paid(run, RACES)


@pytest.mark.parametrize("obstacle", ["pause", "full pool"])
def test_rejection_counts_while_the_task_cannot_start(local_stack, obstacle):
    """A reminder has woken the task."""
    run = Run(local_stack, "reminded", open_requests(local_stack, "reminded", 1, REMINDER_SECONDS))
    if obstacle == "pause":
        set_paused(local_stack, True)
    else:
        resize_pool(local_stack, 0)
    wait_for_approvals(local_stack, run.dag_id, run.run_id, ["scheduled"])
    response = local_stack.answer(run.dag_id, run.run_id, "item.ask", "Reject", map_index=0)
    set_paused(local_stack, False)
    resize_pool(local_stack, 1)
    assert response.status_code == 200, response.text
    assert_nothing_is_paid(run, 1)


def test_rejections_that_race_with_the_start_count(local_stack):
    """Each reaches a task that is queued, starting or running."""
    race_with_workers(local_stack)


@pytest.mark.parametrize(
    "variant",
    [
        "mysql",
        pytest.param("celery", marks=pytest.mark.needs("redis-server")),
    ],
)
def test_race_on_other_deployments(variant):
    """MySQL locks rows differently, and Celery keeps a task queued for longer."""
    with ExitStack() as services:
        if variant == "mysql":
            stack = Stack(NEWEST, DAGS, database=services.enter_context(run_mysql()), auth_manager="fab")
        else:
            stack = Stack(NEWEST, DAGS, database="postgresql", executor="CeleryExecutor")
        race_with_workers(services.enter_context(stack))
