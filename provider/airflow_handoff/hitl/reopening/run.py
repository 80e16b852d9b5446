"""The task instances of a run, with what its approvals have recorded."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from airflow_handoff.hitl.guards.clearing import Instance, reads_xcom_of
from airflow_handoff.hitl.guards.decisions import InstanceDecision
from airflow_handoff.hitl.guards.graph import Graph, Node
from airflow_handoff.hitl.guards.task_records import TaskRecords

#: A task in one of these states has not run, and does not until it is cleared.
STOPPED_STATES = ("skipped", "upstream_failed")
#: A task ID and a map index.
Place = tuple[str, int]


class Endings(NamedTuple):
    """What a clear would delete about the approvals of a run.

    :param unapproved: The requests that can be asked again.
    :param same_ids: For each mapped decider, the tasks outside its group that have its map indexes.
    """

    unapproved: Collection[Place]
    same_ids: Mapping[str, Collection[str]]


def can_ask_again(node: Node) -> bool:
    """Return whether a task is an approval. In a loop, the next iteration asks again instead."""
    return node.kind == "decision" and node.rules.kind == "approval" and not node.loop


def is_unapproved(decision: InstanceDecision, records: TaskRecords) -> bool:
    """Return whether a request was rejected, expired, withdrawn, or marked as skipped or failed."""
    if decision.state == "skipped":
        return not decision.is_passed_over
    if decision.state == "failed":
        return records.has_request
    outcomes = (outcome for outcome in records.outcomes if isinstance(outcome, Mapping))
    # If a rejection has failed the task, an Op has since marked it as successful.
    is_rejected = any(
        outcome.get("outcome") == "rejected" and not outcome.get("code") for outcome in outcomes
    )
    return decision.state == "success" and is_rejected


def has_started(instance: Instance) -> bool:
    """Return whether a task has run, or is about to."""
    return instance.state not in (None, *STOPPED_STATES)


class Run:
    """A run before a clear."""

    def __init__(self, graph: Graph, instances: Iterable[Instance], endings: Endings) -> None:
        self.graph = graph
        self.endings = endings
        self.instances = [ti for ti in instances if ti.state != "removed" and ti.task_id in graph.nodes]
        self.by_task: dict[str, list[Instance]] = {name: [] for name in graph.nodes}
        for instance in self.instances:
            self.by_task[instance.task_id].append(instance)

    def is_aligned(self, task: Node, decider: Node) -> bool:
        """Return whether each map index of a task refers to the same item as in a decider."""
        return task.has_same_groups(decider) or task.task_id in self.endings.same_ids.get(decider.task_id, ())

    def takes_results(self, task: Node, decider: Node) -> bool:
        """Return whether a task expands over what a mapped decider lets through, so its indexes can move."""
        deciders_of = self.graph.upstream_deciders
        is_after = any(decider.task_id in {name, *deciders_of[name]} for name in task.producers)
        return decider.is_mapped and is_after and not self.is_aligned(task, decider)

    def takes_all_results(self, task: Node, approval: Node) -> bool:
        """In ``ask[x] >> book[x] >> send(book)``, ``send`` does, unless it is a report."""
        if task.is_mapped or not approval.is_mapped or task.task_id in approval.rules.reports:
            return False
        step_ids = task.parents & self.graph.add_downstream([approval.task_id])
        return reads_xcom_of(task, {name for name in step_ids if self.graph.nodes[name].is_mapped})
