"""Which XComs of ordinary tasks only an Op may change."""

from __future__ import annotations

import pytest
from airflow.sdk import task, task_group
from tests.unit.guards.dags import graph_of

from airflow_handoff.hitl.guards import protection
from airflow_handoff.hitl.policy import ApprovalPolicy
from airflow_handoff.operators.hitl import ApprovalOperator

pytestmark = pytest.mark.compat


def ask(**arguments):
    return ApprovalOperator(**{"task_id": "ask", "subject": "Pay?"} | arguments)


def ask_each(**arguments):
    return ApprovalOperator.partial(task_id="ask", **arguments)


def ask_in_group(source):
    task_group(group_id="each")(lambda users: ask(assigned_users=users)).expand(users=source)


#: Each function adds a request that reads the task ``source``.
RULES = {
    "assignees": lambda source: ask(assigned_users=source),
    "one assignee": lambda source: ask(assigned_users=["ada", source]),
    "template": lambda source: source >> ask(assigned_users="{{ ti.xcom_pull('source') }}"),
    "quorum": lambda source: ask(required_approvals=source),
    "policy": lambda source: ask(policy=ApprovalPolicy(approve_if=source)),
    "policy with a function": lambda source: ask(approve_if=source, resolver=lambda name: [name]),
    "function": lambda source: task.approval(task_id="ask", approve_if=source)(lambda: 1)(),
    "partial": lambda source: ask_each(assigned_users=source).expand(subject=["Pay?"]),
    "expand": lambda source: ask_each(subject="Pay?").expand(assigned_users=source),
    "expand_kwargs": lambda source: ask_each().expand_kwargs(source),
    "mapped group": ask_in_group,
}
CONTENTS = {
    "subject": lambda source: ask(subject=source),
    "mapped subject": lambda source: ask_each().expand(subject=source),
    "argument": lambda source: task.approval(task_id="ask")(lambda value: value)(source),
    "user with the task's name": lambda source: source >> ask(assigned_users=["source"]),
}


def build_graph(add_request):
    return graph_of(lambda: add_request(task(task_id="source")(lambda: None)()))


@pytest.mark.parametrize("name", [*RULES, *CONTENTS])
def test_result_is_protected_if_it_is_a_rule(name):
    graph = build_graph((RULES | CONTENTS)[name])
    assert protection.is_xcom_protected(graph, "source", "return_value") == (name in RULES)
    assert not protection.is_xcom_protected(graph, "source", "remark")


def test_named_output_is_protected():
    graph = build_graph(lambda source: ask(assigned_users=source["owners"]))
    assert protection.is_xcom_protected(graph, "source", "owners")
