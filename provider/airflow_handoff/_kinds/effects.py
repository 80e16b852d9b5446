"""The effects of approvals and branches, whose answers decide which tasks run."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING, Any

from airflow_handoff._arguments.effective import get_argument
from airflow_handoff._outputs import outputs
from airflow_handoff._request.content import Effect
from airflow_handoff._request.errors import DecisionChanged, HumanRejected
from airflow_handoff._request.parsing import dagchecks
from airflow_handoff.compat import comms
from airflow_handoff.compat.errors import DownstreamTasksSkipped
from airflow_handoff.hitl.policy_fields import CONTINUE
from airflow_handoff.hitl.question import Answer, Question
from airflow_handoff.hitl.state import RequestState

if TYPE_CHECKING:
    from airflow.sdk import Context

    from airflow_handoff._kinds.operators import ApprovalTask, BranchTask, RequestTask
    from airflow_handoff._kinds.rejections import Rejection


@dataclass
class RoutingEffect(Effect, ABC):
    """An effect that ends its task by raising, after which Airflow pushes nothing.

    :param records: The XComs about the decision, which are pushed with the keys of the result.
    :param skips_tasks: False if a subclass has bypassed the method that skips.
    :param has_own_skipping: Whether a subclass overrides ``skip``, ``do_branch`` or ``skip_all_except``.
    """

    task: RequestTask
    context: Context
    records: Mapping[str, object]
    skips_tasks: bool
    has_own_skipping: bool

    def apply(self, state: RequestState, answer: Answer, value: Any) -> None:
        """Skip the tasks that the answer excludes, or fail."""
        outputs.push_keys_that_airflow_refuses(self.task, self.context, value)
        try:
            self._route_downstream(state, answer, value)
        except (DownstreamTasksSkipped, HumanRejected):
            outputs.push_keys(self.task, self.context, value, self.records)
            raise

    @abstractmethod
    def _route_downstream(self, state: RequestState, answer: Answer, value: Any) -> None: ...


@dataclass
class ApprovalEffect(RoutingEffect):
    """A rejection skips the downstream tasks, or fails the task.

    :param withholds_result: Whether the task returns nothing after a rejection.
    """

    task: ApprovalTask
    withholds_result: bool
    _changed_decision: DecisionChanged | None = None

    @cached_property
    def _on_reject(self) -> object:
        return get_argument(self.task, "on_reject")

    @cached_property
    def _reject_branch(self) -> list[str]:
        return dagchecks.resolve_reject_branch(self.task, self._on_reject)

    @property
    def _continues_on_reject(self) -> bool:
        """Whether downstream tasks run after either answer. They never do without a result."""
        return not self.withholds_result and (not self.skips_tasks or self._on_reject == CONTINUE)

    @cached_property
    def _rejection(self) -> Rejection:
        from airflow_handoff._kinds.rejections import Rejection

        return Rejection(self.task, self.context, self._is_set_to_fail, self.has_own_skipping)

    @property
    def _is_set_to_fail(self) -> bool:
        return self.task.fail_on_reject or self._on_reject == "fail"

    def prepare_superseding(self) -> bool:
        """Fail like a rejection, so that a Dag that waits for this run does not take it for approved."""
        if self._is_set_to_fail:
            self._rejection.stop_superseded_work()
        return self._is_set_to_fail

    def determine_outcome(self, state: RequestState, answer: Answer) -> tuple[str, str | None]:
        """Return ``approved`` or ``rejected``."""
        is_approved = self.task.APPROVE in answer.chosen_options
        self._changed_decision = self._find_changed_decision(is_approved=is_approved)
        if self._changed_decision:
            return "approved" if is_approved else "rejected", DecisionChanged.__name__
        if is_approved:
            return "approved", None
        if not self._continues_on_reject and self._rejection.fails_task:
            return "rejected", HumanRejected.__name__
        return "rejected", None

    def _find_changed_decision(self, *, is_approved: bool) -> DecisionChanged | None:
        ti = self.context["ti"]
        if ti.try_number <= 1 or comms.get_map_index(ti) < 0 or self._continues_on_reject:
            return None
        from airflow_handoff._kinds.moved_items import find_changed_decision

        return find_changed_decision(self.task, self.context, is_approved=is_approved)

    def _route_downstream(self, state: RequestState, answer: Answer, value: Any) -> None:
        if self._changed_decision:
            raise self._changed_decision
        approved = self.task.APPROVE in answer.chosen_options
        self.task.hitl_summary_extra["approved"] = approved
        if approved and not self._reject_branch and not self._continues_on_reject:
            return
        from airflow_handoff._request.downstream import skipping

        if not approved and self._on_reject != CONTINUE:
            from airflow_handoff._kinds import rejections

            rejections.withhold_asset_events(self.task)
        if self._continues_on_reject:
            skipping.exclude_tasks(self.task, self.context, value, targets=[], later_tasks=False)
        elif approved:
            children = dagchecks.list_skippable_tasks(self.task, all_levels=False)
            reject_tasks = [child for child in children if child.task_id in self._reject_branch]
            skipping.exclude_tasks(self.task, self.context, value, reject_tasks, later_tasks=False)
        else:
            respondent_name = answer.respondent.name if answer.respondent else None
            self._rejection.stop_work(value, state.approval_key, respondent_name)


class BranchEffect(RoutingEffect):
    """The answer chooses the downstream tasks that run."""

    task: BranchTask

    def check_question(self, question: Question) -> None:
        """Raise unless each option matches a downstream task."""
        dagchecks.resolve_targets(self.task, question.options, self.task.options_mapping)

    def determine_outcome(self, state: RequestState, answer: Answer) -> tuple[str, str | None]:
        """Return ``branched``."""
        return "branched", None

    def _route_downstream(self, state: RequestState, answer: Answer, value: Any) -> None:
        from airflow_handoff._request.downstream import skipping

        task = self.task
        targets = dagchecks.resolve_targets(task, answer.chosen_options, task.options_mapping)
        chosen = [name for names in targets.values() for name in names]
        task.hitl_summary_extra["branches_to_execute"] = chosen
        if self.skips_tasks and not self.has_own_skipping:
            task.log.info("Following %s.", chosen)
            skipping.exclude_tasks(task, self.context, value, skipping.list_other_branches(task, chosen))
            return
        skipping.exclude_tasks(task, self.context, value, targets=[], later_tasks=False)
        if self.skips_tasks:
            names = [task.options_mapping.get(option, option) for option in answer.chosen_options]
            task.do_branch(self.context, names)
