"""Requests that combine several features, each followed by a payment."""

import os
from datetime import UTC, datetime, timedelta
from pathlib import Path

from airflow.sdk import DAG, task, task_group

from airflow_handoff.decorators import ask
from airflow_handoff.notifications.builder import build_notifications
from airflow_handoff.operators.callback import ExternalCallbackOperator
from airflow_handoff.operators.hitl import (
    ApprovalOperator,
    ApprovalSummaryOperator,
    EscalationStep,
    Group,
    HITLOperator,
)

YEARLY = {"schedule": "0 0 1 1 *", "start_date": datetime(2020, 1, 1, tzinfo=UTC)}
#: The approvals of each Dag, in sequence. The test builds native Dags from the same arguments.
APPROVALS = {
    "distinct_from": {"review": {}, "ask": {"distinct_from": ["review"]}},
    "backfill": {"ask": {"allow_self_approval": False}},
    "reassign": {"ask": {"assigned_users": ["ada", "gone"]}},
    "empty_assignees": {"ask": {"assigned_users": "{{ dag_run.conf.get('approver', '') }}"}},
    "bulk_mark": {"ask": {}},
    "listed_twice": {"ask": {"assigned_users": ["role:Op", "olaf", "ada"], "required_approvals": "all"}},
    "delegate_for_two": {
        "ask": {
            "groups": [{"name": "sre", "users": ["ada", "erin"]}, {"name": "security", "users": ["finn"]}]
        }
    },
    "inbox": {"ask": {"assigned_users": ["ada"], "escalation": [{"after": 86400, "users": ["bob"]}]}},
}
OBJECTS = {
    "groups": Group,
    "escalation": lambda after, users: EscalationStep(after=timedelta(seconds=after), users=users),
}
pay = task(task_id="pay")(lambda: None)


def append(context, line):
    """Add a line to a file that the test reads."""
    with Path(os.environ["AIRFLOW_HOME"], context["ti"].dag_id).open("a") as file:
        file.write(f"{line}\n")


def keep_link(context):
    """Store the signed link."""
    for notification in build_notifications(context, {"dora": "dora"}):
        append(context, notification.link)


for name, approvals in APPROVALS.items():
    with DAG(f"python_{name}", **(YEARLY if name == "backfill" else {})):
        last = pay()
        for task_id, arguments in reversed(approvals.items()):
            objects = {
                key: [OBJECTS[key](**one) for one in arguments[key]] for key in OBJECTS.keys() & arguments
            }
            last = last << ApprovalOperator(task_id=task_id, subject="Pay?", **arguments | objects)

with DAG("python_new_account"):
    policy = {"assigned_users": ["dora", "ada"], "required_approvals": 2, "signed_links": True}
    ApprovalOperator(task_id="ask", subject="Pay?", notifiers=keep_link, **policy) >> pay()

with DAG("python_questions"):

    @task.asking(task_id="ask", assigned_users=["ada"])
    def questions():
        ask("Details?", assigned_users=["bob"])
        ask("Pay?")

    questions() >> pay()

with DAG("python_mark_summary"):
    ApprovalOperator(task_id="ask", subject="Pay?") >> ApprovalSummaryOperator(task_id="summary") >> pay()

with DAG("python_mark_gate"):

    @task_group
    def rounds():
        HITLOperator(task_id="ask", subject="Pay?", options=["Accept", "Revise"])

    def accepted(*, loop):
        return loop.result["chosen_options"] == ["Accept"]

    if hasattr(rounds, "loop"):
        rounds.loop(max_iterations=2, until=accepted) >> pay()

for name in ("repeated_callback", "early_callback"):
    with DAG(f"python_{name}"):
        ExternalCallbackOperator(task_id="ask") >> pay()

with DAG("python_callback_reminder"):
    (
        ExternalCallbackOperator(
            task_id="ask",
            remind_after=timedelta(seconds=5),
            response_timeout=timedelta(hours=1),
            notifiers=lambda context: append(context, context.get("handoff", {}).get("event")),
        )
        >> pay()
    )
