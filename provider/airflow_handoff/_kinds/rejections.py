"""Execute the plan of a rejection in the running approval or summary."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING, NoReturn

from airflow_handoff._airflow import plugin_calls
from airflow_handoff._arguments import effective
from airflow_handoff._checks import structure, tasks
from airflow_handoff._request.downstream import skipping
from airflow_handoff._request.errors import HumanRejected, WorkAfterRejection
from airflow_handoff.compat import comms
from airflow_handoff.findings import is_finding_ignored
from airflow_handoff.hitl.guards.rejections import RejectionPlan, plan_rejection
from airflow_handoff.hitl.guards.routing import Routing
from airflow_handoff.hitl.guards.trigger_rules import FAILED, find_stopped_tasks
from airflow_handoff.hitl.task_rules import ROUTING_ARGUMENTS

if TYPE_CHECKING:
    from airflow.sdk import BaseOperator, Context

    from airflow_handoff._kinds.operators import SkippingTask
    from airflow_handoff.hitl.guards.graph import Graph


@dataclass
class Rejection:
    """Stops the work after an approval or a summary, by skipping tasks or by failing.

    :param has_own_skipping: Whether a subclass overrides ``skip``, which then gets the tasks to skip.
    """

    task: SkippingTask
    context: Context
    is_set_to_fail: bool
    has_own_skipping: bool = False

    @cached_property
    def _plan(self) -> RejectionPlan | None:
        if not self.task.downstream_task_ids:  # The task may not belong to a Dag.
            return None
        return plan_rejection(_build_graph(self.task), self.task.task_id)

    @property
    def _unstopped_ids(self) -> list[str]:
        if self.is_set_to_fail or self._plan is None or self._skips_by_itself:
            return []
        return self._plan.unstopped_ids

    @property
    def _skips_by_itself(self) -> bool:
        return self.has_own_skipping and not (self._plan and self._plan.has_branch)

    @property
    def fails_task(self) -> bool:
        """Whether the task is set to fail, or must fail because skipping would not stop the work."""
        return self.is_set_to_fail or bool(self._unstopped_ids)

    def stop_work(self, value: object, approval_key: str, respondent: str | None) -> None:
        """Skip the downstream tasks, or else store *value* and fail the task without retries."""
        task = self.task
        context = self.context
        if self.fails_task:
            self._fail_task(value, approval_key, respondent)
        skips = self._plan.skips if self._plan else Routing(frozenset())
        targets = [task.dag.task_dict[name] for name in sorted(skips.skipped)]
        if self._skips_by_itself:
            skipping.exclude_tasks(task, context, value, targets=[], later_tasks=False)
            task.skip(ti=context["ti"], tasks=targets)
        else:
            policy = skips.reject_policy
            skipping.exclude_tasks(task, context, value, targets, policy, all_levels=skips.all_levels)

    def _fail_task(self, value: object, approval_key: str, respondent: str | None) -> NoReturn:
        task = self.task
        plan = self._plan if self._unstopped_ids else None
        if comms.is_task_running(self.context):
            comms.push_result(self.context["ti"], value, task.log)
            if plan and (routing := plan.decision.routing) and routing.skipped:
                skipping.skip_before_failing(task, self.context, routing)
        if plan is None:
            raise HumanRejected(approval_key, respondent)
        first_id = plan.unstopped_ids[0]
        exemption = f'ignore_findings({first_id}, "runs-after-rejection")'
        if first_id in plan.node.rules.unstopped_tasks:
            exemption = f'ignore_findings({task.task_id}, "runs-for-rejected-items")'
        setting = "fail_on_reject=True" if hasattr(task, "fail_on_reject") else 'on_reject="fail"'
        raise WorkAfterRejection(approval_key, respondent, plan.unstopped_ids, exemption, setting)

    def stop_superseded_work(self) -> None:
        """Skip what the failure of a superseded request would start, unless the start check stops that."""
        if self._plan and not plugin_calls.is_start_check_enabled(self.context["ti"]):
            routing = self._plan.after_failed_superseding
            # A skip would hide the failure from the tasks that Airflow stops by itself.
            stopped_ids = find_stopped_tasks(self._plan.graph, {self.task.task_id: FAILED})
            task_ids = routing.skipped - routing.absent - stopped_ids
            skipping.skip_before_failing(self.task, self.context, Routing(task_ids))


def _build_graph(running_task: BaseOperator) -> Graph:
    requests = list(filter(None, map(tasks.read_request, running_task.dag.tasks)))
    for request in requests:
        if request.task_id == running_task.task_id:  # Its templates are rendered by now.
            request.arguments |= effective.read_arguments(running_task, ROUTING_ARGUMENTS)
    return structure.build_graph(running_task.dag, requests)


def withhold_asset_events(task: BaseOperator) -> None:
    """Keep the running task from emitting the events of its outlets, which Airflow does on any success."""
    if task.outlets and not is_finding_ignored(task, "outlets-on-approval"):
        task.log.info("Emitting no asset events, because of the rejection.")
        task.outlets = []
