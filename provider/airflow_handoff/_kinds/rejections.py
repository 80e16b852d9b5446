"""Keep work from running after a rejection that only skips tasks."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING, Any, NamedTuple, NoReturn

from airflow_handoff._arguments import effective
from airflow_handoff._checks import structure, tasks
from airflow_handoff._request.downstream import skipping
from airflow_handoff._request.errors import HumanRejected, WorkAfterRejection
from airflow_handoff.compat import comms
from airflow_handoff.findings import is_finding_ignored
from airflow_handoff.hitl.guards import rejections
from airflow_handoff.hitl.guards.routing import Routing
from airflow_handoff.hitl.task_rules import ROUTING_ARGUMENTS

if TYPE_CHECKING:
    from airflow.sdk import BaseOperator, Context

    from airflow_handoff.compat.structure import Operator
    from airflow_handoff.hitl.guards.graph import Graph


class UnstoppedWork(NamedTuple):
    """The tasks that would run after a rejection, and the routing of the failure that stops them.

    :param exemption: The call that lets the first of them run.
    """

    task_ids: Sequence[str]
    routing: Routing
    exemption: str


@dataclass
class Rejection:
    """Stops the work after an approval or a summary, by skipping tasks or by failing.

    :param targets: The tasks to skip.
    :param has_result: Whether the task returns a value all the same.
    :param all_levels: Whether *targets* stand for all downstream tasks.
    :param has_own_skipping: Whether a subclass overrides ``skip``, which then gets the targets.
    """

    task: Any
    context: Context
    targets: Sequence[Operator]
    policy: skipping.RejectPolicy = "any"
    is_set_to_fail: bool = False
    has_result: bool = True
    all_levels: bool = False
    has_own_skipping: bool = False

    @cached_property
    def _unstopped_work(self) -> UnstoppedWork | None:
        if self.is_set_to_fail or self.has_own_skipping:
            return None
        routing = skipping.build_routing(
            self.task, self.targets, self.policy, has_result=self.has_result, all_levels=self.all_levels
        )
        return _find_unstopped_work(self.task, routing)

    @property
    def fails_task(self) -> bool:
        """Whether the task is set to fail, or must fail because skipping would not stop the work."""
        return self.is_set_to_fail or self._unstopped_work is not None

    def stop_work(self, value: object, approval_key: str, respondent: str | None) -> None:
        """Skip the targets, or else store *value* and fail the task without retries."""
        task = self.task
        context = self.context
        if self.fails_task:
            self._fail_task(value, approval_key, respondent)
        if self.has_own_skipping:
            skipping.exclude_tasks(task, context, value, targets=[], later_tasks=False)
            task.skip(ti=context["ti"], tasks=self.targets)
        else:
            skipping.exclude_tasks(
                task, context, value, self.targets, self.policy, all_levels=self.all_levels
            )

    def _fail_task(self, value: object, approval_key: str, respondent: str | None) -> NoReturn:
        work = self._unstopped_work
        if comms.is_task_running(self.context):
            comms.push_result(self.context["ti"], value, self.task.log)
            if work and work.routing.skipped:
                skipping.skip_before_failing(self.task, self.context, work.routing)
        if work is None:
            raise HumanRejected(approval_key, respondent)
        setting = "fail_on_reject=True" if hasattr(self.task, "fail_on_reject") else 'on_reject="fail"'
        raise WorkAfterRejection(approval_key, respondent, work.task_ids, work.exemption, setting)


def _find_unstopped_work(task: BaseOperator, routing: Routing) -> UnstoppedWork | None:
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
    exemption = f'ignore_findings({task_ids[0]}, "runs-after-rejection")'
    if task_ids[0] in node.rules.unprotected_tasks:
        exemption = f'ignore_findings({task.task_id}, "runs-for-rejected-items")'
    return UnstoppedWork(task_ids, rejections.route_failure(graph, node, routing, task_ids), exemption)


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


def drop_summarized_tasks(targets: Sequence[Operator]) -> list[Operator]:
    """Exclude approval summaries and their downstream tasks, which the summary decides on."""
    summaries = [task for task in targets if hasattr(task, "_approval_summary")]
    summarized_ids = {task.task_id for task in summaries}
    for task in summaries:
        summarized_ids |= task.get_flat_relative_ids(upstream=False)
    return [task for task in targets if task.task_id not in summarized_ids]
