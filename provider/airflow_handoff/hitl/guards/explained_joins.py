"""Find the joins whose trigger rule has another reason than a request."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from functools import cached_property

from airflow_handoff.hitl.guards import branches
from airflow_handoff.hitl.guards.consequences import Consequences, OpenRequest, picks_paths
from airflow_handoff.hitl.guards.graph import Node
from airflow_handoff.hitl.task_rules import JOIN_RULES


class JoinFinder:
    """Finds the tasks in which the path through a request meets a path around it."""

    def __init__(self, run: OpenRequest) -> None:
        self._run = run
        self._graph = run.graph
        self._request_id = run.node.task_id

    def iter_joins(self, task_ids: Iterable[str]) -> Iterator[Node]:
        """Yield the explained joins among these tasks.

        ``total >> ask >> prepare >> pay`` with ``total >> pay`` is explained by ``total``.
        ``[ask >> backfill, daily] >> load`` is not, because only ``ask`` can skip a parent.
        """
        for node in map(self._graph.nodes.__getitem__, task_ids):
            if node.trigger_rule not in JOIN_RULES or node.kind in ("summary", "gate"):
                continue
            if node.arguments.get("_is_empty") and not (node.children or node.arguments.get("outlets")):
                continue
            is_explained = node.task_id in self._run.node.rules.explained_joins
            if is_explained or node.parents & self._upstream_ids or self._follows_branch(node):
                yield node

    def iter_running_joins(
        self, consequences: Consequences, skipped_ids: Collection[str] = ()
    ) -> Iterator[Node]:
        """Yield the explained joins that run although all their parents on the request's path are skipped.

        :param skipped_ids: The skipped tasks that are not downstream of the request.
        """
        uncertain_ids = () if self._run.node.is_mapped else consequences.uncertain
        for join in self.iter_joins([*consequences.running, *uncertain_ids]):
            path_parents = join.parents - self._list_other_parents(join)
            is_path_skipped = not path_parents.difference(skipped_ids, consequences.skipped)
            if not is_path_skipped or join.task_id in self._run.early_tasks:
                continue
            if join.task_id in consequences.running or self.find_starting_parents(join):
                yield join

    def find_starting_parents(self, join: Node) -> set[str]:
        """Return the parents beside the request's path that start a join, whatever anyone approves.

        In ``choose >> [full, delta]`` and ``[ask >> prepare, full, delta] >> pay``, one of two does.
        """
        parent_ids = self._list_other_parents(join)
        return parent_ids & self._run.successful_ids or set(filter(self._may_run_beside, parent_ids))

    def _may_run_beside(self, task_id: str) -> bool:
        """Return whether a task needs no other approval, and is no alternative to the request."""
        graph = self._graph
        path_ids = {task_id, *graph.find_relatives(task_id, upstream=True)}
        for task in map(graph.nodes.__getitem__, path_ids):
            if task.task_id not in self._upstream_ids:
                if task.kind in ("decision", "summary") and not picks_paths(task):
                    return False
            elif picks_paths(task) and (task.children & path_ids) - self._upstream_ids:
                return False
        return self._run.may_succeed(task_id)

    def _list_other_parents(self, join: Node) -> set[str]:
        return {
            name
            for name in join.parents - {self._request_id}
            if self._request_id not in self._graph.upstream_deciders[name]
        }

    @cached_property
    def _upstream_ids(self) -> set[str]:
        return self._graph.find_relatives(self._request_id, upstream=True)

    def _follows_branch(self, join: Node) -> bool:
        """Return whether a branch goes around the request, or comes before a join after or beside it."""
        if self._is_after_branch:
            return True
        ancestor_ids = self._graph.find_relatives(join.task_id, upstream=True)
        other_ids = ancestor_ids - self._upstream_ids - {self._request_id}
        return any(picks_paths(self._graph.nodes[name]) for name in other_ids)

    @cached_property
    def _is_after_branch(self) -> bool:
        """Whether a branch can go around the request. A short circuit follows all its paths or none."""
        return bool(self._run.assumed_branches) or any(
            self._request_id in branch.approvals and picks_paths(branch.node)
            for branch in branches.find_branches(self._graph).values()
        )
