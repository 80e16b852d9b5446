"""What the instances of a deciding task have decided."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from airflow_handoff.hitl.guards.denials import Denial
from airflow_handoff.hitl.guards.edits import NewPaths, OtherVersion
from airflow_handoff.hitl.guards.graph import Graph, Node
from airflow_handoff.hitl.guards.routing import ItemMatches, Routing

#: A successful summary or loop gate that has not run.
MARKED = "marked"
#: A successful approval or branch whose decision is lost.
UNRECORDED = "unrecorded"
#: A request that the Dag skipped before it opened.
NOT_ASKED = "not asked"
#: A request that was skipped, or has failed, because a newer run was approved.
SUPERSEDED = "superseded"
#: A request that Airflow skipped because an edit gave the chosen path a new first task.
DISPLACED = "displaced"
FINISHED_STATES = (
    "success",
    "skipped",
    "failed",
    "upstream_failed",
    MARKED,
    UNRECORDED,
    NOT_ASKED,
    SUPERSEDED,
    DISPLACED,
)


class InstanceDecision(NamedTuple):
    """The state of one instance, which may be one of the states above, and the tasks that it excludes.

    :param is_passed_over: Whether the Dag has skipped it. Before Airflow 3.4, a request that was cleared
        first keeps its records, so its state does not show this.
    :param new_paths: The children that an edit has added since. *routing* follows the inherited ones.
    :param denial: In the state ``DISPLACED``, what happens to the tasks that need it.
    :param asked_in: The Dag version in which its request opened, if that matters and is not the current one.
    :param has_failed: In the state ``SUPERSEDED``, whether its task has failed.
    """

    state: str | None
    routing: Routing | None = None
    is_passed_over: bool = False
    new_paths: NewPaths = NewPaths()
    made_in: OtherVersion | None = None
    denial: Denial | None = None
    asked_in: OtherVersion | None = None
    has_failed: bool = False

    def excludes(self, graph: Graph, decider: Node, node: Node) -> bool:
        """Return whether this decision of *decider* is against a downstream task."""
        name = node.task_id
        routing = self.routing
        if routing is None or name in routing.absent:
            return False
        # These are omitted from every record, so they are not tasks that were added later.
        is_exempt = node.arguments.get("is_teardown") or (
            name in graph.summaries_and_downstream and name not in decider.children
        )
        return name in routing.skipped or (not is_exempt and routing.excludes(name, decider.children))


class Evidence(NamedTuple):
    """The decisions of one task by map index, and the confirmed matches of its items."""

    decisions: Mapping[int, InstanceDecision]
    items: ItemMatches = ItemMatches()

    @property
    def is_superseded(self) -> bool:
        """Whether a newer run has superseded any instance."""
        return any(decision.state == SUPERSEDED for decision in self.decisions.values())


def has_same_indexes(node: Node, decider: Node, items: ItemMatches) -> bool:
    """Return whether each map index of a task refers to the same item as in a deciding task."""
    return (node is decider and node.is_mapped) or node.has_same_groups(decider) or node.task_id in items.same
