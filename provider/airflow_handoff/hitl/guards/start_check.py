"""Decide whether a task may start, from the Dag's structure and the decisions upstream of it.

A task is skipped if a decision excludes it. Otherwise the parents that its trigger rule needs must count. A
parent counts if it would be allowed to start now, whatever its state, because users can set states. A
deciding task must also have succeeded. ``docs/contributing/architecture.md`` has a worked example.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Literal, NamedTuple

from airflow_handoff.hitl.guards.evidence import FINISHED, MARKED, NOT_ASKED, UNRECORDED, Decision, Evidence
from airflow_handoff.hitl.guards.graph import Graph, Node
from airflow_handoff.hitl.guards.routing import NEED_ONE_SUCCESS, Items, votes_needed

#: With these trigger rules, a task may have run before a parent decided.
_EARLY = ("always", "one_success", "one_done", "one_failed")
_REASONS = {
    "failed": "has not succeeded",
    "upstream_failed": "has not succeeded",
    "skipped": "was skipped",
    NOT_ASKED: "was skipped",
    MARKED: "was marked as successful and has not run",
    UNRECORDED: "has no record of its decision",
}


class Denial(NamedTuple):
    """Why a task must not start, and the state that it gets instead."""

    state: Literal["failed", "skipped"]
    approval: str
    reason: str


#: The denials of one task by map index. The key ``None`` stands for all other indexes.
Denials = dict[int | None, Denial | None]


class StartCheck:
    """The check for one task of a Dag version."""

    def __init__(self, graph: Graph, task_id: str) -> None:
        self.graph = graph
        self.task = graph.nodes[task_id]
        #: For each task on the way, the parents that must all count, and those of which one must.
        self._needs: dict[str, tuple[list[Node], list[Node]]] = {}
        wanted = {task_id}
        for node in reversed(graph.nodes.values()):
            if node.task_id in wanted and graph.deciders_of[node.task_id]:
                every, one = self._needs[node.task_id] = self._needed_parents(node)
                wanted |= {parent.task_id for parent in (*every, *one)}
        #: The tasks to evaluate, each after its parents.
        self.nodes = [node for node in graph.nodes.values() if node.task_id in self._needs]
        #: The tasks for which :meth:`evaluate` needs evidence.
        self.deciders = [graph.nodes[name] for name in sorted(graph.deciders_of[task_id])]

    def needs_only_own_index(self, decider: Node, items: Items) -> bool:
        """Return whether every task from *decider* to the starting one has the same map indexes."""
        below = (node for node in self.nodes if decider.task_id in self.graph.deciders_of[node.task_id])
        return all(_has_indexes_of(node, decider, items) for node in below)

    def evaluate(self, evidence: Mapping[str, Evidence], map_index: int) -> Denial | None:
        """Return why the task must not start, given the evidence for each of :attr:`deciders`."""
        denied: dict[str, Denials] = {}
        for node in self.nodes:
            has_run = node is not self.task and node.trigger_rule in _EARLY
            exclusions = [] if has_run else [self._exclusion(one, node, evidence) for one in self._over(node)]
            every, one = (
                [self._through(parent, node, denied, evidence) for parent in parents]
                for parents in self._needs[node.task_id]
            )
            denied[node.task_id] = {
                index: _first(_at(found, index) for found in (*exclusions, *every))
                or _unless_one_counts([_at(found, index) for found in one])
                for index in {None}.union(*exclusions, *every, *one)
            }
        return _at(denied.get(self.task.task_id, {None: None}), map_index)

    def _needed_parents(self, node: Node) -> tuple[list[Node], list[Node]]:
        parents = [self.graph.nodes[name] for name in sorted(node.parents)]
        if node.arguments.get("is_teardown"):  # It may always start, but Airflow runs it only after a setup.
            return [], [] if node is self.task else [one for one in parents if one.arguments.get("is_setup")]
        setups = [] if node.trigger_rule == "always" else self.graph.indirect_setups(node)
        if node.trigger_rule == "all_success":
            return parents + setups, []
        if node.trigger_rule not in NEED_ONE_SUCCESS:
            return setups, []
        by_item = {
            one.task_id
            for one in parents
            if one.is_mapped and (one.kind or self.graph.deciders_of[one.task_id])
        }
        # The task that lists the items has always succeeded, which says nothing about any one item.
        listing = node.producers - by_item if by_item else ()
        return setups, [one for one in parents if one.task_id not in listing]

    def _over(self, node: Node) -> list[Node]:
        """Return the tasks whose decisions may exclude *node*. One that reaches all levels needs no path."""
        return [one for one in self.deciders if node is self.task or one.task_id in node.parents]

    def _exclusion(self, decider: Node, node: Node, evidence: Mapping[str, Evidence]) -> Denials:
        """Return the instances of *node* that the decisions of *decider* exclude."""
        found = evidence[decider.task_id]
        policies = {
            index: one.routing.reject_policy
            for index, one in found.decisions.items()
            if one.routing and one.excludes(self.graph, decider, node)
        }
        name = decider.task_id
        denial = Denial("skipped", name, f"the decision in {name} excludes {node.task_id}")
        if _has_indexes_of(node, decider, found.items):
            return {index: denial if index in policies else None for index in (None, *found.decisions)}
        # If a mapped task has other indexes, any of its instances might be the excluded item.
        total = 1 if node.is_mapped else len(found.decisions)
        is_excluded = any(len(policies) >= votes_needed(policy, total) for policy in set(policies.values()))
        return {None: denial if is_excluded else None}

    def _through(
        self, parent: Node, node: Node, denied: Mapping[str, Denials], evidence: Mapping[str, Evidence]
    ) -> Denials:
        """Return why *parent* does not count for each instance of *node*."""
        found = denied.get(parent.task_id, {None: None})
        if parent.kind:
            unmet = self._unmet(parent, node, evidence)
            found = {index: _at(found, index) or denial for index, denial in unmet.items()}
        if self._are_aligned(node, parent, evidence):
            return found
        each = [denial for index, denial in found.items() if index is not None] or [found[None]]
        is_nested = node.shares_group_with(parent) and self.task.shares_group_with(parent)
        if is_nested or not (
            parent in self._needs[node.task_id][0] or self._is_in_doubt(parent, node, evidence)
        ):
            return {None: _unless_one_counts(each)}
        if parent.kind and node.trigger_rule in NEED_ONE_SUCCESS and None in each:
            # An item for which the Dag itself skipped the request is no vote against the others.
            decisions = evidence[parent.task_id].decisions
            before = denied.get(parent.task_id, {None: None})
            each = [(_at(before, n) if one.state == NOT_ASKED else found[n]) for n, one in decisions.items()]
        return {None: _first(sorted(filter(None, each)))}

    def _unmet(self, decider: Node, node: Node, evidence: Mapping[str, Evidence]) -> Denials:
        """Return the instances of a deciding task that have not succeeded, or that exclude *node*."""
        name = decider.task_id
        decisions = evidence[decider.task_id].decisions
        found: Denials = {index: _unless_successful(name, one) for index, one in decisions.items()}
        exclusion = self._exclusion(decider, node, evidence)
        for index, one in decisions.items() if node.trigger_rule in _EARLY else ():
            if _at(exclusion, index) and one.excludes(self.graph, decider, node):
                found[index] = _at(exclusion, index)
        # A summary is outdated while one of its approvals is pending again.
        for source in self._over(decider) if decider.kind == "summary" else ():
            is_aligned = self._are_aligned(decider, source, evidence)
            for index, one in evidence[source.task_id].decisions.items():
                if one.state not in FINISHED:
                    outdated = found.keys() & {index} if is_aligned else found
                    found |= dict.fromkeys(outdated, _unless_successful(source.task_id, one))
        return {**found, None: Denial("failed", name, f"{name} is missing")}

    def _are_aligned(self, node: Node, other: Node, evidence: Mapping[str, Evidence]) -> bool:
        """Return whether each map index refers to the same item in both tasks."""
        return node.is_in_group_of(other) or any(
            all(_has_indexes_of(task, one, evidence[one.task_id].items) for task in (node, other))
            for one in self.deciders
        )

    def _is_in_doubt(self, parent: Node, node: Node, evidence: Mapping[str, Evidence]) -> bool:
        """Return whether any instance of a parent with other indexes might be about the item of *node*."""
        if not (parent.is_mapped and node.is_mapped):
            return False
        if parent.kind:
            return node.task_id not in evidence[parent.task_id].items.results
        related = (node.task_id in found.items.related for found in evidence.values())
        return parent.task_id not in node.producers and any(related)


def _has_indexes_of(node: Node, decider: Node, items: Items) -> bool:
    return (node is decider and node.is_mapped) or node.is_in_group_of(decider) or node.task_id in items.same


def _at(denials: Denials, index: int | None) -> Denial | None:
    return denials.get(index, denials[None])


def _first(denials: Iterable[Denial | None]) -> Denial | None:
    return next(filter(None, denials), None)


def _unless_one_counts(denials: list[Denial | None]) -> Denial | None:
    """Return ``None`` if one alternative is allowed. Otherwise prefer a failure, which users notice."""
    return None if None in denials else min(filter(None, denials), default=None)


def _unless_successful(name: str, decision: Decision) -> Denial | None:
    if decision.state == "success":
        return None
    is_skipped = decision.state in ("skipped", NOT_ASKED)
    reason = _REASONS.get(decision.state or "", "is still pending")
    return Denial("skipped" if is_skipped else "failed", name, f"{name} {reason}")
