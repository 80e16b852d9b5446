"""What the instances of a deciding task have decided."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from airflow_handoff.hitl.guards import denials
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
_REASON_BY_STATE = {
    "failed": "has not succeeded",
    "upstream_failed": "has not succeeded",
    MARKED: "was marked as successful and has not run",
    UNRECORDED: "has no record of its decision",
}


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

    def deny_excluded(self, decider_id: str, task_id: str) -> Denial:
        """Return what happens to a task that this decision excludes."""
        if self.state == SUPERSEDED:
            return denials.stop_superseded(decider_id, task_id, has_failed=self.has_failed)
        if task_id in self.new_paths.unknown:
            return denials.fail_for_unknown_choice(decider_id, decider_id, self.made_in)
        reason = f"the decision in {decider_id} excludes {task_id}"
        return denials.skip_by_decision(decider_id, reason, "excluded", task_id)

    def deny_unless_successful(self, decider_id: str) -> Denial | None:
        """Return what happens to a task that needs the success of this instance."""
        if self.state in ("success", DISPLACED):
            return self.denial
        if self.state == SUPERSEDED:
            return denials.stop_superseded(decider_id, has_failed=self.has_failed)
        if self.state == NOT_ASKED or self.is_passed_over:
            return denials.skip_without_request(decider_id)
        if self.state == "skipped":
            return denials.skip_by_decision(decider_id, f"{decider_id} was skipped", "skipped")
        return denials.fail_without_approval(
            decider_id, _REASON_BY_STATE.get(self.state or "", "is still pending")
        )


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
