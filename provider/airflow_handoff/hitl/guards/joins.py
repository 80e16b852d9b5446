"""Decide which parents of a join count, if a plain branch can go around an approval before it.

A join may be a payment or a report, and their edges look the same. These rules therefore stop only what a
user's mark, clear or deletion causes, and never what the Dag itself does after a rejection or a timeout.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from airflow_handoff.hitl.guards import trigger_rules
from airflow_handoff.hitl.guards.branches import Branch, Choice, find_branches, presume_skipped_tasks
from airflow_handoff.hitl.guards.decisions import NOT_ASKED, Evidence, InstanceDecision, has_same_indexes
from airflow_handoff.hitl.guards.graph import Graph, Node
from airflow_handoff.hitl.guards.rejections import plan_rejection
from airflow_handoff.hitl.guards.routing import NEED_ONE_SUCCESS

#: The choices of each branch by map index.
Choices = Mapping[str, Mapping[int, Choice]]


class Join(NamedTuple):
    """A task that can run without an approval that a branch has skipped.

    :param approvals: The upstream approvals that *branches* can skip.
    :param gates: Those whose rejection would stop it. Of several in a sequence, this has only the last.
    """

    node: Node
    branches: list[Branch]
    approvals: frozenset[str]
    gates: frozenset[str]


def find_join(graph: Graph, node: Node) -> Join | None:
    """Describe a task as a join, or return ``None`` if no branch affects which of its parents count.

    In ``choose >> [ask, auto] >> pay{min_one}``, ``pay`` is a join and ``ask`` is its gate.
    """
    if node.trigger_rule not in (*NEED_ONE_SUCCESS, *trigger_rules.ACCEPT_SKIPS):
        return None
    if node.trigger_rule == "one_success" and node.producers & node.parents:
        return None  # The Dag itself starts it as soon as its items are listed.
    decider_ids = graph.upstream_deciders[node.task_id]
    branches = [branch for branch in find_branches(graph).values() if branch.approvals & decider_ids]
    if not branches:
        return None
    approvals = decider_ids & frozenset().union(*(branch.approvals for branch in branches))
    gates = frozenset(name for name in approvals if stops_join(graph, name, node))
    gates = gates.difference(*(graph.upstream_deciders[name] for name in gates))
    return Join(node, branches, approvals, gates)


def stops_join(graph: Graph, decider_id: str, node: Node) -> bool:
    """Return whether a rejection stops a task that Airflow would run after a skipped parent."""
    accepts_skips = node.trigger_rule in trigger_rules.ACCEPT_SKIPS
    return accepts_skips and node.task_id in plan_rejection(graph, decider_id).stopped_ids


class JoinCheck:
    """Applies the choices and decisions of one Dag run to its joins."""

    def __init__(self, graph: Graph, evidence: Mapping[str, Evidence], choices: Choices) -> None:
        self.graph = graph
        self.evidence = evidence
        self.choices = choices
        self._untaken_tasks: dict[tuple[frozenset[str], frozenset[str]], set[str]] = {}

    def list_items(self, join: Join) -> set[int]:
        """Return the map indexes for which a branch in the join's mapped task group has chosen."""
        branches = [branch.node for branch in join.branches if join.node.has_same_groups(branch.node)]
        return {index for branch in branches for index in self.choices.get(branch.task_id, ())}

    def find_counting_parents(self, join: Join, index: int | None) -> frozenset[str] | None:
        """Return the parents of which one must count for an instance of a join, or ``None`` to need none.

        In ``choose >> [ask >> prepare, auto] >> pay{min_one}``, only ``prepare`` counts if ``ask`` was
        chosen.
        """
        node = join.node
        untaken_ids = self._find_untaken_tasks(join, index)
        taken_parents = node.parents - untaken_ids
        if not any(self._has_succeeded(join, name, index) for name in join.gates):
            awaited = {name for name in join.gates - untaken_ids if not self._is_bypassed(join, name, index)}
            deciders_of = self.graph.upstream_deciders
            on_path = frozenset(
                name for name in taken_parents if name in awaited or awaited & deciders_of[name]
            )
            if on_path:
                return on_path
        if node.trigger_rule not in NEED_ONE_SUCCESS:
            return None
        runs_for_every_item = bool(node.producers & node.parents)
        if runs_for_every_item and all(self._is_bypassed(join, name, index) for name in join.approvals):
            return node.parents
        return taken_parents

    def find_unknown_choice(self, join: Join, index: int | None) -> tuple[str, Choice] | None:
        """Return a branch, with its choice, of which an edit leaves open whether it leads to a join."""
        for branch in join.branches:
            for choice in self._list_choices(join, branch, index):
                if any(join.node.task_id in branch.paths[name] for name in choice.new_paths.unknown):
                    return branch.node.task_id, choice
        return None

    def _find_untaken_tasks(self, join: Join, index: int | None) -> set[str]:
        """Return the tasks that the branches have skipped, directly or through trigger rules."""
        skipped = frozenset().union(
            *(self._find_skipped_tasks(join, branch, index) for branch in join.branches)
        )
        approved = frozenset(name for name in join.approvals if self._has_succeeded(join, name, index))
        if (skipped, approved) not in self._untaken_tasks:
            known = dict.fromkeys(skipped, trigger_rules.SKIPPED)
            untaken_ids = trigger_rules.find_stopped_tasks(self.graph, known)
            for name in approved & untaken_ids:  # An Op's mark opens its path after all.
                untaken_ids -= self.graph.add_downstream([name])
            self._untaken_tasks[skipped, approved] = untaken_ids
        return self._untaken_tasks[skipped, approved]

    def _find_skipped_tasks(self, join: Join, branch: Branch, index: int | None) -> set[str]:
        """Return the tasks that all relevant instances of a branch have skipped."""
        approvals = branch.approvals & join.approvals
        skipped_by_instance: list[set[str]] = []
        for choice in self._list_choices(join, branch, index):
            if choice.skipped is not None:
                skipped_by_instance.append(set(choice.skipped))
            elif choice.has_run and all(self._was_skipped_unasked(join, name, index) for name in approvals):
                skipped_by_instance.append(set())
            else:
                skipped_by_instance.append(presume_skipped_tasks(self.graph, branch, choice, approvals))
        return set.intersection(*skipped_by_instance)

    def _is_bypassed(self, join: Join, approval_id: str, index: int | None) -> bool:
        """Return whether the Dag itself has skipped an approval, by its timeout or before it asked.

        In ``choose >> [ask(on_timeout="skip"), auto] >> pay{none_failed}``, a timeout lets ``pay`` run.
        """
        is_choice_revoked = any(
            choice.is_revoked
            for branch in join.branches
            if approval_id in branch.approvals
            for choice in self._list_choices(join, branch, index)
        )
        if is_choice_revoked:  # Before Airflow 3.4, a cleared request keeps its row, as if it had asked.
            return False
        # A request that a user has marked as skipped has the routing of a rejection.
        return all(
            decision.state in ("skipped", NOT_ASKED) and decision.routing is None
            for decision in self._list_decisions(join, approval_id, index)
        )

    def _has_succeeded(self, join: Join, approval_id: str, index: int | None) -> bool:
        return any(decision.state == "success" for decision in self._list_decisions(join, approval_id, index))

    def _was_skipped_unasked(self, join: Join, approval_id: str, index: int | None) -> bool:
        return any(decision.state == NOT_ASKED for decision in self._list_decisions(join, approval_id, index))

    def _list_decisions(self, join: Join, approval_id: str, index: int | None) -> list[InstanceDecision]:
        """Return the decision about the join's item, or all decisions if the indexes differ."""
        evidence = self.evidence[approval_id]
        missing = InstanceDecision(None)
        if index is not None and has_same_indexes(join.node, self.graph.nodes[approval_id], evidence.items):
            return [evidence.decisions.get(index, missing)]
        return list(evidence.decisions.values()) or [missing]

    def _list_choices(self, join: Join, branch: Branch, index: int | None) -> list[Choice]:
        """Return the choice for the join's item, or all choices if the indexes differ."""
        choices = self.choices.get(branch.node.task_id, {})
        if index is not None and join.node.has_same_groups(branch.node):
            return [choices.get(index, Choice())]
        return list(choices.values()) or [Choice()]
