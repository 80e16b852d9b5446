"""Find the tasks that skipping does not stop after a rejection, so that the approval must fail instead."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from functools import cached_property

from airflow_handoff.hitl.guards import branches
from airflow_handoff.hitl.guards.consequences import Consequences, OpenRequest, is_excluded, picks_paths
from airflow_handoff.hitl.guards.evidence import InstanceDecision, infer_rejection_routing
from airflow_handoff.hitl.guards.graph import Graph, Node, cache_on_graph
from airflow_handoff.hitl.guards.routing import Routing
from airflow_handoff.hitl.guards.trigger_rules import ACCEPT_SKIPS, FAILED, SKIPPED, find_stopped_tasks
from airflow_handoff.hitl.policy_fields import CONTINUE
from airflow_handoff.hitl.task_rules import JOIN_RULES

#: A join with this rule waits for the approval's path, and its author may expect it to need that path.
STOPPED_JOIN_RULE = "none_failed_min_one_success"
_FAILURE_RULES = ("one_failed", "all_failed")


class JoinFinder:
    """Finds the tasks in which the path through a request meets a path around it."""

    def __init__(self, run: OpenRequest) -> None:
        self._run = run
        self._graph = run.graph
        self._request_id = run.node.task_id

    def iter_joins(self, task_ids: Iterable[str]) -> Iterator[Node]:
        """Yield the joins whose trigger rule has another explanation than the request."""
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
        """Yield the joins that run although all their parents on the request's path are skipped.

        :param skipped_ids: The skipped tasks that are not downstream of the request.
        """
        candidates = list(consequences.running)
        if not self._run.node.is_mapped:  # For these, only a failure elsewhere could stop the join.
            nodes = self._graph.nodes
            candidates += (
                name for name in consequences.uncertain if self.find_successful_parents(nodes[name])
            )
        for join in self.iter_joins(candidates):
            path_parents = join.parents - self._list_other_parents(join)
            is_path_skipped = not path_parents.difference(skipped_ids, consequences.skipped)
            if is_path_skipped and join.task_id not in self._run.early_tasks:
                yield join

    def find_successful_parents(self, join: Node) -> set[str]:
        """Return the parents beside the request's path that succeed while it is waiting."""
        return self._list_other_parents(join) & self._run.successful_ids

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


def find_unstopped_tasks(graph: Graph, node: Node, routing: Routing) -> list[str]:
    """Return the tasks because of which a rejection with this *routing* fails its approval or summary."""
    task_ids = set(node.rules.unprotected_tasks)
    downstream_ids = graph.find_relatives(node.task_id, upstream=False)
    join_ids = {name for name in downstream_ids if graph.nodes[name].trigger_rule == STOPPED_JOIN_RULE}
    join_ids.difference_update(node.rules.intended_joins)
    if join_ids:
        run = OpenRequest(graph, node)
        consequences = run.follow_decision(InstanceDecision("success", routing))
        task_ids |= join_ids & {join.task_id for join in JoinFinder(run).iter_running_joins(consequences)}
    return sorted(task_ids)


@cache_on_graph(max_entries=1024)
def find_protected_joins(graph: Graph, approval_id: str) -> frozenset[str]:
    """Return the tasks that accept skips, but that a rejection excludes or stops by failing the approval."""
    approval = graph.nodes[approval_id]
    if approval.rules.kind != "approval" or approval.rules.on_reject == CONTINUE:
        return frozenset()
    routing = infer_rejection_routing(graph, approval)
    rejection = InstanceDecision("success", routing)
    unstopped_ids = find_unstopped_tasks(graph, approval, routing)
    return frozenset(
        task.task_id
        for task in map(graph.nodes.__getitem__, graph.find_relatives(approval_id, upstream=False))
        if task.trigger_rule in ACCEPT_SKIPS
        and (task.task_id in unstopped_ids or rejection.excludes(graph, approval, task))
    )


@cache_on_graph(max_entries=1024)
def find_batch_joins(graph: Graph, approval_id: str) -> frozenset[str]:
    """Return the joins that would run although every item of a mapped approval has skipped its work."""
    approval = graph.nodes[approval_id]
    rules = approval.rules
    stops_work = rules.is_routing_known and rules.on_reject in (None, "skip", "fail")
    if not (approval.is_mapped and rules.kind == "approval" and stops_work):
        return frozenset()
    downstream_ids = graph.find_relatives(approval_id, upstream=False)
    rejection = InstanceDecision("success", infer_rejection_routing(graph, approval))
    excluded_ids = [
        name for name in downstream_ids if is_excluded(graph, approval, graph.nodes[name], rejection)
    ]
    stopped_ids = find_stopped_tasks(graph, dict.fromkeys(excluded_ids, SKIPPED))
    join_ids = [
        node.task_id
        for node in map(graph.nodes.__getitem__, downstream_ids - stopped_ids - set(rules.intended_joins))
        if node.trigger_rule == STOPPED_JOIN_RULE
        and approval_id not in node.parents
        and node.parents & downstream_ids <= stopped_ids
    ]
    if not join_ids:
        return frozenset()
    return frozenset(join.task_id for join in JoinFinder(OpenRequest(graph, approval)).iter_joins(join_ids))


def route_failure(graph: Graph, node: Node, routing: Routing, unstopped_ids: Collection[str]) -> Routing:
    """Return the routing of that failure, which excludes the tasks whose trigger rules ignore it.

    Otherwise a task with ``all_done``, which the rejection would have skipped, would run instead.
    """
    after_failure = OpenRequest(graph, node).follow_decision(InstanceDecision("failed"))
    rejection = InstanceDecision("success", routing)
    excluded_ids = frozenset(
        task.task_id
        for task in map(graph.nodes.__getitem__, (*after_failure.running, *after_failure.uncertain))
        if task.trigger_rule not in _FAILURE_RULES
        and (task.task_id in unstopped_ids or rejection.excludes(graph, node, task))
    )
    # Skipping a task that the failure stops would hide the failure from the tasks after it.
    excluded_ids -= find_stopped_tasks(graph, {node.task_id: FAILED})
    return Routing(excluded_ids, reject_policy=routing.reject_policy)
