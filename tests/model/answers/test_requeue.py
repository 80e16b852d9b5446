"""The scheduler queues a resumed request again if no worker could start it."""

from __future__ import annotations

import inspect
from datetime import UTC, datetime, timedelta
from functools import partial
from types import SimpleNamespace

import pytest
from airflow.executors.base_executor import BaseExecutor
from airflow.jobs.job import Job
from airflow.jobs.scheduler_job_runner import SchedulerJobRunner
from airflow.models.taskinstance import TaskInstance
from airflow.providers.standard.operators.hitl import ApprovalOperator
from airflow.utils.session import create_session
from dev.payments import Payments
from sqlalchemy import delete
from tests.model.reviews import Review

from airflow_handoff._airflow import requeue

pytestmark = pytest.mark.compat
QUORUM = {"required_approvals": 2, "assigned_users": ["ada", "bob"]}
AUTO_APPROVE = {"on_timeout": "auto_approve", "response_timeout": timedelta(minutes=20)}


class Scheduler:
    """The scheduler's part in a start that fails."""

    def __init__(self, run):
        self.run, self.airflow, self.executor = run, run.airflow, BaseExecutor()
        self.requeuer = requeue.Requeuer()

    def queue(self, job_id=1):
        """Queue the scheduled task, and return it."""
        (ti,) = self.airflow.schedule(self.run.dag_id)
        with create_session() as session:
            queued = session.get(TaskInstance, ti.id)
            queued.state, queued.queued_dttm, queued.queued_by_job_id = (
                "queued",
                datetime.now(UTC),
                job_id,
            )
        return ti

    def fail_start(self):
        """Report that the scheduled task has failed, and return whether that is left to Airflow."""
        ti = self.queue()
        self.executor.fail(
            self.executor.get_task_key(ti) if hasattr(self.executor, "get_task_key") else ti.key
        )
        self.wait(0)
        return bool(self.executor.get_event_buffer())

    def wait(self, seconds):
        """Run the loop after this time."""
        self.airflow.clock.shift(timedelta(seconds=seconds))
        self.requeuer.process_events(self.executor, job_id=1)


class KubernetesExecutor(BaseExecutor):
    """Records the tasks whose pods it would delete."""

    revoked = ()

    def revoke_task(self, *, ti):
        self.revoked += (ti.task_id,)


@pytest.fixture
def start_scheduler(monkeypatch):
    """Starts Airflow's scheduler as the plugin extends it, without its loop."""
    runner_class = type("Runner", (SchedulerJobRunner,), {})
    monkeypatch.setattr("airflow.jobs.scheduler_job_runner.SchedulerJobRunner", runner_class)
    requeue.wrap_scheduler()

    def start():
        executor = KubernetesExecutor()
        job = Job(job_type="SchedulerJob", state="running")
        with create_session(scoped=False) as session:
            session.add(job)
        job.executors = [executor]  # Airflow 3.1 takes them from the job.
        has_argument = "executors" in inspect.signature(SchedulerJobRunner).parameters
        runner = runner_class(job, **({"executors": [executor]} if has_argument else {}))
        runner.read_reports = partial(
            runner_class._process_executor_events.handoff_requeuer.process_events, executor, job.id
        )
        return runner

    yield start
    with create_session() as session:
        session.execute(delete(Job))


def replace_scheduler(run, start_scheduler, state="queued"):
    """Let a scheduler die with the task that it has queued, and return its successor."""
    ti = Scheduler(run).queue(start_scheduler().job.id)
    with create_session() as session:
        session.get(TaskInstance, ti.id).state = state
    run.airflow.clock.shift(timedelta(minutes=1))
    successor = start_scheduler()
    successor.adopt_or_reset_orphaned_tasks()
    successor.read_reports()
    return successor


def vote(run, user, task_id="review"):
    path = f"{run.path}/taskInstances/{task_id}/-1/hitlDetails"
    run.airflow.call(user, "PATCH", path, json={"chosen_options": ["Approve"]}).raise_for_status()


def test_a_reminder_is_queued_again_after_thirty_seconds(airflow):
    run = Review(airflow, "Pay", remind_after=timedelta(minutes=10), **QUORUM)
    run.approve("ada")
    scheduler = Scheduler(run)
    scheduler.wait(601)
    assert not scheduler.fail_start()
    scheduler.wait(20)
    assert run.state("review") == "queued"
    scheduler.wait(10)
    airflow.advance(run.dag_id)
    run.approve("bob")
    assert (run.paid, airflow.task_instance(run.dag_id, "review").try_number) == (["Pay"], 1)


def test_a_start_is_repeated_for_one_hour_of_each_outage(airflow):
    run = Review(airflow, "Pay", **QUORUM)
    scheduler = Scheduler(run)
    vote(run, "ada")
    assert not scheduler.fail_start()
    scheduler.wait(3000)
    airflow.advance(run.dag_id)
    vote(run, "bob")
    for _ in range(2):
        assert not scheduler.fail_start()
        scheduler.wait(1800)
    assert scheduler.fail_start()


@pytest.mark.parametrize(("voters", "is_left"), [([], True), (["ada"], True), (["ada", "bob"], False)])
def test_an_undecided_request_is_left_to_airflow_at_its_deadline(airflow, voters, is_left):
    run = Review(airflow, "Pay", remind_after=timedelta(minutes=10), **QUORUM, **AUTO_APPROVE)
    for user in voters:
        airflow.advance(run.dag_id)
        vote(run, user)
    scheduler = Scheduler(run)
    scheduler.wait(601)
    assert not scheduler.fail_start()
    scheduler.wait(600)
    assert scheduler.fail_start() == is_left


def test_a_task_that_was_marked_during_its_pause_keeps_its_state(airflow):
    run = Review(airflow, "Pay")
    vote(run, "ada")
    scheduler = Scheduler(run)
    scheduler.fail_start()
    run.mark("review", "failed")
    scheduler.wait(30)
    assert run.state("review") == "failed"


def test_a_request_of_another_provider_is_left_to_airflow(airflow):
    run = Payments(airflow, lambda: ApprovalOperator(task_id="ask", subject="Pay?"))
    vote(run, "ada", "ask")
    assert Scheduler(run).fail_start()


def test_votes_survive_the_restart_of_the_scheduler_that_queued_their_task(airflow, start_scheduler):
    run = Review(airflow, "Pay", **QUORUM)
    run.approve("ada")
    vote(run, "bob")
    for _ in range(2):
        replace_scheduler(run, start_scheduler)
    airflow.advance(run.dag_id)
    assert (run.paid, airflow.task_instance(run.dag_id, "review").try_number) == (["Pay"], 1)


@pytest.mark.parametrize(("on_timeout", "is_adopted"), [("reject", True), ("auto_approve", False)])
def test_an_overdue_orphan_is_adopted_unless_its_timeout_would_approve(
    airflow, start_scheduler, on_timeout, is_adopted
):
    run = Review(airflow, "Pay", on_timeout=on_timeout, response_timeout=timedelta(minutes=20))
    airflow.clock.shift(timedelta(minutes=21))
    replace_scheduler(run, start_scheduler)
    assert (run.state("review") == "scheduled") == is_adopted


@pytest.mark.parametrize("is_adopted", [True, False])
def test_worker_of_a_stopped_scheduler_may_start_an_adopted_request_first(
    airflow, start_scheduler, is_adopted
):
    """The successor's worker is then refused, and reports a failure."""
    run = Review(airflow, "Pay")
    vote(run, "ada")
    successor = replace_scheduler(run, start_scheduler) if is_adopted else start_scheduler()
    ti = Scheduler(run).queue(successor.job.id)
    with create_session() as session:
        session.get(TaskInstance, ti.id).state = "running"
    (executor,) = successor.job.executors
    executor.fail(executor.get_task_key(ti) if hasattr(executor, "get_task_key") else ti.key)
    successor.read_reports()
    assert bool(executor.get_event_buffer()) != is_adopted
    airflow.execute(ti)
    airflow.advance(run.dag_id)
    assert run.paid == ["Pay"]


def test_airflow_resets_an_orphan_that_has_started_or_belongs_to_another_provider(airflow, start_scheduler):
    started = Review(airflow, "Pay")
    vote(started, "ada")
    replace_scheduler(started, start_scheduler, "running")
    standard = Payments(airflow, lambda: ApprovalOperator(task_id="ask", subject="Pay?"))
    vote(standard, "ada", "ask")
    replace_scheduler(standard, start_scheduler)
    assert (started.state("review"), standard.state("ask")) == (None, None)


@pytest.mark.parametrize(("is_standard", "minutes"), [(False, 77), (True, 33)])
def test_a_request_that_no_worker_fetches_is_queued_again_for_an_hour(
    airflow, start_scheduler, is_standard, minutes
):
    """An Edge worker reports no failure, so the task looks stuck."""
    standard = partial(ApprovalOperator, task_id="review", subject="Pay?")
    run = Payments(airflow, standard) if is_standard else Review(airflow, "Pay")
    vote(run, "ada")
    runner, waited_minutes = start_scheduler(), 0
    while run.state("review") != "failed" and waited_minutes < 120:
        Scheduler(run).queue(runner.job.id)
        airflow.clock.shift(timedelta(minutes=11))
        waited_minutes += 11
        runner._handle_tasks_stuck_in_queued()
    assert waited_minutes == minutes


def test_the_pod_of_a_failed_start_is_deleted(airflow):
    run = Review(airflow, "Pay")
    vote(run, "ada")
    scheduler = Scheduler(run)
    scheduler.executor = KubernetesExecutor()
    assert (scheduler.fail_start(), scheduler.executor.revoked) == (False, ("review",))


def test_a_changed_scheduler_is_left_alone(monkeypatch):
    def process(self, executors, session): ...

    runner_class = SimpleNamespace(_process_executor_events=process)
    monkeypatch.setattr("airflow.jobs.scheduler_job_runner.SchedulerJobRunner", runner_class)
    requeue.wrap_scheduler()
    assert runner_class._process_executor_events is process
