"""Read a choice of paths in the Dag version in which it was made, and apply it to the current one.

A plain branch, a HITL branch and a rejection all record the direct downstream tasks that they follow. Airflow
skips every other child, also one that an edit has since put at the start of the chosen path. The guards must
not conclude that the whole path was not chosen, and must not open a renamed path that was not.

For example, ``choose`` has followed ``fetch``, and both of its paths are then edited::

    before: choose >> fetch >> load                 choose >> archive
    after:  choose >> validate >> fetch >> load     choose >> store

``validate`` inherits the choice because ``fetch`` needs it, so ``load`` may run. ``store`` was not chosen. If
every task of both paths had been renamed, the choice would be unknown for both new children.
"""

from __future__ import annotations

import weakref
from collections.abc import Iterable
from typing import NamedTuple

from airflow_handoff.hitl.guards import trigger_rules
from airflow_handoff.hitl.guards.graph import Graph, cache_on_graph


class OtherVersion(NamedTuple):
    """The Dag version in which a task instance finished, if it is not the one that the run uses now.

    :param graph: ``None`` if that version is no longer stored.
    """

    version_id: str | None
    graph: Graph | None


class NewPaths(NamedTuple):
    """The direct downstream tasks that a branch has gained since its choice. Any others were not chosen.

    :param inherited: Those that continue the chosen path.
    :param unknown: Those for which the two versions do not tell.
    """

    inherited: frozenset[str] = frozenset()
    unknown: frozenset[str] = frozenset()


def find_new_paths(
    graph: Graph, branch_id: str, followed: frozenset[str], made_in: OtherVersion | None
) -> NewPaths:
    """Return what a choice means for the children that were added after it.

    :param followed: The direct downstream tasks in its record.
    """
    if made_in is None:
        return NewPaths()
    children = graph.nodes[branch_id].children
    old = made_in.graph
    if old is None or branch_id not in old.nodes:
        return NewPaths() if followed <= children else NewPaths(unknown=children - followed)
    return _compare_paths(graph, weakref.ref(old), branch_id, followed)


@cache_on_graph(max_entries=256)
def _compare_paths(
    graph: Graph, old_reference: weakref.ref[Graph], branch_id: str, followed: frozenset[str]
) -> NewPaths:
    old = old_reference()
    assert old is not None  # noqa: S101 - the caller holds it
    comparison = _Comparison(old, graph, branch_id, followed)
    if all(_outlasts_rejection(old, branch_id, name) for name in comparison.chosen_heads):
        # A rejection follows only summaries and reports, and no other task can take the place of one.
        heirs = {name for name in comparison.new_children if _outlasts_rejection(graph, branch_id, name)}
        return NewPaths(frozenset(heirs if comparison.chosen_heads else ()))
    return comparison.classify_new_children()


def _outlasts_rejection(graph: Graph, approval_id: str, task_id: str) -> bool:
    approval = graph.nodes[approval_id]
    return graph.nodes[task_id].kind == "summary" or (
        bool(approval.kind) and task_id in approval.rules.reports
    )


class _Comparison:
    """The paths of one branch in the version of its choice, and in the current one."""

    def __init__(self, old: Graph, graph: Graph, branch_id: str, followed: frozenset[str]) -> None:
        self.old = old
        self.graph = graph
        self.children = graph.nodes[branch_id].children
        old_children = old.nodes[branch_id].children
        self.new_children = self.children - old_children - followed
        self.followed = followed & self.children
        # Every record follows the teardowns and the joins, so they say nothing about the choice.
        chosen = {
            name for name in followed & old_children if not old.nodes[name].arguments.get("is_teardown")
        }
        self.chosen_heads = chosen - _find_downstream(old, chosen)
        others = old_children - followed
        self.has_other_path_moved = not others <= self.children
        chosen_ids = chosen | _find_downstream(old, chosen)
        other_ids = others | _find_downstream(old, others)
        self.only_chosen_ids = chosen_ids - other_ids
        self.only_other_ids = other_ids - chosen_ids

    def classify_new_children(self) -> NewPaths:
        """Find the new children that the chosen path needs, or that have replaced its first task."""
        joins = _find_downstream(self.graph, self.followed | self.new_children)
        new_heads = self.new_children - joins
        inherited = set(filter(self._is_needed_by_chosen_path, new_heads))
        unknown: set[str] = set()
        for head in self.chosen_heads - self.children:
            replacements = self._find_replacements(head, new_heads)
            inherited |= replacements.inherited
            unknown |= replacements.unknown
        inherited -= unknown
        inherited |= self.new_children & _find_downstream(self.graph, self.followed | inherited)
        on_both_paths = {name for name in inherited if self._leads_to(name, self.only_other_ids)}
        unknown |= on_both_paths
        inherited -= on_both_paths
        unknown |= self.new_children & _find_downstream(self.graph, unknown)
        return NewPaths(frozenset(inherited), frozenset(unknown - inherited))

    def _is_needed_by_chosen_path(self, child: str) -> bool:
        """Return whether skipping a child stops the chosen path, which a new alternative does not."""
        stopped_ids = trigger_rules.find_stopped_tasks(self.graph, {child: trigger_rules.SKIPPED})
        return not self.only_chosen_ids.isdisjoint(stopped_ids)

    def _find_replacements(self, head: str, new_heads: frozenset[str]) -> NewPaths:
        """Return the children that stand for a chosen task that is no longer a direct child."""
        remaining_ids, removed_ids = self._find_first_remaining_tasks(head)
        exclusive_ids = remaining_ids & self.only_chosen_ids
        if candidates := frozenset(name for name in new_heads if self._leads_to(name, exclusive_ids)):
            # One of several might be another path that now joins here, or a way around a renamed approval.
            may_be_rivals = self.has_other_path_moved or any(
                self.old.nodes[name].kind for name in removed_ids
            )
            is_certain = len(candidates) == 1 or not (removed_ids and may_be_rivals)
        else:
            # Nothing is left of the path itself. A new child is its new name only if it cannot be another's.
            candidates = frozenset(
                name for name in new_heads if not self._leads_to(name, self.only_other_ids)
            )
            is_certain = len(candidates) == 1 and not self.has_other_path_moved
        return NewPaths(inherited=candidates) if is_certain else NewPaths(unknown=candidates)

    def _find_first_remaining_tasks(self, head: str) -> tuple[set[str], set[str]]:
        """Return the first tasks of an old path that still exist, and the removed ones before them."""
        remaining_ids: set[str] = set()
        removed_ids: set[str] = set()
        unvisited = [head]
        while unvisited:
            name = unvisited.pop()
            if name in self.graph.nodes:
                remaining_ids.add(name)
            elif name not in removed_ids:
                removed_ids.add(name)
                unvisited += self.old.nodes[name].children
        return remaining_ids, removed_ids

    def _leads_to(self, child: str, task_ids: set[str] | frozenset[str]) -> bool:
        return child in task_ids or not task_ids.isdisjoint(self.graph.find_relatives(child, upstream=False))


def _find_downstream(graph: Graph, task_ids: Iterable[str]) -> set[str]:
    return set().union(*(graph.find_relatives(name, upstream=False) for name in task_ids))
