"""Work out what the instances of a deciding task have decided, from the records that are left of them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import NamedTuple

from airflow_handoff._schema.keys import Event
from airflow_handoff.hitl.guards import edited_items, legacy_formats, trigger_rules
from airflow_handoff.hitl.guards.denials import Denial
from airflow_handoff.hitl.guards.edits import NewPaths, OtherVersion, find_new_paths
from airflow_handoff.hitl.guards.graph import (
    Graph,
    Node,
    cache_on_graph,
    find_tasks_mapped_over,
    withholds_result,
)
from airflow_handoff.hitl.guards.routing import ItemMatches, Routing
from airflow_handoff.hitl.guards.task_records import TaskRecords
from airflow_handoff.hitl.policy_fields import BRANCH, CONTINUE
from airflow_handoff.hitl.question import APPROVE, REJECT
from airflow_handoff.hitl.task_rules import TaskRules

#: A successful summary or loop gate that has not run.
MARKED = "marked"
#: A successful approval or branch whose decision is lost.
UNRECORDED = "unrecorded"
#: A request that the Dag skipped before it opened.
NOT_ASKED = "not asked"
#: A request that was skipped because a newer run was approved.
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
    """

    state: str | None
    routing: Routing | None = None
    is_passed_over: bool = False
    new_paths: NewPaths = NewPaths()
    made_in: OtherVersion | None = None
    denial: Denial | None = None
    asked_in: OtherVersion | None = None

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


def derive_decision(graph: Graph, node: Node, records: TaskRecords) -> InstanceDecision:
    """Interpret the records of an instance. Marking it as failed does not undo its decision."""
    decision = _interpret_records(graph, node, records)
    if records.state != "skipped" and records.made_in is None and records.asked_in is None:
        return decision
    has_own_ending = Event.OUTCOME in records.entries or Event.MARKED_SKIPPED in records.entries
    is_passed_over = decision.state in ("skipped", NOT_ASKED) and not has_own_ending
    decision = decision._replace(
        is_passed_over=is_passed_over, made_in=records.made_in, asked_in=records.asked_in
    )
    if records.made_in is None or records.routing is None or Event.MARKED_SKIPPED in records.entries:
        return decision
    return _apply_edit(graph, node, decision, records.made_in)


def _apply_edit(
    graph: Graph, node: Node, decision: InstanceDecision, made_in: OtherVersion
) -> InstanceDecision:
    """Extend a decision from another version of the Dag to the tasks that its record does not know."""
    routing = decision.routing
    if routing is None:
        return decision
    if node.is_mapped:
        new_ids = edited_items.find_new_mapped_tasks(graph, node, made_in.graph)
        if routing.followed is not None:  # Only a rejection has no result.
            absent = routing.absent | edited_items.select_result_readers(graph, node, new_ids)
            routing = replace(routing, absent=absent)
    if routing.followed is None:
        skipped = routing.skipped | _find_new_rejection_path(node, routing, made_in.graph)
        return decision._replace(routing=replace(routing, skipped=skipped))
    new_paths = find_new_paths(graph, node.task_id, routing.followed, made_in)
    new_paths = new_paths._replace(unknown=new_paths.unknown - routing.skipped)
    routing = replace(routing, followed=routing.followed | new_paths.inherited)
    return decision._replace(routing=routing, new_paths=new_paths)


def _find_new_rejection_path(approval: Node, routing: Routing, old: Graph | None) -> frozenset[str]:
    """Return the new tasks that ``on_reject`` names, if an approval has skipped the ones that it named."""
    on_reject = approval.rules.on_reject or ""
    if old is None or not routing.skipped or not on_reject.startswith(BRANCH):
        return frozenset()
    return frozenset(approval.find_branch_tasks(on_reject.removeprefix(BRANCH))).difference(old.nodes)


def _interpret_records(graph: Graph, node: Node, records: TaskRecords) -> InstanceDecision:
    if records.state not in ("success", "skipped", "failed"):
        return InstanceDecision(records.state)
    state = _derive_state(node, records)
    stored_routing = records.routing
    if records.state == "skipped" and Event.MARKED_SKIPPED in records.entries:
        can_exclude = node.kind in ("decision", "summary") and node.rules.on_reject != CONTINUE
        if can_exclude:
            return InstanceDecision(state, infer_rejection_routing(graph, node))
        return InstanceDecision(state)
    outcomes = [outcome for outcome in records.outcomes if isinstance(outcome, Mapping)]
    if state == "skipped" and any(outcome.get("outcome") == SUPERSEDED for outcome in outcomes):
        return InstanceDecision(SUPERSEDED, _build_superseded_routing(graph, node))
    if stored_routing is not None:
        absent = legacy_formats.derive_absent_tasks(graph, node, records)
        return InstanceDecision(state, Routing.parse({"absent": absent, **stored_routing}))
    if records.outcomes:
        # A rejection with a code fails the task, which is then successful only if an Op has overridden it.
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
        followed.update(approval.find_branch_tasks(branch.removeprefix(BRANCH)))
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


@cache_on_graph(max_entries=1024)
def find_tasks_stopped_by_rejection(graph: Graph, approval_id: str) -> frozenset[str]:
    """Return the tasks that do not run after a rejection, although their trigger rules accept skips."""
    approval = graph.nodes[approval_id]
    on_reject = approval.rules.on_reject
    if on_reject == CONTINUE:
        return frozenset()
    rejection = InstanceDecision("success", infer_rejection_routing(graph, approval))
    downstream = [graph.nodes[name] for name in graph.find_relatives(approval_id, upstream=False)]
    if on_reject == "fail" or approval.rules.fail_on_reject:
        failure = {approval_id: trigger_rules.FAILED}
        stopped_ids = trigger_rules.find_stopped_tasks(graph, failure, others=trigger_rules.SUCCESS)
    else:
        excluded_ids = [node.task_id for node in downstream if rejection.excludes(graph, approval, node)]
        stopped_ids = trigger_rules.find_stopped_tasks(
            graph, dict.fromkeys(excluded_ids, trigger_rules.SKIPPED)
        )
    if approval.is_mapped:  # Tasks further downstream also get the other items.
        stopped_ids &= approval.children | {
            node.task_id for node in downstream if node.has_same_groups(approval)
        }
    return frozenset(
        node.task_id
        for node in downstream
        if node.task_id in stopped_ids
        and node.trigger_rule in trigger_rules.ACCEPT_SKIPS
        and node.kind != "summary"
    )


def _build_superseded_routing(graph: Graph, approval: Node) -> Routing:
    """Exclude the tasks that would take the skipped request for one that a branch went around."""
    return Routing(
        skipped=find_tasks_stopped_by_rejection(graph, approval.task_id),
        reject_policy=approval.rules.reject_policy or "any",
        absent=find_tasks_mapped_over(graph, approval, {approval.task_id}),
    )
