"""Keep work from running after a rejection that only skips tasks."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, NamedTuple, NoReturn

from airflow_handoff._arguments import effective
from airflow_handoff._checks import structure, tasks
from airflow_handoff._request.downstream import skipping
from airflow_handoff._request.errors import WorkAfterRejection
from airflow_handoff.compat import comms
from airflow_handoff.findings import is_finding_ignored
from airflow_handoff.hitl.guards import rejections
from airflow_handoff.hitl.guards.routing import Routing
from airflow_handoff.hitl.task_rules import ROUTING_ARGUMENTS

if TYPE_CHECKING:
    from airflow.sdk import BaseOperator, Context

    from airflow_handoff.hitl.guards.graph import Graph


class UnstoppedWork(NamedTuple):
    """The tasks that would run after a rejection, and the routing of the failure that stops them."""

    task_ids: Sequence[str]
    routing: Routing

    def fail_task(
        self, task: BaseOperator, context: Context, value: object, approval_key: str, respondent: str | None
    ) -> NoReturn:
        """Store the task's result, and fail it without retries."""
        if comms.is_task_running(context):
            comms.push_result(context["ti"], value, task.log)
            if self.routing.skipped:
                skipping.record_routing(context, self.routing)
        setting = "fail_on_reject=True" if hasattr(task, "fail_on_reject") else 'on_reject="fail"'
        raise WorkAfterRejection(approval_key, respondent, self.task_ids, setting)


def find_unstopped_work(task: BaseOperator, routing: Routing) -> UnstoppedWork | None:
    """Return what would still run if the running approval or summary skipped the tasks of *routing*."""
    if not task.downstream_task_ids:  # The task may not belong to a Dag.
        return None
    parsed_task = task.dag.task_dict[task.task_id]
    is_mapped = parsed_task.is_mapped or parsed_task.get_closest_mapped_task_group() is not None
    downstream = parsed_task.get_flat_relatives(upstream=False)
    if not is_mapped and not any(other.trigger_rule == rejections.STOPPED_JOIN_RULE for other in downstream):
        return None
    graph = _build_graph(task)
    node = graph.nodes[task.task_id]
    if not (task_ids := rejections.find_unstopped_tasks(graph, node, routing)):
        return None
    return UnstoppedWork(task_ids, rejections.route_failure(graph, node, routing, task_ids))


def _build_graph(running_task: BaseOperator) -> Graph:
    requests = list(filter(None, map(tasks.read_request, running_task.dag.tasks)))
    for request in requests:
        if request.task_id == running_task.task_id:  # Its templates are rendered by now.
            request.arguments |= effective.read_arguments(running_task, ROUTING_ARGUMENTS)
    return structure.build_graph(running_task.dag, requests)


def withhold_asset_events(task: Any) -> None:
    """Keep the running task from emitting the events of its outlets, which Airflow does on any success."""
    if task.outlets and not is_finding_ignored(task, "outlets-on-approval"):
        task.log.info("Emitting no asset events, because of the rejection.")
        task.outlets = []
