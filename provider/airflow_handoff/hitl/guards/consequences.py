"""Follow one decision of an open request to all its downstream tasks.

Each task is evaluated to the set of states in which it may end: once while the request is waiting, and once
after the decision. A task that starts is assumed to succeed, but other requests and branches can end in any
way that their arguments allow.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from functools import cached_property
from typing import NamedTuple

from airflow_handoff.hitl.guards import branches, trigger_rules
from airflow_handoff.hitl.guards.decisions import InstanceDecision
from airflow_handoff.hitl.guards.graph import Graph, Node
from airflow_handoff.hitl.guards.routing import NEED_ONE_SUCCESS
from airflow_handoff.hitl.guards.trigger_rules import ANY_STATE, FAILED, PENDING, SKIPPED, SUCCESS, States
from airflow_handoff.hitl.policy_fields import BRANCH, CONTINUE

#: The states of each task's instances. A task that has none but ``None`` may be omitted.
TaskStates = Mapping[str, Collection[str | None]]


class Consequences(NamedTuple):
    """The downstream tasks that have not started, each after its parents, by what a decision does to them.

    For a mapped request, this is about the instances for the same item.

    :param state: The state in which the request's task ends, or ``None`` if only the run can tell.
    :param stopped: The tasks that do not run because a task before them has failed, or may have.
    :param uncertain: The tasks for which it depends on the run.
    """

    state: str | None = None
    running: tuple[str, ...] = ()
    skipped: tuple[str, ...] = ()
    stopped: tuple[str, ...] = ()
    uncertain: tuple[str, ...] = ()


class OpenRequest:
    """A Dag run at a time when one request is waiting.

    :param task_states: What is known about the run, or ``None`` to describe any run that opens the request.
    :param own_item_ids: The tasks outside a mapped request's group that are known to have its map indexes.
    """

    def __init__(
        self,
        graph: Graph,
        node: Node,
        task_states: TaskStates | None = None,
        own_item_ids: Collection[str] = (),
    ) -> None:
        self.graph = graph
        self.node = node
        self._own_item_ids = own_item_ids
        self._downstream_ids = graph.find_relatives(node.task_id, upstream=False)
        #: The upstream branches that are assumed to have chosen only the path to the request.
        self.assumed_branches: list[str] = []
        #: The states in which each task may be while the request is waiting.
        self._states: dict[str, States] = {}
        #: The tasks that may still skip each task.
        self._skippers: dict[str, list[str]] = {}
        #: The tasks that may wait for an answer, and what the scheduler may do with each task until then.
        self._waiting: list[Node] = []
        self._results: dict[str, States] = {}
        self._assume_request_is_open(assumes_choices=task_states is None)
        self._add_known_states(task_states or {})
        self._states[node.task_id] = PENDING
        self._evaluate_while_waiting()

    @cached_property
    def early_tasks(self) -> tuple[str, ...]:
        """The downstream tasks that run without waiting for the answer."""
        return tuple(name for name, result in self._results.items() if result == SUCCESS)

    @property
    def downstream_tasks(self) -> tuple[str, ...]:
        """The downstream tasks that have not started."""
        return tuple(self._results)

    @cached_property
    def successful_ids(self) -> set[str]:
        """The relevant tasks that succeed while the request is waiting."""
        return {name for name, states in self._states.items() if states == SUCCESS}

    def may_succeed(self, task_id: str) -> bool:
        """Return whether a relevant task may succeed while the request is waiting."""
        return "success" in self._states[task_id]

    def follow_decision(
        self, decision: InstanceDecision, item_work_ids: Collection[str] = ()
    ) -> Consequences:
        """Return what happens to the downstream tasks.

        After a rejection in ``ask >> pay >> report{all_done}``, ``pay`` is skipped and ``report`` runs.

        :param item_work_ids: The tasks that the start check stops for this item, if they have its index.
        """
        states = dict(self._states)
        states[self.node.task_id] = frozenset({str(decision.state)})
        results = dict(self._results)
        for task in self._waiting:
            name = task.task_id
            result = self._apply_trigger_rule(task, states)
            if name in results:
                result = self._apply_decision(task, result, decision, states)
                has_own_index = task.has_same_groups(self.node) or name in self._own_item_ids
                if name in item_work_ids and has_own_index and "success" in result:
                    result = result - SUCCESS - FAILED or SKIPPED
                results[name] = (results[name] - PENDING) | result
            states[name] = (self._states[name] | _list_end_states(task, result)) - PENDING
        return _group_results(decision.state, results)

    def _assume_request_is_open(self, *, assumes_choices: bool) -> None:
        """Record what must have happened before the request could open."""
        nodes = self.graph.nodes
        path = [self.node]
        for task in path:
            needs_all = task.trigger_rule == "all_success"
            if needs_all or (task.trigger_rule in NEED_ONE_SUCCESS and len(task.parents) == 1):
                path += [nodes[name] for name in task.parents if name not in self._states]
                self._states.update(dict.fromkeys(task.parents, SUCCESS))
        for task in path:
            if unsuccessful := self._find_unsuccessful_tasks(task):
                self._states = unsuccessful | self._states
        path_ids = {task.task_id for task in path}
        for task in filter(picks_paths, path[1:]):
            for name in task.children - self.graph.add_downstream(task.children & path_ids):
                if assumes_choices and not trigger_rules.can_start_early(nodes[name]):
                    self._assume_skipped(task, name)
                else:
                    self._skippers.setdefault(name, []).append(task.task_id)

    def _find_unsuccessful_tasks(self, task: Node) -> dict[str, States]:
        """Return the states of the tasks that cannot have succeeded, given that *task* has started."""
        failures = FAILED | trigger_rules.UPSTREAM_FAILED
        if task.trigger_rule == "all_skipped":
            return dict.fromkeys(task.parents, SKIPPED)
        if task.trigger_rule == "all_failed":
            return dict.fromkeys(task.parents, failures)
        if task.trigger_rule != "one_failed" or not task.parents:
            return {}
        stopped_ids = set(self.graph.nodes) - self._downstream_ids
        for name in task.parents:  # Any of them may be the one that has failed.
            stopped_ids &= trigger_rules.find_stopped_tasks(self.graph, {name: failures})
        return {
            name: failures if name in task.parents else ANY_STATE - SUCCESS
            for name in stopped_ids
            if not self.graph.nodes[name].is_mapped  # Its other instances may have succeeded.
        }

    def _assume_skipped(self, branch: Node, skipped_id: str) -> None:
        self._states[skipped_id] = SKIPPED
        is_joined = self._downstream_ids & self.graph.find_relatives(skipped_id, upstream=False)
        if is_joined and branch.task_id not in self.assumed_branches:
            self.assumed_branches.append(branch.task_id)

    def _add_known_states(self, task_states: TaskStates) -> None:
        for name, instance_states in task_states.items():
            if name not in self.graph.nodes or not instance_states or None in instance_states:
                continue
            finished = frozenset(map(str, instance_states)) & ANY_STATE
            if finished == set(instance_states):
                self._states[name] = finished
            elif name in self._downstream_ids:
                self._states[name] = finished | _list_end_states(self.graph.nodes[name], SUCCESS)

    def _find_relevant_tasks(self) -> set[str]:
        """Return the downstream tasks, and the tasks before them whose states are unknown."""
        relevant_ids = set(self._downstream_ids)
        unvisited = list(relevant_ids)
        while unvisited:
            for name in self.graph.nodes[unvisited.pop()].parents:
                if name not in relevant_ids and name not in self._states:
                    relevant_ids.add(name)
                    unvisited.append(name)
        return relevant_ids

    def _evaluate_while_waiting(self) -> None:
        relevant_ids = self._find_relevant_tasks()
        for name, task in self.graph.nodes.items():
            if name not in relevant_ids or name in self._states:
                continue
            result = self._apply_trigger_rule(task, self._states)
            if self.node.is_mapped and name in self._downstream_ids:
                result = self._wait_for_item(task, result)
            if name in self._downstream_ids:
                self._results[name] = result
            self._states[name] = _list_end_states(task, result)
            if task.kind and "success" in result:  # Its answer may come later.
                self._states[name] |= PENDING
            if "pending" in self._states[name]:
                self._waiting.append(task)
            for target_id in _list_skippable_tasks(self.graph, task):
                self._skippers.setdefault(target_id, []).append(name)

    def _wait_for_item(self, task: Node, result: States) -> States:
        """Return what happens to a task after a mapped request while one item is waiting."""
        if not task.has_same_groups(self.node):
            return ANY_STATE if task.trigger_rule in trigger_rules.START_EARLY else PENDING
        other_parents = task.parents - task.producers - self._downstream_ids - {self.node.task_id}
        if task.trigger_rule == "one_success" and task.parents & task.producers and not other_parents:
            return ANY_STATE  # It starts once the items are listed, and the start check may then stop it.
        return result

    def _apply_trigger_rule(self, task: Node, states: Mapping[str, States]) -> States:
        """Return what the scheduler may do with a task. ``success`` means that it starts."""
        rule = task.trigger_rule
        parents = [states[name] for name in trigger_rules.list_counted_parents(self.graph, task)]
        result = trigger_rules.apply_trigger_rule(rule, parents)
        if task.arguments.get("is_teardown"):  # It also waits for the parents that are not setups.
            waiting = trigger_rules.apply_trigger_rule("all_done", [states[name] for name in task.parents])
            result = _add_condition(result, waiting)
        elif rule != "always" and (setups := self.graph.find_indirect_setups(task)):
            setup_states = [states.get(setup.task_id, SUCCESS) for setup in setups]
            result = _add_condition(result, trigger_rules.apply_trigger_rule("all_success", setup_states))
        for skipper_id in self._skippers.get(task.task_id, ()):
            if "success" in states[skipper_id]:
                return result | SKIPPED
        return result

    def _apply_decision(
        self, task: Node, result: States, decision: InstanceDecision, states: Mapping[str, States]
    ) -> States:
        """Return what happens to a downstream task, given the *result* of its trigger rule."""
        if is_excluded(self.graph, self.node, task, decision):
            if not is_skip_certain(self.node, task, decision):
                return ANY_STATE
            waits_for_other_items = self.node.is_mapped and not task.has_same_groups(self.node)
            if waits_for_other_items and "failed" in _list_end_states(self.node, SUCCESS):
                return SKIPPED | trigger_rules.UPSTREAM_FAILED
            return SKIPPED
        if not self.node.is_mapped:
            return result
        if not task.has_same_groups(self.node) or self.node.arguments.get("_is_mapped"):
            return self._add_other_items(task, result, states)
        if task.trigger_rule in NEED_ONE_SUCCESS:  # The start check ignores the task that lists the items.
            parents = [states[name] for name in task.parents - task.producers]
            if "success" not in trigger_rules.apply_trigger_rule(task.trigger_rule, parents):
                return result | SKIPPED if decision.state == "skipped" else (result - SUCCESS or SKIPPED)
        return result

    def _add_other_items(self, task: Node, result: States, states: Mapping[str, States]) -> States:
        """Widen the result for a task that also waits for the other items of a mapped request.

        In ``ask[x] >> total``, approving this item does not make ``total`` certain.
        """
        request = self.node
        affected_ids = (task.parents & self._downstream_ids) | (task.parents & {request.task_id})
        mapped_parents = [self.graph.nodes[name] for name in affected_ids if self.graph.nodes[name].is_mapped]
        is_own_item = task.task_id in self._own_item_ids or task.producers == {request.task_id}
        if (
            "success" in result
            and not is_own_item
            and task.task_id in _list_skippable_tasks(self.graph, request)
        ):
            result |= SKIPPED
        if not mapped_parents or (task.trigger_rule == "all_done" and not task.is_mapped):
            return result
        if task.trigger_rule != "all_success":
            return ANY_STATE
        if mapped_parents == [request]:
            other_items = trigger_rules.apply_trigger_rule(
                "all_success", [_list_end_states(request, SUCCESS)]
            )
            return result | (other_items - SUCCESS)
        # A parent outside the group may have no instance for this item, which then skips nothing.
        has_stopped_parent = any(
            "success" not in states[parent.task_id]
            for parent in mapped_parents
            if parent.has_same_groups(request) or task.producers == {parent.task_id}
        )
        return SKIPPED | trigger_rules.UPSTREAM_FAILED if has_stopped_parent else ANY_STATE


def is_excluded(graph: Graph, node: Node, task: Node, decision: InstanceDecision) -> bool:
    """Return whether a downstream task is excluded, or has no instance for a rejected item."""
    if decision.routing is None:
        return False
    return task.task_id in decision.routing.absent or decision.excludes(graph, node, task)


def is_skip_certain(node: Node, task: Node, decision: InstanceDecision) -> bool:
    """Return whether one instance can exclude a task. One that all items share may need more."""
    is_shared = node.is_mapped and not task.is_mapped
    return not is_shared or (decision.routing is not None and decision.routing.reject_policy == "any")


def _add_condition(result: States, condition: States) -> States:
    """Combine the results of two rules that must both let a task start."""
    return (condition - SUCCESS) | (result if "success" in condition else result - SUCCESS)


def picks_paths(task: Node) -> bool:
    """Return whether a task can follow some of its children and skip the others."""
    if task.kind == "decision":
        return task.rules.kind != "approval" or (task.rules.on_reject or "").startswith(BRANCH)
    return branches.can_skip_tasks(task) and branches.classify_branch(task) != "short circuit"


def _list_skippable_tasks(graph: Graph, task: Node) -> Collection[str]:
    """Return the tasks that another branch, short circuit or decision may skip."""
    if task.kind in ("decision", "summary"):
        if task.rules.on_reject == CONTINUE:
            return ()
        all_levels = (
            task.rules.ignore_downstream_trigger_rules
            or "ignore_downstream_trigger_rules" in task.rules.unknown
        )
    elif branches.can_skip_tasks(task):
        if branches.classify_branch(task) == "branch":
            return task.children
        all_levels = True
    else:
        return ()
    names = graph.find_relatives(task.task_id, upstream=False) if all_levels else task.children
    if task.kind == "decision" and not picks_paths(task):
        names = {name for name in names if graph.nodes[name].kind != "summary"}
    if not all_levels:
        names = set(names).difference(task.rules.reports)
    return {name for name in names if not graph.nodes[name].arguments.get("is_teardown")}


def _list_end_states(task: Node, result: States) -> States:
    """Return how a task may end, given what the scheduler may do with it."""
    if not task.kind or "success" not in result:
        return result
    if task.arguments.get("response_timeout") is not None:
        return result | FAILED | SKIPPED
    rules = task.rules
    may_fail = rules.fail_on_reject or rules.on_reject == "fail" or not rules.is_routing_known
    return result | FAILED if may_fail else result


def _group_results(state: str | None, results: Mapping[str, States]) -> Consequences:
    running, skipped, stopped, uncertain = [], [], [], []
    for name, result in results.items():
        if result == SUCCESS:
            running.append(name)
        elif result == SKIPPED:
            skipped.append(name)
        elif "success" in result:
            uncertain.append(name)
        else:
            stopped.append(name)
    return Consequences(state, tuple(running), tuple(skipped), tuple(stopped), tuple(uncertain))
