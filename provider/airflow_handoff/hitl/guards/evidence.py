"""Work out what the instances of a deciding task have decided, from the records that are left of them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from airflow_handoff._schema.keys import Event
from airflow_handoff.hitl.guards import earlier_formats
from airflow_handoff.hitl.guards.graph import Graph, Node, over_results, withholds
from airflow_handoff.hitl.guards.routing import Items, Routing
from airflow_handoff.hitl.guards.task_records import Records
from airflow_handoff.hitl.policy import BRANCH, CONTINUE
from airflow_handoff.hitl.question import APPROVE, REJECT

#: A successful summary or loop gate that has not run.
MARKED = "marked"
#: A successful approval or branch whose decision is lost.
UNRECORDED = "unrecorded"
#: A request that the Dag skipped before it opened.
NOT_ASKED = "not asked"
FINISHED = ("success", "skipped", "failed", "upstream_failed", MARKED, UNRECORDED, NOT_ASKED)


class Decision(NamedTuple):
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
            name in graph.left_to_summaries and name not in decider.children
        )
        return name in routing.skipped or (not is_exempt and routing.excludes(name, decider.children))


class Evidence(NamedTuple):
    """The decisions of one task by map index, and the confirmed matches of its items."""

    decisions: Mapping[int, Decision]
    items: Items = Items()


def decision_of(graph: Graph, node: Node, found: Records) -> Decision:
    """Interpret the records of an instance. Marking it as failed does not undo its decision."""
    if found.state not in ("success", "skipped", "failed"):
        return Decision(found.state)
    state = _state_of(node, found)
    stored = found.routing
    if found.state == "skipped" and Event.MARKED_SKIPPED in found.entries:
        can_exclude = node.kind in ("decision", "summary") and node.policy_field("on_reject") != CONTINUE
        return Decision(state, assumed_rejection(graph, node) if can_exclude else None)
    if stored is not None:
        return Decision(
            state, Routing.parse({"absent": earlier_formats.absent(graph, node, found), **stored})
        )
    if found.outcomes:
        # A rejection with a code fails the task, which is then successful only if an Op has overridden it.
        outcomes = [one for one in found.outcomes if isinstance(one, Mapping)]
        is_rejected = any(one.get("outcome") == "rejected" and not one.get("code") for one in outcomes)
    else:
        is_rejected = node.kind == "decision" and state == "success" and REJECT in found.chosen
    return Decision(state, assumed_rejection(graph, node) if is_rejected else None)


def _state_of(node: Node, found: Records) -> str | None:
    if found.state == "skipped":
        was_asked = found.has_request or found.outcomes or Event.MARKED_SKIPPED in found.entries
        return "skipped" if was_asked else NOT_ASKED
    if found.state != "success" or node.kind == "request":
        return found.state
    if node.kind != "decision":
        return "success" if found.has_started else MARKED
    # The Mark Success guard protects requests, so a mark is an override by an Op.
    is_marked = not found.has_started or found.is_suspended or Event.MARKED in found.entries
    never_asked = not found.has_request and found.try_number <= 1
    # With a quorum, the row has only the last vote, which can be Approve although the request was rejected.
    has_quorum = isinstance(node.arguments.get("policy"), str) or any(
        map(node.policy_field, ("required_approvals", "required_rejections", "groups"))
    )
    is_answered = REJECT in found.chosen or (APPROVE in found.chosen and not has_quorum)
    return (
        "success" if found.xcoms or found.outcomes or is_marked or never_asked or is_answered else UNRECORDED
    )


def assumed_rejection(graph: Graph, approval: Node) -> Routing:
    """Return the routing of a rejection that has no record, as far as the serialized Dag reveals it."""
    followed = {name for name in approval.children if graph.nodes[name].kind == "summary"}
    branch = str(approval.policy_field("on_reject") or "")
    if is_branch := branch.startswith(BRANCH):
        # The name of the task or group may be relative to an enclosing group.
        followed |= {name for name in approval.children if f".{branch.removeprefix(BRANCH)}." in f".{name}."}
    for name in list(followed):
        followed |= graph.relatives(name, upstream=False)
    return Routing(
        skipped=frozenset(),
        followed=frozenset(followed),
        all_levels=bool(approval.arguments.get("ignore_downstream_trigger_rules")) and not is_branch,
        reject_policy=approval.arguments.get("reject_policy") or "any",
        absent=over_results(graph, approval, {approval.task_id} if withholds(approval.arguments) else set()),
    )
