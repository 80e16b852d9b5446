"""The API server gives the name of a branch the same meaning as the task does."""

from __future__ import annotations

import json

import pytest
from airflow.sdk import TaskGroup
from tests.unit.hitl.guards.dags import ask, parsed, step

from airflow_handoff._schema.envelopes import list_serialized_tasks
from airflow_handoff._supervisor.serialization import dump_dag
from airflow_handoff.hitl.guards.graph import read_graph
from airflow_handoff.hitl.guards.rejections import plan_rejection
from airflow_handoff.hitl.task_rules import RECORD_FIELD
from airflow_handoff.operators.hitl import HITLBranchOperator

pytestmark = pytest.mark.compat


def build_graph(build, *, is_from_0_7=False):
    serialized = dump_dag(parsed(build)[0])
    for task in list_serialized_tasks(serialized):
        if is_from_0_7 and RECORD_FIELD in task:
            record = json.loads(task[RECORD_FIELD])
            task[RECORD_FIELD] = json.dumps(
                {name: value for name, value in record.items() if name not in ("kind", "branch_tasks")}
            )
    return read_graph(serialized)


def add_choice(options):
    with TaskGroup("eu"):
        choice = HITLBranchOperator(task_id="ask", subject="Which?", options=options)
        choice >> step("pay") >> step("book")
        with TaskGroup("refund") as refund:
            step("call") >> step("send")
    with TaskGroup("archive", prefix_group_id=False) as archive:
        step("copy")
    choice >> [refund, archive]


@pytest.mark.parametrize(
    ("name", "task_ids"),
    [("eu.pay", ["eu.pay"]), ("pay", ["eu.pay"]), ("refund", ["eu.refund.call"]), ("archive", ["copy"])],
)
@pytest.mark.parametrize("is_computed", [False, True])
def test_a_name_means_a_task_or_the_roots_of_a_group(name, task_ids, is_computed):
    graph = build_graph(lambda: add_choice(["{{ params.path }}" if is_computed else name]))
    assert graph.nodes["eu.ask"].find_branch_tasks(name) == task_ids


def test_an_option_can_name_a_task_further_downstream():
    graph = build_graph(lambda: add_choice(["eu.book"]))
    assert graph.nodes["eu.ask"].find_branch_tasks("eu.book") == ["eu.book"]


@pytest.mark.parametrize("is_from_0_7", [False, True])
def test_a_rejection_does_not_follow_a_task_of_the_same_name_in_another_group(is_from_0_7):
    def build():
        with TaskGroup("payment") as payment:
            step("notify")
        ask(on_reject="branch:notify") >> [step("notify"), payment]

    graph = build_graph(build, is_from_0_7=is_from_0_7)
    assert graph.nodes["ask"].rules.kind == "approval"
    assert plan_rejection(graph, "ask").skips.followed == {"notify"}


def test_a_task_from_0_7_has_its_relative_names():
    graph = build_graph(lambda: add_choice(["refund"]), is_from_0_7=True)
    assert graph.nodes["eu.ask"].find_branch_tasks("refund") == ["eu.refund.call"]
