"""Approvals under a policy: each Dag is one situation."""

from __future__ import annotations

import os
import signal
import time
from datetime import UTC, datetime, timedelta

from airflow.sdk import DAG, Variable, task

from airflow_handoff.operators.hitl import ApprovalOperator, ApprovalSummaryOperator

START = datetime(2026, 1, 1, tzinfo=UTC)


def note(context):
    """Write a notifier's input to the task log."""
    details = context.get("handoff", {"event": "asked"})
    print("NOTIFIED", details["event"], details.get("outcome"), details.get("by"), details.get("level"))  # noqa: T201


def crew(kind, name):
    """Resolve a group whose membership changes."""
    return Variable.get("policy_crew", default="alice").split()


@task
def work():
    """A downstream task."""


class DyingOnce(ApprovalOperator):
    """Its first worker dies of kill -9 while it handles the second vote."""

    def validate_chosen_options(self, chosen_options):
        """Die, in the first attempt."""
        if (
            self._execution.resumed_state is not None
            and self._execution.resumed_state.votes
            and self._execution.resumed_state.try_number == 1
        ):
            os.kill(os.getpid(), signal.SIGKILL)


class SlowToResume(ApprovalOperator):
    """Like a pod that is still starting, it counts no vote until a Variable named after the run exists."""

    def execute_complete(self, context, *args, **kwargs):
        """Wait for the Variable."""
        while not Variable.get(context["run_id"], default=None):
            time.sleep(1)
        return super().execute_complete(context, *args, **kwargs)


with DAG("policy_slow", schedule=None, start_date=START):
    SlowToResume(
        task_id="ask",
        subject="Pay?",
        required_approvals=3,
        params={"amount": 5},
        assigned_users=["alice", "bob", "carol", "admin", "operator", "mona@example.org"],
        signed_links=True,
    )

with DAG("policy_crowd", schedule=None, start_date=START):
    for quorum in (25, 40):
        ApprovalOperator(task_id=f"quorum_{quorum}", subject="Agreed?", required_approvals=quorum)

with DAG("policies_quorum", schedule=None, start_date=START):
    ask = ApprovalOperator(
        task_id="ask",
        subject="Release {{ run_id }}?",
        body="Version 7",
        required_approvals=2,
        assigned_users=["admin", "alice", "bob", "carol"],
        allow_self_approval=False,
        answered_notifiers=note,
    )
    ask >> work()

with DAG("policy_clock", schedule=None, start_date=START):
    # The timer starts with the test.
    begin = ApprovalOperator(task_id="begin", subject="Ready?")
    begin >> ApprovalOperator(
        task_id="ask", subject="Now?", notifiers=note, remind_after=timedelta(seconds=15)
    )
    for seconds in (60, 80, 100):
        begin >> ApprovalOperator(
            task_id=f"deadline_{seconds}",
            subject="Now?",
            response_timeout=timedelta(seconds=seconds),
            on_timeout="reject",
        )

with DAG("policy_people", schedule=None, start_date=START):
    # The Variable is in the environment of the campaign.
    ApprovalOperator(
        task_id="by_variable",
        subject="Who is finance?",
        assigned_users=["group:finance", "role:auditor"],
        resolver="variable:policy_people",
        required_approvals=2,
    )
    # Another Variable, which a test writes while this waits.
    ApprovalOperator(task_id="joined", subject="Who is new?", assigned_users="group:crew", resolver=crew)
    # This assignee has no account, so a delegate answers.
    ApprovalOperator(task_id="delegated", subject="While I am away?", assigned_users=["dora"])
    each = ApprovalOperator.partial(task_id="each").expand(subject=["a", "b", "c"])
    each >> ApprovalSummaryOperator(task_id="count", of="each", require="majority") >> work()

with DAG("policy_dying", schedule=None, start_date=START):
    for name, retries in {"ask": 1, "no_retries": 0}.items():
        DyingOnce(
            task_id=name,
            subject="Still there?",
            required_approvals=3,
            assigned_users=["alice", "bob", "carol"],
            cancelled_notifiers=note,
            retries=retries,
            retry_delay=timedelta(seconds=1),
        )
