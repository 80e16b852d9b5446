"""Which new children of a branch inherit a choice that was made in an earlier version of the Dag."""

from __future__ import annotations

import itertools

import pytest
from airflow.providers.standard.operators.python import BranchPythonOperator
from airflow.sdk import DAG
from tests.unit.hitl.guards.dags import ONE, ask, step

from airflow_handoff._supervisor.serialization import dump_dag
from airflow_handoff.hitl.guards.edits import OtherVersion, find_new_paths
from airflow_handoff.hitl.guards.graph import Graph
from airflow_handoff.operators.hitl import ApprovalSummaryOperator


def build_graph(paths):
    """Return a Dag with these paths after ``choose``, as in ``ask pay, auto pay``. ``pay`` is a join."""

    def add_task(name):
        if name.startswith("summary"):
            return ApprovalSummaryOperator(task_id=name)
        return ask(name) if name.startswith("ask") else step(name, ONE if name == "pay" else "all_success")

    with DAG("edited") as dag:
        tasks = {name: add_task(name) for name in set(paths.replace(",", " ").split())}
        tasks["choose"] = BranchPythonOperator(task_id="choose", python_callable=print)
        for path in paths.split(","):
            for parent, child in itertools.pairwise(["choose", *path.split()]):
                tasks[parent] >> tasks[child]
    return Graph(dump_dag(dag))


TWO = "fetch load pay, ask pay"
#: The old paths, the followed tasks, the new paths, and the inherited and the unknown children.
EDITS = {
    "new first task": (TWO, "fetch", "check fetch load pay, ask pay", "check", ""),
    "two new first tasks": (TWO, "fetch", "a fetch load pay, b fetch, ask2 pay", "a b", ""),
    "the old edge stays": (TWO, "fetch", f"{TWO}, check fetch", "check", ""),
    "renamed": (TWO, "fetch", "get load pay, ask pay", "get", ""),
    "removed": (TWO, "fetch", "load pay, ask pay", "load", ""),
    "whole path renamed": (TWO, "fetch", "get put pay, ask pay", "get", ""),
    "both first tasks renamed": (TWO, "fetch", "get load pay, ask2 pay", "get", ""),
    "everything renamed": (TWO, "fetch", "get put pay, ask2 pay", "", "ask2 get"),
    "renamed, and a new path": ("fetch pay, ask pay", "fetch", "get pay, auto pay, ask pay", "", "auto get"),
    "other path renamed": (TWO, "ask", "get put pay, ask pay", "", ""),
    "new task on each path": (TWO, "ask", "a fetch load pay, b ask pay", "b", ""),
    "new alternative": ("ask pay", "ask", "ask pay, auto pay", "", ""),
    "new alternative and first task": ("ask pay", "ask", "check ask pay, auto pay", "check", ""),
    "new alternative to a renamed approval": ("ask pay", "ask", "ask2 pay, auto pay", "", "ask2 auto"),
    "shortcut replaced by a path": ("ask pay, pay", "ask pay", "ask pay, auto pay", "", ""),
    "new edge to the join": (TWO, "fetch", f"{TWO}, pay", "pay", ""),
    "new task before both paths": (TWO, "fetch", "check fetch load pay, check ask pay", "", "check"),
    "rejection": ("pay", "", "book", "", ""),
    "renamed summary": ("summary pay, book", "summary", "summary2 pay, book2", "summary2", ""),
    "removed summary": ("summary pay", "summary", "pay", "", ""),
}


@pytest.mark.parametrize("name", EDITS)
def test_new_children_of_a_branch(name):
    old, followed, new, inherited, unknown = EDITS[name]
    made_in = OtherVersion("old", build_graph(old))
    paths = find_new_paths(build_graph(new), "choose", frozenset(followed.split()), made_in)
    assert paths == (set(inherited.split()), set(unknown.split()))


@pytest.mark.parametrize(("paths", "unknown"), [(TWO, set()), ("get load pay, ask pay", {"get", "ask"})])
def test_choice_is_unknown_without_its_version_only_if_a_followed_task_has_moved(paths, unknown):
    gone = OtherVersion(None, None)
    assert find_new_paths(build_graph(paths), "choose", frozenset({"fetch"}), gone) == (set(), unknown)
