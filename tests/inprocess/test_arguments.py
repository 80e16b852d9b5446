"""The ``human`` fixture runs a task with each of its arguments, although it has no API server plugin."""

from __future__ import annotations

from datetime import timedelta

import pytest
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import DAG, task
from tests.unit.operators.site_settings import SUBJECTS, USERS, get_example

from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators.hitl import ApprovalOperator

#: The answer that lets each operator succeed. An argument is tested with the first that has it.
OPTIONS = {
    "HITLBranchOperator": "pay",
    "ApprovalOperator": "Approve",
    "approval": "Approve",
    "asking": "OK",
    "ExternalCallbackOperator": None,
}
APPROVAL_ONLY = (
    "groups",
    "max_rounds",
    "on_reject",
    "required_approvals",
    "required_rejections",
    "revise",
    "supersede",
)
OPERATOR_BY_ARGUMENT = {
    name: operator for operator in reversed(OPTIONS) for name in SUBJECTS[operator].list_arguments()
} | dict.fromkeys(APPROVAL_ONLY, "ApprovalOperator")


@pytest.mark.parametrize(
    "name",
    [
        pytest.param(name, marks=[] if name == "supersede" else [pytest.mark.full])
        for name in sorted(OPERATOR_BY_ARGUMENT)
    ],
)
def test_the_fixture_supports_the_argument(human, name):
    """With ``supersede``, it acts as if there were no newer run."""
    operator = OPERATOR_BY_ARGUMENT[name]
    value, others = get_example(SUBJECTS[operator], name)
    setting = {name: "first" if name == "distinct_from" else value}
    with DAG("arguments") as dag:
        subject = SUBJECTS[operator]
        arguments = {"task_id": "ask", **subject.required, **others, **setting}
        if subject.function:
            ask = getattr(task, operator)(**arguments)(subject.function)()
        else:
            ask = subject.operator_class(**arguments)
        ask >> [EmptyOperator(task_id="pay"), EmptyOperator(task_id="wait")]
        if name == "distinct_from":
            ApprovalOperator(task_id="first", subject="Order?") >> ask
            human.will("first", "Approve", by="dan")
    if OPTIONS[operator] is None:
        human.will_call_back("ask", {})
    else:
        for user in USERS[: 2 if name in ("groups", "required_approvals") else 1]:
            human.will("ask", OPTIONS[operator], by=user, comment="Checked")
    run = human.run(dag, started_by="rita")
    assert run.state == "success", run


@pytest.mark.parametrize(
    ("notifier", "state"),
    [(RequestMail(), "success"), pytest.param(lambda _: 1 / 0, "failed", marks=pytest.mark.full)],
)
def test_a_missing_connection_does_not_keep_a_timeout_from_approving(human, notifier, state):
    """A bug in a notifier does, as in production."""
    with DAG("unannounced") as dag:
        ApprovalOperator(
            task_id="ask",
            subject="Pay?",
            assigned_users="ada@example.org",
            notifiers=notifier,
            defaults="Approve",
            response_timeout=timedelta(seconds=90),
        )
    human.will_time_out("ask")
    assert human.run(dag).state == state
