"""Decide whether a task may start, from the Dag's structure and the state of its upstream approvals.

A task is denied if a decision excludes it, or if its trigger rule needs an upstream task that is denied or is
an approval that has not succeeded. The states of other tasks are ignored, because users can set them.

A request is also denied while one of its inputs is unfinished, because it would show an outdated value.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import Literal, NamedTuple

from airflow_handoff.hitl import clearing, indexes
from airflow_handoff.hitl.graph import Graph, Node
from airflow_handoff.hitl.indexes import Relation
from airflow_handoff.hitl.policy import BRANCH
from airflow_handoff.hitl.routing import Routing

_NEED_ONE_SUCCESS = ("one_success", "all_done_min_one_success", "none_failed_min_one_success")
_FINISHED = ("success", "skipped", "failed", "upstream_failed")
#: Stands for the state of a successful summary or loop gate that has not run.
MARKED = "marked"


class Denial(NamedTuple):
    """Why a task must not start, and the state that it gets instead."""

    state: Literal["failed", "skipped"]
    approval: str
    reason: str


@dataclass(frozen=True)
class Evidence:
    """What is known about the instances of one deciding task.

    :param states: The number of instances in each state.
    :param own_states: The same for the map index of the starting task.
    :param routings: The decisions that exclude tasks, by map index.
    :param failed_by_rejection: Whether a rejection has failed an instance, which excludes nothing.
    """

    states: Counter[str | None] = field(default_factory=Counter)
    own_states: Counter[str | None] = field(default_factory=Counter)
    routings: Mapping[int, Routing] = field(default_factory=dict)
    failed_by_rejection: bool = False


class Scope(Enum):
    """The instances of an upstream task that must be allowed."""

    SAME_INDEX = "the one with the map index of the starting task"
    EVERY = "all of them"
    ONE = "at least one"


class StartCheck:
    """The check for one task of a Dag version."""

    def __init__(self, graph: Graph, task_id: str) -> None:
        self.graph, self.task = graph, graph.nodes[task_id]
        self._start = (task_id, Scope.SAME_INDEX if self.task.mapping.axes else Scope.EVERY)
        #: The scopes in which each task is evaluated.
        self._scopes: dict[str, set[Scope]] = {task_id: {self._start[1]}}
        #: The upstream deciding tasks, each with whether only the same map index is relevant.
        self.needs = dict.fromkeys(graph.deciders_of[task_id], True)
        #: The same for the upstream tasks that must have finished.
        self.inputs = _inputs(graph, self.task)
        for node in reversed(graph.nodes.values()):
            for scope in self._scopes.get(node.task_id, ()):
                # A rejection at any index can move the items of a zip.
                is_own = scope is Scope.SAME_INDEX and all(len(one.sources) < 2 for one in node.mapping.axes)
                for decider in self._deciders(node):
                    if not (is_own and node.mapping.is_aligned_with(decider.mapping)):
                        self.needs[decider.task_id] = False
                for parent in self._needed_parents(node):
                    self._scopes.setdefault(parent.task_id, set()).add(_scope_of(parent, node, scope))

    def unfinished_input(self, states: Iterable[tuple[str, str | None]]) -> Denial | None:
        """Return a denial if an instance of :attr:`inputs`, given as task ID and state, may still run."""
        name = min((name for name, state in states if state not in (*_FINISHED, "removed")), default=None)
        return None if name is None else Denial("failed", name, f"its upstream task {name} has not finished")

    def evaluate(self, evidence: Mapping[str, Evidence], map_index: int) -> Denial | None:
        """Return why the task must not start, given the evidence for each of :attr:`needs`."""
        denied: dict[tuple[str, Scope], Denial | None] = {}
        for node in self.graph.nodes.values():
            for scope in self._scopes.get(node.task_id, ()):
                exclusions = (
                    self._exclusion(decider, evidence[decider.task_id], node, scope, map_index)
                    for decider in self._deciders(node)
                )
                parents = []
                for parent in sorted(self._needed_parents(node), key=lambda one: one.task_id):
                    wanted = _scope_of(parent, node, scope)
                    parents.append(
                        denied[parent.task_id, wanted] or self._unmet(parent, node, evidence, wanted)
                    )
                is_blocked = any(parents) if node.trigger_rule == "all_success" else all(parents)
                inherited = next(filter(None, parents), None) if is_blocked else None
                denied[node.task_id, scope] = next(filter(None, exclusions), inherited)
        return denied[self._start]

    def _deciders(self, node: Node) -> Iterator[Node]:
        """Yield the tasks whose decisions may exclude *node*. One that reaches all levels needs no path."""
        names = self.graph.deciders_of[node.task_id]
        return (self.graph.nodes[name] for name in sorted(names) if node is self.task or name in node.parents)

    def _needed_parents(self, node: Node) -> list[Node]:
        if node.trigger_rule not in ("all_success", *_NEED_ONE_SUCCESS):
            return []
        parents = [self.graph.nodes[name] for name in node.parents]
        by_item = {
            one.task_id
            for one in parents
            if node.mapping.is_aligned_with(one.mapping) or _decides_on_items(one, node)
        }
        if node.trigger_rule != "all_success" and by_item:
            # The task that lists the items has always succeeded, which says nothing about any one item.
            return [one for one in parents if one.task_id not in node.mapping.producers - by_item]
        return parents

    def _unmet(
        self, parent: Node, child: Node, evidence: Mapping[str, Evidence], scope: Scope
    ) -> Denial | None:
        """Return a denial if *parent* is a deciding task that has not succeeded."""
        if parent.role is None:
            return None

        def states_of(node: Node) -> Counter[str | None]:
            is_own = scope is Scope.SAME_INDEX and node.mapping.is_aligned_with(parent.mapping)
            return evidence[node.task_id].own_states if is_own else evidence[node.task_id].states

        name, states = parent.task_id, states_of(parent)
        others = [state for state in states if state != "success"]
        if not states:
            return Denial("failed", name, f"{name} is missing")
        # A rejection that fails an ApprovalOperator is still in its output.
        has_rejected_item = (
            evidence[name].failed_by_rejection and name in child.mapping.producers and not withholds(parent)
        )
        if others and not (states["success"] and scope is Scope.ONE and not has_rejected_item):
            return _denial_for(name, others)
        # A summary is outdated while one of its approvals is pending again.
        for source in self._deciders(parent) if parent.role == "summary" else ():
            if pending := [state for state in states_of(source) if state not in _FINISHED]:
                return _denial_for(source.task_id, pending)
        return None

    def _exclusion(
        self, decider: Node, found: Evidence, node: Node, scope: Scope, index: int
    ) -> Denial | None:
        """Return a denial if the decisions of *decider* exclude *node*."""
        votes, total = 0, found.states.total()
        for own_index, routing in found.routings.items():
            excluded = _Excluded(self.graph, decider, routing)
            if node.task_id not in excluded:
                continue
            relation = indexes.relation(
                decider.mapping,
                node.mapping,
                withholds=routing.withholds,
                excluded=excluded,
                mapping_of=lambda name: self.graph.nodes[name].mapping,
            )
            if relation is Relation.SAME_INDEX and scope is Scope.SAME_INDEX:
                votes, needed = int(own_index == index), 1
            else:
                votes += relation is not Relation.FILTERED
                by_index = total if relation is Relation.SAME_INDEX and scope is Scope.ONE else 1
                is_shared = relation is Relation.SHARED
                needed = indexes.votes_needed(routing.reject_policy, total) if is_shared else by_index
            if votes >= max(needed, 1):
                reason = f"the decision in {decider.task_id} excludes {node.task_id}"
                return Denial("skipped", decider.task_id, reason)
        return None


@dataclass(frozen=True)
class _Excluded:
    """The IDs of the tasks that one decision excludes."""

    graph: Graph
    decider: Node
    routing: Routing

    def __contains__(self, task_id: object) -> bool:
        name = str(task_id)
        if self.decider.task_id not in self.graph.deciders_of[name]:
            return False
        if name in self.routing.skipped:
            return True
        # These are omitted from every record, so they are not tasks that were added later.
        is_exempt = self.graph.nodes[name].arguments.get("is_teardown") or (
            name in self.graph.left_to_summaries and name not in self.decider.children
        )
        return not is_exempt and self.routing.excludes(name, self.decider.children)


def _inputs(graph: Graph, request: Node) -> dict[str, bool]:
    """Return the indirect upstream tasks of an approval that have finished unless a later task was marked."""
    if request.role != "request" or not clearing.approves_something(request, ()):
        return {}
    needed, found, own = {request.task_id}, {}, request.mapping
    for node in reversed(graph.nodes.values()):
        if node.task_id not in needed or node.trigger_rule != "all_success":
            continue
        for parent in (graph.nodes[name] for name in node.parents):
            is_shared = own.shares_group_with(parent.mapping)
            # Airflow adds setup and teardown tasks to unrelated clears. Nested groups have other indexes.
            is_exempt = parent.arguments.get("is_setup") or parent.arguments.get("is_teardown")
            if is_exempt or (is_shared and own.groups != parent.mapping.groups):
                continue
            needed.add(parent.task_id)
            if node is not request:
                found[parent.task_id] = is_shared
    return found


def assumed_rejection(graph: Graph, approval: Node) -> Routing:
    """Return the routing of a rejection whose record is gone, as far as the serialized Dag reveals it."""
    followed = {name for name in approval.children if graph.nodes[name].role == "summary"}
    branch = str(approval.policy_field("on_reject") or "")
    if branch.startswith(BRANCH):
        followed |= _named(approval.children, branch.removeprefix(BRANCH))
    for name in list(followed):
        followed |= graph.relatives(name, upstream=False)
    # An approval in a mapped task group does not serialize its reject_policy.
    policy = approval.arguments.get("reject_policy", "all" if approval.mapping.groups else "any")
    return Routing(frozenset(), frozenset(followed), reject_policy=policy, withholds=withholds(approval))


def withholds(approval: Node) -> bool:
    """Return whether a task has no return value after a rejection."""
    return approval.arguments.get("_operator_name") == "@task.approval"


def _named(task_ids: Collection[str], name: str) -> set[str]:
    """Match a task or task group ID, which may be relative to an enclosing group."""
    return {task_id for task_id in task_ids if f".{name}." in f".{task_id}."}


def _decides_on_items(parent: Node, node: Node) -> bool:
    """Return whether *parent* is a mapped deciding task, and *node* is expanded separately."""
    own, other = parent.mapping, node.mapping
    return bool(parent.role and own.axes and other.axes) and not own.shares_group_with(other)


def _scope_of(parent: Node, node: Node, scope: Scope) -> Scope:
    """Return which instances of *parent* must be allowed for the instances of *node* in *scope*."""
    if scope is Scope.SAME_INDEX and node.mapping.is_aligned_with(parent.mapping):
        return scope
    if _decides_on_items(parent, node) and not (
        node.mapping.is_aligned_with(parent.mapping) or node.mapping.has_only_results_of(parent.mapping)
    ):
        return Scope.EVERY  # Any of them might decide on this item.
    is_partial = scope is not Scope.EVERY and node.mapping.shares_group_with(parent.mapping)
    return Scope.EVERY if node.trigger_rule == "all_success" and not is_partial else Scope.ONE


def _denial_for(name: str, states: Collection[str | None]) -> Denial:
    if any(state not in (*_FINISHED, MARKED) for state in states):
        return Denial("failed", name, f"{name} is still pending")
    if MARKED in states:
        return Denial("failed", name, f"{name} was marked as successful and has not run")
    if set(states) == {"skipped"}:
        return Denial("skipped", name, f"{name} was skipped")
    return Denial("failed", name, f"{name} has not succeeded")
