"""Work out what the instances of a deciding task have decided, from the records that are left of them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from airflow_handoff._schema.keys import Event
from airflow_handoff.hitl.guards import edited_items, legacy_formats
from airflow_handoff.hitl.guards.decisions import MARKED, NOT_ASKED, SUPERSEDED, UNRECORDED, InstanceDecision
from airflow_handoff.hitl.guards.edits import OtherVersion, find_new_paths
from airflow_handoff.hitl.guards.graph import Graph, Node
from airflow_handoff.hitl.guards.rejections import plan_rejection
from airflow_handoff.hitl.guards.routing import Routing
from airflow_handoff.hitl.guards.task_records import TaskRecords
from airflow_handoff.hitl.policy_fields import BRANCH
from airflow_handoff.hitl.question import APPROVE, REJECT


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
    """Extend a decision from another version of the Dag to the tasks that its record does not know.

    If ``ask >> pay`` is rejected, and an edit renames ``pay``, the new task is excluded too.
    """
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
    """Return the new tasks that ``on_reject`` names, if an approval has skipped the ones that it named.

    If an edit renames ``notify`` in ``ask(on_reject="branch:notify")`` after an approval, it stays skipped.
    """
    on_reject = approval.rules.on_reject or ""
    if old is None or not routing.skipped or not on_reject.startswith(BRANCH):
        return frozenset()
    return frozenset(approval.find_branch_tasks(on_reject.removeprefix(BRANCH))).difference(old.nodes)


def _interpret_records(graph: Graph, node: Node, records: TaskRecords) -> InstanceDecision:
    if records.state not in ("success", "skipped", "failed"):
        return InstanceDecision(records.state)
    state = _derive_state(node, records)
    stored_routing = records.routing
    plan = plan_rejection(graph, node.task_id)
    if records.state == "skipped" and Event.MARKED_SKIPPED in records.entries:
        return InstanceDecision(state, plan.after_mark if node.kind in ("decision", "summary") else None)
    outcomes = [outcome for outcome in records.outcomes if isinstance(outcome, Mapping)]
    is_superseded = any(outcome.get("outcome") == SUPERSEDED for outcome in outcomes)
    if is_superseded and state == "skipped":
        return InstanceDecision(SUPERSEDED, plan.after_superseding)
    if is_superseded and state == "failed":
        return InstanceDecision(SUPERSEDED, plan.after_failed_superseding, has_failed=True)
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
    return InstanceDecision(state, plan.skips if is_rejected else None)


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
