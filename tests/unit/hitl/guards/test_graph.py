"""What the API server reads from a serialized Dag."""

from __future__ import annotations

import json

import pytest
from airflow.sdk import BaseOperator, task
from tests.unit.hitl.guards.dags import ask, ask_each, each, graph_of, parsed, review_each, step

from airflow_handoff._supervisor.serialization import dump_dag
from airflow_handoff.hitl.guards import graph
from airflow_handoff.operators import hitl
from airflow_handoff.operators.callback import ExternalCallbackOperator


class SignOff(hitl.ApprovalOperator):
    template_fields = ("subject",)


class Tally(hitl.ApprovalSummaryOperator):
    pass


class ApprovalOperator(BaseOperator):
    """Another provider's operator with the same name."""

    template_fields = ("approval_key",)
    approval_key = "T-1"


KINDS = {
    "approval": (lambda: ask("it"), "decision"),
    "subclass": (lambda: SignOff(task_id="it", subject="Pay?"), "decision"),
    "mapped subclass": (lambda: SignOff.partial(task_id="it").expand(subject=["Pay?"]), "decision"),
    "mapped function": (lambda: task.approval(task_id="it")(lambda item: item).expand(item=[1]), "decision"),
    "branch": (
        lambda: hitl.HITLBranchOperator(task_id="it", subject="?", options=["a"]) >> step("a"),
        "decision",
    ),
    "choice": (
        lambda: hitl.HITLOperator(task_id="it", subject="?", options=["Approve", "Reject"]),
        "request",
    ),
    "callback": (lambda: ExternalCallbackOperator(task_id="it", subject="Paid?"), "request"),
    "summary": (lambda: hitl.ApprovalSummaryOperator(task_id="it"), "summary"),
    "subclass of a summary": (lambda: Tally(task_id="it"), "summary"),
    "same name": (lambda: ApprovalOperator(task_id="it"), None),
    "Airflow's branch": (lambda: task.branch(task_id="it")(lambda: None)(), None),
}


@pytest.mark.parametrize("name", KINDS)
def test_task_is_classified_by_what_it_does(name):
    build, expected = KINDS[name]
    assert graph_of(lambda: (build(), ask())).nodes["it"].kind == expected


def text(item):
    return str(item)


def test_order_of_keys_does_not_matter():
    """PostgreSQL sorts the keys of a JSON object."""

    def build():
        xs, ys = step("xs"), step("ys")
        ask_each(xs.map(text).zip(ys)) >> each("pay", region=ys, app=xs.concat(ys), mode=["live"])

    serialized = dump_dag(parsed(build)[0])
    for stored in (serialized, json.loads(json.dumps(serialized, sort_keys=True))):
        nodes = graph.read_graph(stored).nodes
        assert [(nodes[name].producers, nodes[name].source) for name in ("ask", "pay")] == [
            ({"xs", "ys"}, None)
        ] * 2
    assert graph_of(lambda: review_each(step("xs").map(text))).nodes["ask"].source == ("xs", "return_value")


CHANGES = {
    "version": ('"__version": 3', '"__version": 4'),
    "edges": ('"downstream_task_ids"', '"children_ids"'),
}


@pytest.mark.parametrize("change", CHANGES)
def test_unknown_format_is_an_error_only_with_approvals(change):
    def read(build):
        text = json.dumps(dump_dag(parsed(build)[0]))
        assert CHANGES[change][0] in text
        return graph.read_graph(json.loads(text.replace(*CHANGES[change])))

    assert read(lambda: step("load") >> step("pay")) is None
    with pytest.raises(graph.UnreadableDag):
        read(lambda: ask() >> step("pay"))


def test_dag_without_edges_may_name_its_tasks_in_options():
    found = graph_of(
        lambda: (hitl.HITLOperator(task_id="ask", subject="Which?", options=["pay"]), step("pay"))
    )
    assert found.upstream_deciders == {"ask": set(), "pay": set()}
