"""The cost of a task or a request does not grow with the site's history, or with the size of its run."""

from __future__ import annotations

import contextlib
import os
import re
from datetime import timedelta
from unittest import mock

import pytest
from airflow.models import TaskInstance
from airflow.sdk import task, task_group
from airflow.utils.session import create_session
from airflow.utils.state import State
from dev import history
from dev.payments import Payments, add_step, invoices, pay, review
from dev.plans import format_plan, record_statements
from sqlalchemy import update
from tests.model.retried_requests import RETRY, Asking, build_retried_operator
from tests.model.reviews import Review
from tests.model.roles import add_user
from tests.model.run import Forms, Run
from tests.model.scenarios import CALLBACK, RESULT_QUORUM, Scenario

from airflow_handoff._store import history as history_store
from airflow_handoff.compat.versions import HAS_REGIONS
from airflow_handoff.operators.hitl import ApprovalOperator, ApprovalSummaryOperator

pytestmark = [
    pytest.mark.versioned,
    pytest.mark.skipif(os.environ.get("HANDOFF_DATABASE") != "postgresql", reason="reads PostgreSQL's plans"),
]

#: For one statement. The history has 1,000 runs, and 10,000 or more of everything else.
MAX_ROWS, MAX_BLOCKS = 300, 300


def add_group(items):
    @task_group
    def settle(invoice):
        pay(review(invoice))

    settle.expand(invoice=items)


def fail_unfinished_tasks():
    """PostgreSQL may also read the small index of waiting tasks, so end those that other tests have left."""
    is_unfinished = TaskInstance.state.not_in(list(State.finished))
    with create_session(scoped=False) as session:
        session.execute(update(TaskInstance.__table__).where(is_unfinished).values(state="failed"))


@pytest.fixture(scope="module")
def batch(airflow, database_url):
    """A Dag with 200 days of batches, on a site with four more like it."""
    fail_unfinished_tasks()
    run = Payments(airflow, lambda: add_group([*"ABCDEFGHIJ"]))
    for index in range(10):
        run.answer("settle.review", "Approve", index=index)
    history.add_history(database_url, run.dag_id, dags=4, days=200)
    yield run
    history.delete_history(database_url)


@contextlib.contextmanager
def assert_no_scans():
    with record_statements() as statements:
        yield
    assert statements
    scans = {
        statement.origin: f"{statement.blocks} blocks\n{format_plan(statement.plan)}"
        for statement in statements
        if statement.rows_read > MAX_ROWS or statement.blocks > MAX_BLOCKS
    }
    assert not scans, "\n\n".join(f"{origin}: {plan}" for origin, plan in scans.items())


def open_page(run, task_id, index=-1):
    """Load a request's page, and send its polls."""
    query = f"dag_id={run.dag_id}&run_id={run.path.rpartition('/')[2]}&task_id={task_id}&map_index={index}"
    for path in ("answer", "progress"):
        assert run.airflow.call("ada", "GET", f"/handoff/{path}?{query}").status_code == 200


def test_an_item_of_a_batch_reads_only_its_run(batch):
    """Other tests have made the run ID R so common that PostgreSQL would expect hundreds of instances."""
    runs_path = batch.path.removesuffix("/R")
    batch.path = f"{runs_path}/today"
    batch.paid.clear()
    with assert_no_scans():
        batch.call("rita", "POST", runs_path, dag_run_id="today", logical_date=None)
        batch.answer("settle.review", "Reject", index=0)
        open_page(batch, "settle.review", 1)
        batch.answer("settle.review", "Approve", index=1)
        open_page(batch, "settle.review", 1)
        batch.clear(["settle.review", 0], ["settle.pay", 0], dag_run_id="today")
        batch.answer("settle.review", "Approve", index=0)
    assert batch.paid == ["B", "A"]


@pytest.mark.usefixtures("batch")
def test_votes_retries_and_clears_read_only_their_run(airflow):
    with assert_no_scans():
        run = Run(airflow, RESULT_QUORUM)
        run.advance()
        open_page(run, "ask")
        assert run.answer("ada", quantity=2, channel="link").status_code < 400
        assert run.advance(kill_after=2)
        open_page(run, "ask")
        assert run.answer("bob", channel="page").status_code < 400
        run.advance()
        open_page(run, "ask")
        run.clear()
        run.advance()
        assert run.answer("cleo", channel="slack").status_code == 200
        run.advance()
        airflow.clock.shift(timedelta(days=2))
        run.advance()
    assert [values["quantity"] for values in run.received] == [2]


@pytest.mark.usefixtures("batch")
@pytest.mark.parametrize("scenario", [CALLBACK, Scenario("task.asking", "OK")], ids=str)
def test_callbacks_and_conversations_read_only_their_run(airflow, scenario):
    with assert_no_scans():
        run = Run(airflow, scenario)
        run.approve()
    assert run.state("pay") == "success"


@pytest.mark.usefixtures("batch")
def test_a_record_and_an_export_read_only_their_dag(airflow):
    run = Asking(airflow, build_retried_operator)
    run.approve_and_lose_worker("ada")
    run.approve("bob")
    paths = [
        run.url.replace("/answer", "/record"),
        f"/handoff/v1/audit?dag_id={run.dag_id}&full=true&rows=true",
    ]
    for _ in ("before", "after deleting the run"):
        with assert_no_scans():
            responses = [airflow.call("admin", "GET", path).raise_for_status() for path in paths]
        assert "Alpha" in responses[0].text
        run.call("rita", "DELETE", run.path)


@pytest.mark.usefixtures("batch")
def test_a_status_and_the_event_logs_read_only_their_dag(airflow):
    run = Payments(airflow, lambda: add_group([*"AB"]))
    run.answer("settle.review", "Approve", index=0)
    auditor = f"auditor_of_{run.dag_id}"
    add_user(airflow, auditor, "Auditor", dags=f"DAG:{run.dag_id}")
    for path in (f"/handoff/v1/dags/{run.dag_id}/runs/R", f"/api/v2/eventLogs?dag_id={run.dag_id}"):
        with assert_no_scans():
            airflow.call(auditor, "GET", path).raise_for_status()


@pytest.mark.usefixtures("batch")
def test_a_timeout_after_a_retry_reads_only_its_dag(airflow):
    with assert_no_scans():
        run = Review(airflow, "A", on_timeout="auto_approve", response_timeout=timedelta(hours=1), **RETRY)
        airflow.clock.shift(timedelta(hours=2))
        assert airflow.advance(run.dag_id, kill_after=1)
        airflow.clock.shift(timedelta(hours=2))
        airflow.advance(run.dag_id)
        history_store.has_entries_without_dag()
    assert run.paid == ["A"]


@pytest.mark.full
@pytest.mark.usefixtures("batch")
def test_chained_stages_and_marks_read_only_their_run(airflow):
    def build():
        ask = ApprovalOperator(task_id="ask", subject="Start?")
        items = invoices()
        task.branch(task_id="route")(lambda: "ask")() >> ask >> items
        approved = review.override(task_id="second").expand(invoice=review.expand(invoice=items))
        pay.expand(value=approved)
        approved >> ApprovalSummaryOperator(task_id="summary") >> add_step("report")

    with assert_no_scans():
        run = Payments(airflow, build)
        assert run.mark("ask", user="admin").is_success
        for index, option in enumerate(["Reject", "Approve", "Reject"]):
            run.answer("review", option, index=index)
        open_page(run, "second", 0)
        run.answer("second", "Approve", index=0)
        run.mark("report", "failed")
    assert run.paid == ["B"]


@pytest.mark.skipif(not HAS_REGIONS, reason="loops require Airflow 3.4")
@pytest.mark.usefixtures("batch")
def test_a_loop_reads_only_its_run(airflow):
    @task_group
    def rounds():
        pay(review("A"))

    with assert_no_scans():
        run = Payments(airflow, lambda: rounds.loop(max_iterations=2))
        for _ in range(2):
            open_page(run, "rounds.review")
            path = f"/handoff/v1/dags/{run.dag_id}/runs/R/answer/rounds.review"
            assert run.call("ada", "POST", path, options=["Approve"]).is_success
    assert run.paid == ["A", "A"]


def start_batch(airflow, build, task_id):
    """Create a run, and open the request of its first item. Its other tasks run only on demand."""
    with mock.patch.object(airflow, "advance"):
        run = Payments(airflow, build)
    airflow.schedule(run.dag_id)
    airflow.execute(airflow.task_instance(run.dag_id, task_id, 0))
    return run


def approve_items(run, database_url, task_id, indexes):
    """Approve the first item, and copy that to others."""
    with mock.patch.object(run.airflow, "advance"):
        run.answer(task_id, "Approve", index=0)
    run.airflow.schedule(run.dag_id)
    run.airflow.execute(run.airflow.task_instance(run.dag_id, task_id, 0))
    history.repeat_first_item(database_url, run.dag_id, task_id, indexes)


@pytest.mark.usefixtures("batch")
def test_a_task_after_many_approvals_reads_each_only_a_few_times(airflow, database_url):
    items = 60

    def build():
        review.expand(invoice=[*range(items)]) >> pay.override(trigger_rule="none_failed")("A")

    run = start_batch(airflow, build, "review")
    approve_items(run, database_url, "review", range(1, items - 1))
    with record_statements() as statements:
        run.call("admin", "PATCH", f"{run.path}/taskInstances/review/{items - 1}", new_state="success")
    assert run.paid == ["A"]
    assert any("read_closing_entries" in statement.origin for statement in statements)
    worst = max(statements, key=lambda statement: statement.rows_read)
    assert worst.rows_read <= 20 * items, f"{worst.origin}\n{format_plan(worst.plan)}"


def add_two_stages(items):
    review.expand(invoice=review.override(task_id="first").expand(invoice=items))


def count_rows_of_bulk_answer(airflow, database_url, shape, items, answers):
    """Approve requests in the inbox, and return how many rows Handoff's statements return for that."""
    if shape == "group":
        task_id = "settle.review"
        run = start_batch(airflow, lambda: add_group([*range(items)]), task_id)
    else:
        task_id = "review"
        run = start_batch(airflow, lambda: add_two_stages([*range(items)]), "first")
        approve_items(run, database_url, "first", range(1, items))
        airflow.schedule(run.dag_id)
        airflow.execute(airflow.task_instance(run.dag_id, task_id, 0))
    history.repeat_first_item(database_url, run.dag_id, task_id, range(1, items))
    inbox = airflow.call("ada", "GET", f"/handoff/inbox?dag={run.dag_id}&per_page=200").text
    action, values = next(form for form in Forms(inbox).forms if "mark" in form[1])
    selections = re.findall('name="request" value="(.*?)"', inbox)[:answers]
    with record_statements() as statements:
        airflow.call("ada", "POST", action, data=values | {"option": "Approve", "request": selections})
    saved = airflow.call("admin", "GET", f"{run.path}/hitlDetails?response_received=true&task_id={task_id}")
    assert saved.json()["total_entries"] == answers
    airflow.call("admin", "DELETE", run.path.removesuffix("/dagRuns/R"))
    return sum(statement.rows_returned for statement in statements)


@pytest.mark.parametrize("shape", ["group", "two stages"])
@pytest.mark.parametrize(
    ("answers", "sizes"), [(3, (5, 20)), pytest.param(200, (220, 1_000), marks=pytest.mark.full)], ids=str
)
def test_a_bulk_answer_returns_no_more_rows_in_a_larger_run(airflow, database_url, shape, answers, sizes):
    small, large = (count_rows_of_bulk_answer(airflow, database_url, shape, size, answers) for size in sizes)
    assert large <= small
