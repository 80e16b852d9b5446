"""Checks of the tasks in which the path through an approval meets a path around it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from airflow_handoff._lint.tasks import Problems

if TYPE_CHECKING:
    from airflow_handoff._lint.dag import CheckedDag
    from airflow_handoff._lint.prediction import Prediction
    from airflow_handoff.hitl.guards.consequences import Consequences
    from airflow_handoff.hitl.guards.graph import Node

_JOIN_RULES = ("none_failed", "none_failed_min_one_success", "one_success")


def find_joins_after_rejection(dag: CheckedDag) -> Problems:
    """A join runs although a rejection has skipped all its parents on the approval's path."""
    for prediction in dag.predictions:
        if prediction.request.kind == "approval" and (rejection := prediction.options.get("Reject")):
            event = f"after {prediction.request.task_id} is rejected"
            yield from _find_running_joins(prediction, rejection, event, set())


def find_joins_after_timeout(dag: CheckedDag) -> Problems:
    """A join runs after ``on_timeout="skip"``, as if a branch had gone around the approval."""
    for prediction in dag.predictions:
        task_id = prediction.request.task_id
        if (
            prediction.request.kind == "approval"
            and prediction.timeout
            and prediction.timeout.state == "skipped"
        ):
            event = f"if {task_id} gets no answer"
            yield from _find_running_joins(prediction, prediction.timeout, event, {task_id})


def find_early_joins(dag: CheckedDag) -> Problems:
    """A join with ``one_success`` starts while the approval is waiting."""
    for prediction in dag.predictions:
        request = prediction.request
        for join in _list_joins(prediction, prediction.early_tasks if request.kind == "approval" else ()):
            if join.trigger_rule == "one_success" and join.parents.isdisjoint(prediction.early_tasks):
                reason = _explain_start(prediction, join)
                sentence = f"{join.task_id} runs before {request.task_id} is answered, because {reason}."
                yield request.dag.task_dict[join.task_id], sentence


def _find_running_joins(
    prediction: Prediction, consequences: Consequences, event: str, skipped_ids: set[str]
) -> Problems:
    for join in _list_joins(prediction, consequences.running):
        path_parents = join.parents - _list_other_parents(prediction, join)
        is_path_skipped = not path_parents.difference(skipped_ids, consequences.skipped)
        if is_path_skipped and join.task_id not in prediction.early_tasks:
            sentence = f"{join.task_id} runs {event}, because {_explain_start(prediction, join)}."
            yield prediction.request.dag.task_dict[join.task_id], sentence


def _list_joins(prediction: Prediction, task_ids: tuple[str, ...]) -> Iterator[Node]:
    """Yield the joins that follow a branch, or have a parent upstream of the approval."""
    for name in task_ids:
        node = prediction.graph.nodes[name]
        if node.trigger_rule not in _JOIN_RULES or node.kind == "summary":
            continue
        if node.arguments["_is_empty"] and not node.children:
            continue
        if prediction.follows_branch(node) or node.parents & prediction.upstream_ids:
            yield node


def _list_other_parents(prediction: Prediction, join: Node) -> set[str]:
    """Return the parents that are not on the approval's path."""
    approval_id = prediction.request.task_id
    return {
        name
        for name in join.parents - {approval_id}
        if approval_id not in prediction.graph.upstream_deciders[name]
    }


def _explain_start(prediction: Prediction, join: Node) -> str:
    if join.trigger_rule == "none_failed":
        return "its trigger rule none_failed accepts skipped tasks"
    successful_ids = _list_other_parents(prediction, join) & prediction.successful_ids
    return f"{min(successful_ids, default='another parent')} has succeeded"
