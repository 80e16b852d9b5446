"""Checks of the tasks in which the path through an approval meets a path around it.

Every request imports this module, so the guards are imported where they are used.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import TYPE_CHECKING

from airflow_handoff._checks.tasks import Failure, Problems
from airflow_handoff.hitl.task_rules import JOIN_RULES

if TYPE_CHECKING:
    from airflow_handoff._checks.prediction import CheckedDag
    from airflow_handoff.hitl.guards.rejections import RejectionPlan


def find_joins_after_rejection(dag: CheckedDag) -> Problems:
    """A join would run although a rejection has skipped all its parents on the approval's path.

    If its trigger rule is ``none_failed_min_one_success``, a rejection therefore fails the approval.
    """
    for plan in _list_skipping_plans(dag):
        task_id = plan.node.task_id
        for name in sorted(plan.explained_item_joins - plan.running_joins.keys()):
            join = dag.tasks_by_id[name]
            if not (join.is_mapped or join.get_closest_mapped_task_group()):
                yield (
                    join,
                    f"{name} also runs if {task_id} rejects some items, if a task in between has run.",
                )
        for name, parent_ids in plan.running_joins.items():
            join = dag.tasks_by_id[name]
            reason = _explain_start(join.trigger_rule, parent_ids)
            sentence = f"{name} runs after {task_id} is rejected, because {reason}."
            if name in plan.unstopped_ids:
                sentence = Failure(
                    f"A rejection fails {task_id}. Otherwise {name} would run, because {reason}."
                )
            yield join, sentence


def _list_skipping_plans(dag: CheckedDag) -> Iterator[RejectionPlan]:
    """Yield the plan of each approval and summary whose arguments are known to ask for a skip."""
    from airflow_handoff.hitl.guards.rejections import plan_rejection

    if dag.graph is None or not any(task.trigger_rule in JOIN_RULES for task in dag.tasks):
        return
    nodes = [node for node in dag.graph.nodes.values() if node.kind == "summary"]
    for prediction in dag.predictions:
        request = prediction.request
        if request.kind == "approval" and not (request.is_standard and prediction.node.is_mapped):
            nodes.append(prediction.node)
    for node in nodes:
        plan = plan_rejection(dag.graph, node.task_id)
        is_known = node.rules.is_routing_known and (plan.branch_ids or not plan.has_branch)
        if is_known and not (plan.continues or plan.is_set_to_fail):
            yield plan


def find_joins_after_timeout(dag: CheckedDag) -> Problems:
    """A join runs after ``on_timeout="skip"``, as if a branch had gone around the approval."""
    from airflow_handoff.hitl.guards.explained_joins import JoinFinder

    for prediction in dag.predictions:
        task_id = prediction.request.task_id
        timeout = prediction.timeout
        if prediction.request.kind == "approval" and timeout and timeout.state == "skipped":
            finder = JoinFinder(prediction.run)
            for join in finder.iter_running_joins(timeout, {task_id}):
                reason = _explain_start(join.trigger_rule, finder.find_starting_parents(join))
                sentence = f"{join.task_id} runs if {task_id} gets no answer, because {reason}."
                yield dag.tasks_by_id[join.task_id], sentence


def find_early_joins(dag: CheckedDag) -> Problems:
    """A join with ``one_success`` starts while the approval is waiting."""
    from airflow_handoff.hitl.guards.explained_joins import JoinFinder

    for prediction in dag.predictions:
        request = prediction.request
        finder = JoinFinder(prediction.run)
        for join in finder.iter_joins(prediction.early_tasks if request.kind == "approval" else ()):
            if join.trigger_rule == "one_success" and join.parents.isdisjoint(prediction.early_tasks):
                reason = _explain_start(join.trigger_rule, finder.find_starting_parents(join))
                sentence = f"{join.task_id} runs before {request.task_id} is answered, because {reason}."
                yield dag.tasks_by_id[join.task_id], sentence


def _explain_start(rule: str, parent_ids: Collection[str]) -> str:
    if rule == "none_failed":
        return "its trigger rule none_failed accepts skipped tasks"
    return f"{min(parent_ids, default='another parent')} has succeeded"
