"""Checks of the tasks in which the path through an approval meets a path around it.

Every request imports this module, so the guards are imported where they are used.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from airflow_handoff._checks.tasks import Problems
from airflow_handoff.hitl.question import REJECT

if TYPE_CHECKING:
    from airflow_handoff._checks.prediction import CheckedDag
    from airflow_handoff.hitl.guards.consequences import OpenRequest
    from airflow_handoff.hitl.guards.evidence import InstanceDecision
    from airflow_handoff.hitl.guards.graph import Node
    from airflow_handoff.hitl.guards.rejections import JoinFinder


def find_joins_after_rejection(dag: CheckedDag) -> Problems:
    """A join would run although a rejection has skipped all its parents on the approval's path.

    If its trigger rule is ``none_failed_min_one_success``, a rejection therefore fails the approval.
    """
    from airflow_handoff.hitl.guards import rejections

    for run, rejection in _list_rejections(dag):
        finder = rejections.JoinFinder(run)
        task_id = run.node.task_id
        joins = list(finder.iter_running_joins(run.follow_decision(rejection)))
        batch_ids = rejections.find_batch_joins(run.graph, task_id).difference(join.task_id for join in joins)
        for name in sorted(name for name in batch_ids if not run.graph.nodes[name].is_mapped):
            sentence = (
                f"{name} also runs if {task_id} rejects some items. Only rejecting all of them skips it."
            )
            yield dag.tasks_by_id[name], sentence
        for join in joins:
            name = join.task_id
            reason = _explain_start(finder, join)
            sentence = f"{name} runs after {task_id} is rejected, because {reason}."
            if (
                join.trigger_rule == rejections.STOPPED_JOIN_RULE
                and name not in run.node.rules.intended_joins
            ):
                sentence = f"A rejection fails {task_id}. Otherwise {name} would run, because {reason}."
            yield dag.tasks_by_id[name], sentence


def _list_rejections(dag: CheckedDag) -> Iterator[tuple[OpenRequest, InstanceDecision]]:
    """Yield each approval and summary whose rejection is known to skip tasks, with that decision."""
    from airflow_handoff.hitl.guards import consequences, evidence, forecast, routing

    for prediction in dag.predictions:
        node = prediction.node
        is_known = node.rules.is_routing_known and not (prediction.request.is_standard and node.is_mapped)
        if prediction.request.kind == "approval" and is_known:
            rejection = forecast.simulate_approval(prediction.graph, node, node.rules).get(REJECT)
            if rejection and rejection.routing:
                yield prediction.run, rejection
    if dag.graph is None:
        return
    for node in dag.graph.nodes.values():
        if node.kind == "summary" and getattr(dag.tasks_by_id[node.task_id], "on_reject", None) == "skip":
            rejection = evidence.InstanceDecision("success", routing.Routing(node.children))
            yield consequences.OpenRequest(dag.graph, node), rejection


def find_joins_after_timeout(dag: CheckedDag) -> Problems:
    """A join runs after ``on_timeout="skip"``, as if a branch had gone around the approval."""
    from airflow_handoff.hitl.guards.rejections import JoinFinder

    for prediction in dag.predictions:
        task_id = prediction.request.task_id
        timeout = prediction.timeout
        if prediction.request.kind == "approval" and timeout and timeout.state == "skipped":
            finder = JoinFinder(prediction.run)
            for join in finder.iter_running_joins(timeout, {task_id}):
                reason = _explain_start(finder, join)
                sentence = f"{join.task_id} runs if {task_id} gets no answer, because {reason}."
                yield dag.tasks_by_id[join.task_id], sentence


def find_early_joins(dag: CheckedDag) -> Problems:
    """A join with ``one_success`` starts while the approval is waiting."""
    from airflow_handoff.hitl.guards.rejections import JoinFinder

    for prediction in dag.predictions:
        request = prediction.request
        finder = JoinFinder(prediction.run)
        for join in finder.iter_joins(prediction.early_tasks if request.kind == "approval" else ()):
            if join.trigger_rule == "one_success" and join.parents.isdisjoint(prediction.early_tasks):
                reason = _explain_start(finder, join)
                sentence = f"{join.task_id} runs before {request.task_id} is answered, because {reason}."
                yield dag.tasks_by_id[join.task_id], sentence


def _explain_start(finder: JoinFinder, join: Node) -> str:
    if join.trigger_rule == "none_failed":
        return "its trigger rule none_failed accepts skipped tasks"
    return f"{min(finder.find_successful_parents(join), default='another parent')} has succeeded"
