"""Plan what a rejection does. The task, the start check, the pages and ``handoff check`` read this plan."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from functools import cached_property

from airflow_handoff.hitl.guards.consequences import OpenRequest, is_excluded
from airflow_handoff.hitl.guards.decisions import InstanceDecision
from airflow_handoff.hitl.guards.explained_joins import JoinFinder
from airflow_handoff.hitl.guards.graph import (
    Graph,
    Node,
    cache_on_graph,
    find_tasks_mapped_over,
    withholds_result,
)
from airflow_handoff.hitl.guards.routing import NEED_ONE_SUCCESS, Routing
from airflow_handoff.hitl.guards.trigger_rules import (
    ACCEPT_SKIPS,
    AFTER_FAILURE,
    ANY_STATE,
    FAILED,
    MIN_ONE_SUCCESS,
    SKIPPED,
    SUCCESS,
    States,
    find_stopped_tasks,
)
from airflow_handoff.hitl.policy_fields import BRANCH, CONTINUE
from airflow_handoff.hitl.task_rules import TaskRules

_ALWAYS_RUN = ("all_done", "always")


class RejectionPlan:
    """What a rejection in an approval or a summary does, and with it a mark as skipped and a newer run.

    :param rules: Its arguments. Those of an open request can differ from the serialized ones.
    """

    def __init__(self, graph: Graph, node: Node, rules: TaskRules) -> None:
        self.graph = graph
        self.node = node
        self._rules = rules
        self.is_set_to_fail = rules.fail_on_reject or rules.on_reject == "fail"
        self.continues = rules.on_reject == CONTINUE
        self.has_branch = (rules.on_reject or "").startswith(BRANCH)

    @cached_property
    def _downstream(self) -> list[Node]:
        task_ids = self.graph.find_relatives(self.node.task_id, upstream=False)
        return [self.graph.nodes[name] for name in task_ids]

    @cached_property
    def branch_ids(self) -> list[str]:
        """The tasks that ``on_reject`` names."""
        name = (self._rules.on_reject or "").removeprefix(BRANCH)
        return self.node.find_branch_tasks(name) if self.has_branch else []

    @cached_property
    def skips(self) -> Routing:
        """What it skips, unless it fails the task.

        In ``ask(on_reject="branch:notify") >> [notify, pay, summary, report]``, only ``pay`` is skipped.
        """
        graph = self.graph
        node = self.node
        if self.continues:
            return Routing(frozenset())
        all_levels = self._rules.ignore_downstream_trigger_rules and not self.has_branch
        targets = self._downstream if all_levels else [graph.nodes[name] for name in node.children]
        summary_ids = [task.task_id for task in targets if task.kind == "summary" and node.kind != "summary"]
        skipped_ids = frozenset(task.task_id for task in targets if not task.arguments.get("is_teardown"))
        skipped_ids -= graph.add_downstream([*self.branch_ids, *summary_ids])
        if not all_levels:
            skipped_ids -= set(node.rules.reports)
        without_result = {node.task_id} if withholds_result(node.arguments) else set()
        absent_ids = find_tasks_mapped_over(graph, node, without_result)
        policy = self._rules.reject_policy or "any"
        return Routing(skipped_ids, node.children - skipped_ids, all_levels, policy, absent_ids)

    @cached_property
    def unstopped_ids(self) -> list[str]:
        """The tasks because of which it fails the task, although its arguments ask for a skip.

        In ``total >> ask >> prepare >> pay{min_one}`` with ``total >> pay``, that is ``pay``.
        """
        rules = self.node.rules
        can_fail = rules.kind == "approval" or self.node.kind == "summary"
        if not can_fail or self.continues or self.is_set_to_fail:
            return []
        join_ids = self._strict_join_ids and self._strict_join_ids & self.running_joins.keys()
        return sorted(join_ids.union(rules.unstopped_tasks))

    @cached_property
    def running_joins(self) -> dict[str, set[str]]:
        """The explained joins that skipping does not stop, each with the parents that start it."""
        run = OpenRequest(self.graph, self.node)
        finder = JoinFinder(run)
        joins = finder.iter_running_joins(run.follow_decision(InstanceDecision("success", self.skips)))
        return {join.task_id: finder.find_starting_parents(join) for join in joins}

    @cached_property
    def _strict_join_ids(self) -> set[str]:
        """The joins that wait for the approval's path, and whose author may expect them to need it."""
        join_ids = {task.task_id for task in self._downstream if task.trigger_rule == MIN_ONE_SUCCESS}
        return join_ids.difference(self.node.rules.intended_joins)

    @cached_property
    def decision(self) -> InstanceDecision:
        """The state and the routing that the task leaves."""
        if self.continues:
            return InstanceDecision("success")
        if self.is_set_to_fail:
            return InstanceDecision("failed")
        if self.unstopped_ids:
            return InstanceDecision("failed", self._route_failure())
        return InstanceDecision("success", self.skips)

    def _route_failure(self) -> Routing:
        """Exclude the tasks that a skip would have stopped, and whose trigger rules ignore a failure.

        In ``ask >> prepare{all_done} >> pay{min_one}``, the failure would otherwise start ``prepare``.
        """
        graph = self.graph
        after_failure = OpenRequest(graph, self.node).follow_decision(InstanceDecision("failed"))
        unwanted_ids = self._find_excluded(self.skips).union(self.unstopped_ids)
        excluded_ids = frozenset(
            name
            for name in (*after_failure.running, *after_failure.uncertain)
            if name in unwanted_ids and graph.nodes[name].trigger_rule not in AFTER_FAILURE
        )
        # Skipping a task that the failure stops would hide the failure from the tasks after it.
        excluded_ids -= find_stopped_tasks(graph, {self.node.task_id: FAILED})
        return Routing(excluded_ids, reject_policy=self.skips.reject_policy)

    def _find_excluded(self, routing: Routing | None) -> set[str]:
        return set(routing.skipped - routing.absent) if routing else set()

    @cached_property
    def stopped_ids(self) -> frozenset[str]:
        """The tasks that it stops, whatever the other tasks do.

        In ``ask >> prepare >> pay{none_failed}``, ``pay`` is stopped only with ``fail_on_reject=True``.
        """
        known = dict.fromkeys(self._find_excluded(self.decision.routing), SKIPPED)
        if self.decision.state == "failed":
            return self._find_stopped({**known, self.node.task_id: FAILED}, SUCCESS).union(self.unstopped_ids)
        return self._find_stopped(known, ANY_STATE)

    def _find_stopped(self, known: Mapping[str, States], others: States) -> frozenset[str]:
        """In ``ask[x] >> book[x] >> pay{min_one}``, ``pay`` is not stopped, as another item may start it."""
        is_failure = known.get(self.node.task_id) == FAILED
        served_ids = [
            task.task_id
            for task in self._downstream
            if self.node.is_mapped and _may_run_for_other_items(self.graph, self.node, task, is_failure)
        ]
        stopped_ids = find_stopped_tasks(
            self.graph, {**dict.fromkeys(served_ids, others), **known}, others=others
        )
        return frozenset(
            task.task_id
            for task in self._downstream
            if task.task_id in stopped_ids
            and task.kind != "summary"
            and not task.arguments.get("is_teardown")
        )

    @cached_property
    def after_mark(self) -> Routing | None:
        """What a mark as skipped excludes. Skipping alone would start the joins that a failure stops."""
        if self.continues:
            return None
        skipped_ids = self.skips.skipped | self.stopped_ids
        if self.is_set_to_fail:  # A rejection skips nothing, so it starts no task with all_skipped.
            skipped_ids |= {task.task_id for task in self._downstream if task.trigger_rule == "all_skipped"}
        return replace(self.skips, skipped=skipped_ids)

    @cached_property
    def after_superseding(self) -> Routing:
        """What a newer run excludes. In ``ask >> log{all_done} >> pay``, only ``log`` runs."""
        nodes = self.graph.nodes
        # With one parent, a task is no join, so it stops even if a rejection continues.
        next_ids = (name for name in self.node.children if nodes[name].trigger_rule in ACCEPT_SKIPS)
        work_ids = (name for name in next_ids if len(nodes[name].parents) == 1 and not nodes[name].kind)
        stopped_ids = self.stopped_ids.union(work_ids)
        task_ids = frozenset(name for name in stopped_ids if nodes[name].trigger_rule not in _ALWAYS_RUN)
        absent_ids = find_tasks_mapped_over(self.graph, self.node, {self.node.task_id})
        return Routing(task_ids, reject_policy=self.skips.reject_policy, absent=absent_ids)

    @cached_property
    def after_failed_superseding(self) -> Routing:
        """What it excludes if the superseded task fails: also the tasks that only a failure starts.

        In ``ask >> deploy >> rollback{one_failed}``, ``rollback`` would undo the newer deployment.
        """
        skipped_ids = self.after_superseding.skipped
        known = dict.fromkeys([self.node.task_id, *skipped_ids], SKIPPED)
        return Routing(skipped_ids | self._find_stopped(known, SUCCESS), absent=self.after_superseding.absent)

    @cached_property
    def item_work_ids(self) -> frozenset[str]:
        """The tasks that run only for approved items, if they have the indexes of a mapped approval.

        In ``[ask[x] >> prepare, daily] >> pay[x]{min_one}``, ``daily`` does not start ``pay`` for the others.
        """
        rules = self.node.rules
        if not self._stops_items or rules.runs_rejected_items:
            return frozenset()
        other_ids = [
            task.task_id
            for task in self._downstream
            if task.kind == "summary" or task.trigger_rule in (*AFTER_FAILURE, "all_skipped")
        ]
        exempt_ids = self.graph.add_downstream([*self.branch_ids, *other_ids]).union(rules.intended_joins)
        work = (task for task in self._downstream if task.trigger_rule in ("all_success", MIN_ONE_SUCCESS))
        return frozenset(task.task_id for task in work if task.is_mapped) - exempt_ids

    @property
    def _stops_items(self) -> bool:
        is_approval = self.node.rules.kind == "approval"
        return self.node.is_mapped and is_approval and self._rules.is_routing_known and not self.continues

    @cached_property
    def explained_item_joins(self) -> frozenset[str]:
        """The explained joins that would run although every item of a mapped approval is rejected.

        In ``items >> ask[items] >> book[items] >> pay{min_one}`` with ``items >> pay``, that is ``pay``.
        """
        graph = self.graph
        node = self.node
        if self.has_branch or not (self._stops_items and self._strict_join_ids):
            return frozenset()
        rejection = InstanceDecision("success", self.skips)
        excluded_ids = [
            task.task_id for task in self._downstream if is_excluded(graph, node, task, rejection)
        ]
        stopped_ids = find_stopped_tasks(graph, dict.fromkeys(excluded_ids, SKIPPED))
        downstream_ids = {task.task_id for task in self._downstream}
        join_ids = [
            name
            for name in self._strict_join_ids - stopped_ids - node.children
            if graph.nodes[name].parents & downstream_ids <= stopped_ids
        ]
        return frozenset(join.task_id for join in JoinFinder(OpenRequest(graph, node)).iter_joins(join_ids))


def _may_run_for_other_items(graph: Graph, approval: Node, task: Node, is_failure: bool) -> bool:
    needs_one = task.trigger_rule in NEED_ONE_SUCCESS and not (
        is_failure and task.trigger_rule == MIN_ONE_SUCCESS
    )
    has_mapped_parent = any(graph.nodes[name].is_mapped for name in task.parents)
    return needs_one and has_mapped_parent and not task.has_same_groups(approval)


@cache_on_graph(max_entries=1024)
def plan_rejection(graph: Graph, task_id: str) -> RejectionPlan:
    """Return the plan of a deciding task."""
    node = graph.nodes[task_id]
    return RejectionPlan(graph, node, node.rules)
