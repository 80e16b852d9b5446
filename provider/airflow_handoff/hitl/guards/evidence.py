"""Work out what the instances of a deciding task have decided, from the records that are left of them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from airflow_handoff._schema.keys import Event
from airflow_handoff.hitl.guards import earlier_formats
from airflow_handoff.hitl.guards.graph import Graph, Node, find_tasks_mapped_over, withholds_result
from airflow_handoff.hitl.guards.routing import ItemMatches, Routing
from airflow_handoff.hitl.guards.task_records import TaskRecords
from airflow_handoff.hitl.policy import BRANCH, CONTINUE
from airflow_handoff.hitl.question import APPROVE, REJECT
from airflow_handoff.hitl.task_rules import TaskRules

#: A successful summary or loop gate that has not run.
MARKED = "marked"
#: A successful approval or branch whose decision is lost.
UNRECORDED = "unrecorded"
#: A request that the Dag skipped before it opened.
NOT_ASKED = "not asked"
FINISHED_STATES = ("success", "skipped", "failed", "upstream_failed", MARKED, UNRECORDED, NOT_ASKED)


class InstanceDecision(NamedTuple):
    """The state of one instance, which may be one of the states above, and the tasks that it excludes."""

    state: str | None
    routing: Routing | None = None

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


def derive_decision(graph: Graph, node: Node, records: TaskRecords) -> InstanceDecision:
    """Interpret the records of an instance. Marking it as failed does not undo its decision."""
    if records.state not in ("success", "skipped", "failed"):
        return InstanceDecision(records.state)
    state = _derive_state(node, records)
    stored_routing = records.routing
    if records.state == "skipped" and Event.MARKED_SKIPPED in records.entries:
        can_exclude = node.kind in ("decision", "summary") and node.rules.on_reject != CONTINUE
        if can_exclude:
            return InstanceDecision(state, infer_rejection_routing(graph, node))
        return InstanceDecision(state)
    if stored_routing is not None:
        absent = earlier_formats.derive_absent_tasks(graph, node, records)
        return InstanceDecision(state, Routing.parse({"absent": absent, **stored_routing}))
    if records.outcomes:
        # A rejection with a code fails the task, which is then successful only if an Op has overridden it.
        outcomes = [outcome for outcome in records.outcomes if isinstance(outcome, Mapping)]
        is_rejected = any(
            outcome.get("outcome") == "rejected" and not outcome.get("code") for outcome in outcomes
        )
    else:
        is_rejected = node.kind == "decision" and state == "success" and REJECT in records.chosen
    if is_rejected:
        return InstanceDecision(state, infer_rejection_routing(graph, node))
    return InstanceDecision(state)


def _derive_state(node: Node, records: TaskRecords) -> str | None:
    if records.state == "skipped":
        was_asked = records.has_request or records.outcomes or Event.MARKED_SKIPPED in records.entries
        return "skipped" if was_asked else NOT_ASKED
    if records.state != "success" or node.kind == "request":
        return records.state
    if node.kind != "decision":
        return "success" if records.has_started else MARKED
    # The Mark Success guard protects requests, so a mark is an override by an Op.
    is_marked = not records.has_started or records.is_suspended or Event.MARKED in records.entries
    never_asked = not records.has_request and records.try_number <= 1
    # With a quorum, the row has only the last vote, which can be Approve although the request was rejected.
    is_answered = REJECT in records.chosen or (APPROVE in records.chosen and not node.rules.may_have_quorum)
    if records.xcoms or records.outcomes or is_marked or never_asked or is_answered:
        return "success"
    return UNRECORDED


def infer_rejection_routing(graph: Graph, approval: Node, rules: TaskRules | None = None) -> Routing:
    """Return the routing of a rejection that has no record, as far as the serialized Dag reveals it.

    :param rules: What an open request has resolved, instead of the task's rules.
    """
    rules = rules or approval.rules
    followed = {name for name in approval.children if graph.nodes[name].kind == "summary"}
    branch = rules.on_reject or ""
    is_branch = branch.startswith(BRANCH)
    if is_branch:
        # The name of the task or group may be relative to an enclosing group.
        followed |= {name for name in approval.children if f".{branch.removeprefix(BRANCH)}." in f".{name}."}
    for name in list(followed):
        followed |= graph.find_relatives(name, upstream=False)
    without_result = {approval.task_id} if withholds_result(approval.arguments) else set()
    return Routing(
        skipped=frozenset(),
        followed=frozenset(followed),
        all_levels=rules.ignore_downstream_trigger_rules and not is_branch,
        reject_policy=rules.reject_policy or "any",
        absent=find_tasks_mapped_over(graph, approval, without_result),
    )
