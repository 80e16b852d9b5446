"""The scheduler queues a resumed request again if no worker could start it."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest
from airflow.executors.base_executor import BaseExecutor
from airflow.models.taskinstance import TaskInstance
from airflow.providers.standard.operators.hitl import ApprovalOperator
from airflow.utils.session import create_session
from dev.payments import Payments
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

    def fail_start(self):
        """Report that the scheduled task has failed, and return whether that is left to Airflow."""
        (ti,) = self.airflow.schedule(self.run.dag_id)
        with create_session() as session:
            queued = session.get(TaskInstance, ti.id)
            queued.state, queued.queued_dttm, queued.queued_by_job_id = (
                "queued",
                datetime.now(UTC),
                1,
            )
        self.executor.fail(
            self.executor.get_task_key(ti) if hasattr(self.executor, "get_task_key") else ti.key
        )
        self.wait(0)
        return bool(self.executor.get_event_buffer())

    def wait(self, seconds):
        """Run the loop after this time."""
        self.airflow.clock.shift(timedelta(seconds=seconds))
        self.requeuer.process_events(self.executor, job_id=1)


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


def test_a_changed_scheduler_is_left_alone(monkeypatch):
    def process(self, executors, session): ...

    runner_class = SimpleNamespace(_process_executor_events=process)
    monkeypatch.setattr("airflow.jobs.scheduler_job_runner.SchedulerJobRunner", runner_class)
    requeue.wrap_scheduler()
    assert runner_class._process_executor_events is process
