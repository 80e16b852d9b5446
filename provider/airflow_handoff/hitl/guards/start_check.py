"""Decide whether a task may start, from the Dag's structure and the decisions upstream of it.

A task is skipped if a decision excludes it. Otherwise the parents that its trigger rule needs must count. A
parent counts if it would be allowed to start now, whatever its state, because users can set states. A
deciding task must also have succeeded. ``docs/contributing/architecture.md`` has a worked example.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from airflow_handoff.hitl.guards import denials as reasons
from airflow_handoff.hitl.guards.decisions import (
    DISPLACED,
    FINISHED_STATES,
    NOT_ASKED,
    Evidence,
    has_same_indexes,
)
from airflow_handoff.hitl.guards.denials import Denial, Denials, deny_if_all_denied
from airflow_handoff.hitl.guards.displaced import mark_displaced_approvals
from airflow_handoff.hitl.guards.graph import Graph, Node, cache_on_graph
from airflow_handoff.hitl.guards.items import ItemCheck
from airflow_handoff.hitl.guards.joins import Choices, Join, JoinCheck, find_join, stops_join
from airflow_handoff.hitl.guards.moved_items import deny_moved_item
from airflow_handoff.hitl.guards.routing import NEED_ONE_SUCCESS, ItemMatches, count_votes_needed
from airflow_handoff.hitl.guards.trigger_rules import ACCEPT_SKIPS, START_EARLY


class _NeededParents(NamedTuple):
    """The upstream tasks that must all count, and the alternatives of which one must."""

    required: list[Node]
    alternatives: list[Node]


class StartCheck:
    """The check for one task of a Dag version."""

    def __init__(self, graph: Graph, task_id: str) -> None:
        self.graph = graph
        self.task = graph.nodes[task_id]
        #: The parents that each task on the way needs.
        self._needs: dict[str, _NeededParents] = {}
        self._joins: dict[str, Join] = {}
        relevant_ids = {task_id}
        for node in reversed(graph.nodes.values()):
            if node.task_id in relevant_ids and graph.upstream_deciders[node.task_id]:
                if join := find_join(graph, node):
                    self._joins[node.task_id] = join
                needs = _find_needed_parents(
                    graph, node.task_id, is_starting=node is self.task, is_join=join is not None
                )
                self._needs[node.task_id] = needs
                relevant_ids |= {parent.task_id for parent in (*needs.required, *needs.alternatives)}
        #: The tasks to evaluate, each after its parents.
        self.nodes = [node for node in graph.nodes.values() if node.task_id in self._needs]
        #: The tasks for which :meth:`evaluate` needs evidence.
        self.deciders = [graph.nodes[name] for name in sorted(graph.upstream_deciders[task_id])]
        branch_ids = {branch.node.task_id for join in self._joins.values() for branch in join.branches}
        #: The plain branches whose choices it needs.
        self.branches = [graph.nodes[name] for name in sorted(branch_ids)]

    def needs_only_own_choice(self, branch: Node) -> bool:
        """Return whether a branch has the same map indexes as all tasks to evaluate."""
        return all(node.has_same_groups(branch) for node in self.nodes)

    def needs_only_own_index(self, decider: Node, items: ItemMatches) -> bool:
        """Return whether every task from *decider* to the starting one has the same map indexes."""
        return all(has_same_indexes(node, decider, items) for node in self._list_nodes_after(decider))

    def _list_nodes_after(self, decider: Node) -> list[Node]:
        return [node for node in self.nodes if decider.task_id in self.graph.upstream_deciders[node.task_id]]

    def evaluate(
        self, evidence: Mapping[str, Evidence], map_index: int, choices: Choices | None = None
    ) -> Denial | None:
        """Return why the task must not start, given the records of :attr:`deciders` and :attr:`branches`."""
        denials_by_task = self.evaluate_all(evidence, choices or {})
        return get_denial(denials_by_task.get(self.task.task_id, {None: None}), map_index)

    def evaluate_all(self, evidence: Mapping[str, Evidence], choices: Choices) -> dict[str, Denials]:
        """Return the denials of the task, and of the tasks on the way to it."""
        evidence = mark_displaced_approvals(self.graph, evidence, choices)
        join_check = JoinCheck(self.graph, evidence, choices)
        denials_by_task: dict[str, Denials] = {}
        for node in self.nodes:
            denials_by_task[node.task_id] = self._evaluate_node(node, denials_by_task, evidence, join_check)
        return denials_by_task

    def _evaluate_node(
        self,
        node: Node,
        denials_by_task: Mapping[str, Denials],
        evidence: Mapping[str, Evidence],
        join_check: JoinCheck,
    ) -> Denials:
        """Return the denials of one task, given those of its upstream tasks."""
        may_have_run = node is not self.task and node.trigger_rule in START_EARLY
        exclusions = []
        if not may_have_run:
            deciders = self._list_relevant_deciders(node, evidence)
            exclusions = [self._find_exclusions(decider, node, evidence) for decider in deciders]
        if node.trigger_rule in ACCEPT_SKIPS:
            exclusions.append(self._find_displaced_gates(node, evidence))
        item_check = ItemCheck(self.graph, node, evidence)
        unapproved_items = item_check.find_unapproved_items()
        needs = self._needs[node.task_id]
        required = [
            self._find_parent_denials(parent, node, denials_by_task, evidence) for parent in needs.required
        ]
        alternatives = {
            parent.task_id: self._find_parent_denials(parent, node, denials_by_task, evidence)
            for parent in needs.alternatives
        }
        join = self._joins.get(node.task_id)
        items = join_check.list_items(join) if join else ()
        node_denials: Denials = {}
        for index in {None}.union(*exclusions, *required, *alternatives.values(), unapproved_items, items):
            candidates = (get_denial(denials, index) for denials in (*exclusions, *required))
            denial = next(filter(None, candidates), None)
            by_parent = {name: get_denial(denials, index) for name, denials in alternatives.items()}
            if denial is None and join:
                denial = _deny_join(join_check, join, index, by_parent)
            elif denial is None:
                denial = deny_if_all_denied(list(by_parent.values()))
            denial = denial or item_check.deny_cut_off_join(by_parent)
            node_denials[index] = denial or get_denial(unapproved_items, index)
        return node_denials

    def _list_relevant_deciders(self, node: Node, evidence: Mapping[str, Evidence]) -> list[Node]:
        """Return the deciders that may exclude *node*: all for the starting task, and else its parents.

        A superseded request also excludes a later join. In ``ask >> prepare >> pay{none_failed} >> book``,
        marking ``pay`` as successful therefore does not start ``book``.
        """
        names = self.graph.upstream_deciders[node.task_id]
        if node is not self.task:
            is_join = node.trigger_rule in ACCEPT_SKIPS
            names = frozenset(
                n for n in names if n in node.parents or (is_join and evidence[n].is_superseded)
            )
        return [self.graph.nodes[name] for name in sorted(names)]

    def _find_displaced_gates(self, node: Node, evidence: Mapping[str, Evidence]) -> Denials:
        """Return the instances of *node* that would take a displaced approval for one that was bypassed.

        In ``choose >> check >> ask >> pay{none_failed}``, ``check`` is new, so Airflow has skipped ``ask``.
        """
        decider_ids = sorted(self.graph.upstream_deciders[node.task_id])
        displaced = [
            (name, index, decision.denial)
            for name in decider_ids
            for index, decision in evidence[name].decisions.items()
            if decision.state == DISPLACED
        ]
        denials: Denials = {None: None}
        if not displaced:
            return denials
        gate_ids = [
            name
            for name in decider_ids
            if self.graph.nodes[name].kind == "decision" and stops_join(self.graph, name, node)
        ]
        for name, index, denial in displaced:
            # As for any join, one of several parallel approvals suffices, and the last of a sequence decides.
            others = (
                evidence[gate].decisions
                for gate in gate_ids
                if gate not in self.graph.upstream_deciders[name]
            )
            is_approved = any(index in other and other[index].state == "success" for other in others)
            if name in gate_ids and not is_approved:
                is_aligned = index >= 0 and has_same_indexes(
                    node, self.graph.nodes[name], evidence[name].items
                )
                denials[index if is_aligned else None] = denial
        return denials

    def _find_exclusions(self, decider: Node, node: Node, evidence: Mapping[str, Evidence]) -> Denials:
        """Return the instances of *node* that the decisions of *decider* exclude.

        In ``ask[x] >> [pay[x], total]``, one rejection excludes its own ``pay``, and ``total``.
        """
        decider_evidence = evidence[decider.task_id]
        policies = {
            index: decision.routing.reject_policy
            for index, decision in decider_evidence.decisions.items()
            if decision.routing and decision.excludes(self.graph, decider, node)
        }
        denials = {
            index: decider_evidence.decisions[index].deny_excluded(decider.task_id, node.task_id)
            for index in policies
        }
        if has_same_indexes(node, decider, decider_evidence.items):
            if node is self.task:  # The tasks before it may have finished before the edit.
                denials |= self._deny_moved_items(decider, decider_evidence)
            return {index: denials.get(index) for index in decider_evidence.decisions} | {None: None}
        # If a mapped task has other indexes, any of its instances might be the excluded item.
        total = 1 if node.is_mapped else len(decider_evidence.decisions)
        is_excluded = any(
            len(policies) >= count_votes_needed(policy, total) for policy in set(policies.values())
        )
        if not is_excluded:
            return {None: None}
        if node.task_id in decider_evidence.items.unknown and len(policies) < len(decider_evidence.decisions):
            return {None: reasons.fail_for_unmatched_items(decider.task_id, node.task_id)}
        # An instance whose decision is certain takes precedence, and a person's over that of a newer run.
        return {None: max(denials.values(), key=lambda denial: (denial.state, denial.cause == "excluded"))}

    def _deny_moved_items(self, decider: Node, evidence: Evidence) -> dict[int, Denial]:
        """Return the instances of the starting task that an edit has given another item."""
        denials = {}
        for index, decision in evidence.decisions.items():
            if decision.asked_in is None:
                continue
            if denial := deny_moved_item(self.graph, decision.asked_in.graph, decider, self.task, index):
                denials[index] = denial
        return denials

    def _find_parent_denials(
        self,
        parent: Node,
        node: Node,
        denials_by_task: Mapping[str, Denials],
        evidence: Mapping[str, Evidence],
    ) -> Denials:
        """Return why *parent* does not count for each instance of *node*.

        In ``ask >> prepare >> pay``, a ``prepare`` that a user has marked as successful does not count.
        """
        denials = denials_by_task.get(parent.task_id, {None: None})
        if parent.kind:
            decider_denials = self._find_decider_denials(parent, node, evidence)
            denials = {
                index: get_denial(denials, index) or denial for index, denial in decider_denials.items()
            }
        if self._are_aligned(node, parent, evidence):
            return denials
        instance_denials = [denial for index, denial in denials.items() if index is not None]
        if not instance_denials:
            instance_denials = [denials[None]]
        is_nested = node.shares_group_with(parent) and self.task.shares_group_with(parent)
        needs_every_instance = not is_nested and (
            parent in self._needs[node.task_id].required or self._may_concern_item(parent, node, evidence)
        )
        if not needs_every_instance:
            return {None: deny_if_all_denied(instance_denials)}
        if parent.kind and node.trigger_rule in NEED_ONE_SUCCESS and None in instance_denials:
            # An item for which the Dag itself skipped the request is no vote against the others.
            upstream_denials = denials_by_task.get(parent.task_id, {None: None})
            instance_denials = []
            for index, decision in evidence[parent.task_id].decisions.items():
                if decision.state == NOT_ASKED:
                    instance_denials.append(get_denial(upstream_denials, index))
                else:
                    instance_denials.append(denials[index])
        found = filter(None, instance_denials)
        return {None: min(found, key=lambda denial: (not denial.is_final, denial), default=None)}

    def _find_decider_denials(self, decider: Node, node: Node, evidence: Mapping[str, Evidence]) -> Denials:
        """Return the instances of a deciding task that have not succeeded, or that exclude *node*."""
        name = decider.task_id
        decisions = evidence[decider.task_id].decisions
        denials: Denials = {
            index: decision.deny_unless_successful(name) for index, decision in decisions.items()
        }
        exclusion = self._find_exclusions(decider, node, evidence)
        if node.trigger_rule in START_EARLY:
            for index, decision in decisions.items():
                if get_denial(exclusion, index) and decision.excludes(self.graph, decider, node):
                    denials[index] = get_denial(exclusion, index)
        if decider.kind == "summary":
            denials |= self._deny_outdated_summary(decider, evidence)
        if decider.is_mapped:
            return {**denials, None: reasons.fail_for_missing_item(name)}
        return {**denials, None: reasons.fail_without_approval(name, "is missing")}

    def _deny_outdated_summary(self, summary: Node, evidence: Mapping[str, Evidence]) -> Denials:
        """Return the instances of a summary that are outdated, because an approval is pending again.

        In ``ask >> summary >> pay``, ``pay`` does not start after ``ask`` alone was cleared.
        """
        indexes = evidence[summary.task_id].decisions.keys()
        denials: Denials = {}
        for approval in self._list_relevant_deciders(summary, evidence):
            is_aligned = self._are_aligned(summary, approval, evidence)
            for index, decision in evidence[approval.task_id].decisions.items():
                if decision.state not in FINISHED_STATES:
                    outdated_indexes = indexes & {index} if is_aligned else indexes
                    denials |= dict.fromkeys(
                        outdated_indexes, decision.deny_unless_successful(approval.task_id)
                    )
        return denials

    def _are_aligned(self, node: Node, other: Node, evidence: Mapping[str, Evidence]) -> bool:
        """Return whether each map index refers to the same item in both tasks."""
        if node.has_same_groups(other):
            return True
        for decider in self.deciders:
            items = evidence[decider.task_id].items
            if has_same_indexes(node, decider, items) and has_same_indexes(other, decider, items):
                return True
        return False

    def _may_concern_item(self, parent: Node, node: Node, evidence: Mapping[str, Evidence]) -> bool:
        """Return whether any instance of a parent with other indexes might be about the item of *node*.

        In ``ask[x] >> pay[y]{min_one}``, every item must be approved.
        """
        if not (parent.is_mapped and node.is_mapped):
            return False
        if parent.kind:
            return node.task_id not in evidence[parent.task_id].items.results
        related = (node.task_id in decider_evidence.items.related for decider_evidence in evidence.values())
        return parent.task_id not in node.producers and any(related)


@cache_on_graph(max_entries=1024)
def get_start_check(graph: Graph, task_id: str) -> StartCheck:
    """Return the check for a task."""
    return StartCheck(graph, task_id)


@cache_on_graph(max_entries=4096)  # The checks of all later tasks share the result.
def _find_needed_parents(graph: Graph, task_id: str, *, is_starting: bool, is_join: bool) -> _NeededParents:
    node = graph.nodes[task_id]
    parents = [graph.nodes[name] for name in sorted(node.parents)]
    if node.arguments.get("is_teardown"):  # It may always start, but Airflow runs it only after a setup.
        if is_starting:
            return _NeededParents(required=[], alternatives=[])
        setups = [parent for parent in parents if parent.arguments.get("is_setup")]
        return _NeededParents(required=[], alternatives=setups)
    setups = [] if node.trigger_rule == "always" else graph.find_indirect_setups(node)
    if node.trigger_rule == "all_success":
        return _NeededParents(required=parents + setups, alternatives=[])
    if node.trigger_rule not in NEED_ONE_SUCCESS and not is_join:
        return _NeededParents(required=setups, alternatives=[])
    per_item_parent_ids = {
        parent.task_id
        for parent in parents
        if parent.is_mapped and (parent.kind or graph.upstream_deciders[parent.task_id])
    }
    if per_item_parent_ids:
        # The task that lists the items has always succeeded, which says nothing about any one item.
        listing_ids = node.producers - per_item_parent_ids
        parents = [parent for parent in parents if parent.task_id not in listing_ids]
    return _NeededParents(required=setups, alternatives=parents)


def get_denial(denials: Denials, index: int | None) -> Denial | None:
    """Return the denial of one map index."""
    return denials.get(index, denials[None])


def _deny_join(
    join_check: JoinCheck, join: Join, index: int | None, denials_by_parent: Mapping[str, Denial | None]
) -> Denial | None:
    """Return ``None`` if a join needs no parent, or if one of those that count is allowed."""
    counting_ids = join_check.find_counting_parents(join, index)
    if counting_ids is None:
        return None
    denials = [denial for name, denial in denials_by_parent.items() if name in counting_ids]
    approval = min(join.approvals)
    denial: Denial | None = reasons.skip_without_path(
        approval, join.branches[0].node.task_id, join.node.task_id
    )
    if denials:
        denial = deny_if_all_denied(denials)
    if denial and denial.state == "skipped" and (unknown := join_check.find_unknown_choice(join, index)):
        branch_id, choice = unknown
        return reasons.fail_for_unknown_choice(approval, branch_id, choice.made_in)
    return denial
