"""An approval that opens only after a failed check is not bypassed by that check."""

from __future__ import annotations

import pytest
from airflow.sdk import DAG
from tests.unit.hitl.guards.dags import ask, step

from airflow_handoff._checks.joins import find_early_joins, find_joins_after_rejection
from airflow_handoff._checks.prediction import CheckedDag


def list_reported_joins(edges, **rules):
    """Check a Dag in which ``publish`` runs after ``ask`` or another parent."""
    rules["publish"] = "one_success"
    pairs = [edge.split(">") for edge in f"{edges} ask>publish".split()]
    with DAG("d") as dag:
        for name in sorted({name for pair in pairs for name in pair}):
            (ask if name == "ask" else step)(name)
            dag.get_task(name).trigger_rule = rules.get(name, "all_success")
    for parent, child in pairs:
        dag.get_task(parent) >> dag.get_task(child)
    checked = CheckedDag(dag)
    return [task.task_id for task, _ in (*find_early_joins(checked), *find_joins_after_rejection(checked))]


@pytest.mark.parametrize(
    ("edges", "rules"),
    [
        ("check>ask check>publish", {"ask": "one_failed"}),
        ("check>ask check>publish", {"ask": "all_failed"}),
        ("check>ask check>publish", {"ask": "all_skipped"}),
        ("check>report report>ask check>publish", {"report": "one_failed"}),
        ("load>check load>ask check>ask check>publish", {"ask": "one_failed"}),
        ("a>ask b>ask a>passed b>passed passed>publish", {"ask": "one_failed"}),
    ],
)
def test_an_override_has_no_finding(edges, rules):
    assert list_reported_joins(edges, **rules) == []


@pytest.mark.parametrize("edges", ["a>ask b>ask a>publish b>publish", "load>check check>ask load>publish"])
def test_a_parent_that_may_have_succeeded_is_reported(edges):
    assert list_reported_joins(edges, ask="one_failed") == ["publish"]
