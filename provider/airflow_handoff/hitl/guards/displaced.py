"""Find the approvals that Airflow has skipped only because an edit gave their path a new first task.

Airflow skips the new children of a branch that has chosen, and with them the tasks that follow. Such an
approval looks like one that the Dag has gone around, but nobody has decided that it is not needed.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from airflow_handoff.hitl.guards import denials
from airflow_handoff.hitl.guards.decisions import DISPLACED, Evidence, InstanceDecision
from airflow_handoff.hitl.guards.edits import OtherVersion
from airflow_handoff.hitl.guards.graph import Graph, Node
from airflow_handoff.hitl.guards.joins import Choices


class _NewChild(NamedTuple):
    """A task that one instance of a branch has not seen, and may have chosen."""

    branch: Node
    map_index: int
    task_id: str
    is_inherited: bool
    made_in: OtherVersion | None


def mark_displaced_approvals(
    graph: Graph, evidence: Mapping[str, Evidence], choices: Choices
) -> Mapping[str, Evidence]:
    """Return *evidence* with the state ``DISPLACED`` for these approvals.

    An edit turns ``choose >> ask`` into ``choose >> check >> ask``, after ``choose`` has picked ``ask``.
    """
    new_children = list(_list_new_children(graph, evidence, choices))
    if not new_children:
        return evidence
    marked = {}
    for name, task_evidence in evidence.items():
        approval = graph.nodes[name]
        path_ids = {name, *graph.find_relatives(name, upstream=True)}
        on_path = [child for child in new_children if child.task_id in path_ids]
        decisions = dict(task_evidence.decisions)
        for index, decision in task_evidence.decisions.items():
            causes = (child for child in on_path if _has_skipped(child, approval, index, decision))
            if decision.is_passed_over and (cause := next(causes, None)):
                decisions[index] = decision._replace(state=DISPLACED, denial=_build_denial(name, cause))
        marked[name] = task_evidence._replace(decisions=decisions)
    return marked


def _list_new_children(
    graph: Graph, evidence: Mapping[str, Evidence], choices: Choices
) -> Iterator[_NewChild]:
    decisions = {name: task_evidence.decisions for name, task_evidence in evidence.items()}
    for records_by_task in (decisions, choices):
        for name, records in records_by_task.items():
            for index, record in records.items():
                for child in (*record.new_paths.inherited, *record.new_paths.unknown):
                    is_inherited = child in record.new_paths.inherited
                    yield _NewChild(graph.nodes[name], index, child, is_inherited, record.made_in)


def _build_denial(approval_id: str, cause: _NewChild) -> denials.Denial:
    if cause.is_inherited:
        return denials.fail_for_unasked_approval(approval_id, cause.branch.task_id)
    return denials.fail_for_unknown_choice(approval_id, cause.branch.task_id, cause.made_in)


def _has_skipped(child: _NewChild, approval: Node, index: int, decision: InstanceDecision) -> bool:
    """Return whether a child is for the approval's item, and was already there when that was skipped."""
    if approval.has_same_groups(child.branch) and index not in (child.map_index, -1):
        return False
    graph = decision.made_in.graph if decision.made_in else None
    if graph is None:
        return True
    branch = graph.nodes.get(child.branch.task_id)
    return branch is not None and child.task_id in branch.children
