"""Find the tasks that must be cleared too, so that an approval is not applied to a new input."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from datetime import datetime
from typing import NamedTuple

from airflow_handoff.hitl.guards.branches import can_skip_tasks, find_branches
from airflow_handoff.hitl.guards.edits import NewPaths
from airflow_handoff.hitl.guards.graph import Graph, Node
from airflow_handoff.hitl.guards.trigger_rules import ACCEPT_SKIPS

#: A task in one of these states has not read its inputs, or cannot release anything until it is cleared.
_INACTIVE_STATES = (None, "failed", "skipped", "upstream_failed", "removed", "restarting")
_REFERENCE = re.compile(r"xcom|macros\.handoff", re.IGNORECASE)
_STATES_WITHOUT_RESULT = ("failed", "upstream_failed", "skipped")


class Instance(NamedTuple):
    """A task instance before the clear.

    :param option_count: The number of options of its request, or 0 if it has none.
    """

    task_id: str
    map_index: int
    iteration: int | None
    state: str | None
    started_at: datetime | None
    ended_at: datetime | None
    updated_at: datetime | None
    option_count: int = 0


def find_tasks_to_clear(
    graph: Graph, cleared: Collection[Instance], not_cleared: Collection[Instance]
) -> set[str]:
    """Return the IDs of the open requests downstream of *cleared*, and of the tasks on the way to any.

    In ``fetch >> total >> ask``, clearing ``fetch`` requires clearing ``total`` and ``ask``.

    :param not_cleared: The instances of the run that are not cleared.
    """
    by_task: dict[str, list[Instance]] = {}
    for instance in (*cleared, *not_cleared):
        by_task.setdefault(instance.task_id, []).append(instance)
    cleared_set = set(cleared)
    task_ids_to_clear: set[str] = set()
    for name in {instance.task_id for instance in cleared} & graph.nodes.keys():
        source = graph.nodes[name]
        reruns = [
            instance for instance in by_task[name] if instance in cleared_set and instance.state is not None
        ]
        if not reruns or _is_exempt(source):
            continue
        downstream_ids = graph.find_relatives(name, upstream=False)
        deciders = [graph.nodes[task_id] for task_id in downstream_ids if graph.nodes[task_id].kind]
        # Instances that share a map index and iteration affect the same requests.
        reruns_by_scope = {_get_rerun_scope(source, instance): instance for instance in reruns}
        for decider in deciders:
            between_ids = downstream_ids & graph.find_relatives(decider.task_id, upstream=True)
            between = [graph.nodes[task_id] for task_id in between_ids]
            for rerun in reruns_by_scope.values():
                for task_id, affected in _find_outdated_instances(graph, rerun, decider, between, by_task):
                    if not _will_run_again(source, graph.nodes[task_id], affected, cleared_set):
                        task_ids_to_clear.add(task_id)
    return task_ids_to_clear


def find_displaced_tasks(
    graph: Graph,
    cleared: Collection[Instance],
    not_cleared: Collection[Instance],
    new_paths: Mapping[tuple[str, int], NewPaths],
) -> set[str]:
    """Return the skipped approvals on the new paths of a cleared branch, and the skipped tasks before them.

    If they stayed skipped after the branch has chosen their path, they would count as bypassed.

    After ``choose >> ask`` has become ``choose >> check >> ask``, clearing ``choose`` requires the other two.

    :param new_paths: The children that edits have added since their choice, by branch and map index.
    """
    task_ids = set()
    for rerun in cleared:
        paths = new_paths.get((rerun.task_id, rerun.map_index), NewPaths())
        for child in paths.inherited | paths.unknown:
            branch = graph.nodes[rerun.task_id]
            path_ids = graph.add_downstream([child])
            skipped_ids = _find_skipped_tasks(graph, branch, rerun, not_cleared) & path_ids
            unasked_ids = skipped_ids | (_find_skipped_tasks(graph, branch, rerun, cleared) & path_ids)
            for name in unasked_ids:
                if graph.nodes[name].kind == "decision":
                    task_ids |= skipped_ids & {name, *graph.find_relatives(name, upstream=True)}
    return task_ids


def _find_skipped_tasks(
    graph: Graph, source: Node, rerun: Instance, instances: Collection[Instance]
) -> set[str]:
    """Return the tasks with a skipped instance that *rerun* affects."""
    skipped = (ti for ti in instances if ti.state == "skipped" and ti.task_id in graph.nodes)
    return {
        ti.task_id
        for ti in skipped
        if any(_find_affected_instances(source, rerun, graph.nodes[ti.task_id], {ti.task_id: [ti]}))
    }


def find_undeletable_tasks(
    graph: Graph, deleted: Collection[Instance], remaining_task_ids: Collection[str]
) -> set[str]:
    """Return the deciding tasks that would seem to have fewer instances than they had.

    The remaining instances would count as all of them, and a summary counts a missing approval only once.
    Without any instance of a mapped parent, a join sees no failure.
    In ``ask[x] >> pay``, deleting the rejected instance would leave only approvals.
    """
    summaries = [
        node for node in graph.nodes.values() if node.kind == "summary" and node.task_id in remaining_task_ids
    ]
    task_ids = set()
    for task_id, count in Counter(instance.task_id for instance in deleted).items():
        if task_id not in graph.nodes or not graph.nodes[task_id].kind:
            continue
        is_summarized = any(task_id in graph.upstream_deciders[summary.task_id] for summary in summaries)
        node = graph.nodes[task_id]
        child_rules = {graph.nodes[name].trigger_rule for name in node.children if name in remaining_task_ids}
        is_joined = node.kind == "decision" and node.is_mapped and not child_rules.isdisjoint(ACCEPT_SKIPS)
        if task_id in remaining_task_ids or is_joined or (is_summarized and count > 1):
            task_ids.add(task_id)
    return task_ids


def _is_exempt(source: Node) -> bool:
    """Airflow adds setups and teardowns to a clear by itself, and an EmptyOperator has no result."""
    is_empty = source.arguments.get("_is_empty") and not source.kind
    return bool(source.arguments.get("is_setup") or source.arguments.get("is_teardown") or is_empty)


def _find_outdated_instances(
    graph: Graph, rerun: Instance, decider: Node, between: list[Node], by_task: dict[str, list[Instance]]
) -> Iterator[tuple[str, list[Instance]]]:
    """Yield the ID of each task up to *decider*, with the instances that have the old result of *rerun*."""
    source = graph.nodes[rerun.task_id]
    requests = [*_find_affected_instances(source, rerun, decider, by_task)]
    readers = [(node, [*_find_affected_instances(source, rerun, node, by_task)]) for node in between]
    reader_instances = [instance for _, instances in readers for instance in instances]
    if not makes_decision(decider, requests) or _is_result_unused(rerun, [*requests, *reader_instances]):
        return
    is_open = any(instance.state not in _INACTIVE_STATES for instance in requests)
    if is_open:
        yield decider.task_id, requests
    never_asked = _was_skipped_before_asking(requests)
    if never_asked and _needs_new_choice(graph, rerun, decider, between, by_task):
        # The request could not open after a new choice if it, or a task before it, stayed skipped.
        yield decider.task_id, requests
        yield from ((node.task_id, instances) for node, instances in readers)
        return
    for node, instances in readers:
        # The branch that skipped a request keeps skipping it until the branch runs again.
        if never_asked and can_skip_tasks(node):
            continue
        yield node.task_id, _filter_quotable_instances(instances, include_unstarted=is_open)


def _was_skipped_before_asking(requests: list[Instance]) -> bool:
    return bool(requests) and all(
        instance.state == "skipped" and not instance.option_count for instance in requests
    )


def _filter_quotable_instances(instances: list[Instance], *, include_unstarted: bool) -> list[Instance]:
    """Return the instances whose old results a request would quote if it opened later, or again."""
    started = [instance for instance in instances if include_unstarted or instance.started_at is not None]
    return [instance for instance in started if instance.state not in _STATES_WITHOUT_RESULT]


def _needs_new_choice(
    graph: Graph, rerun: Instance, decider: Node, between: list[Node], by_task: dict[str, list[Instance]]
) -> bool:
    """Return whether a task after a skipped request would take the new input of the branch before it.

    In ``total >> choose >> [ask, auto] >> pay(total)``, clearing ``total`` requires a new choice.
    """
    source = graph.nodes[rerun.task_id]
    between_ids = {node.task_id for node in between}
    input_ids: set[str] = set()
    for name, branch in find_branches(graph).items():
        if name in between_ids and decider.task_id in branch.approvals:
            input_ids |= {source.task_id} | (between_ids & graph.find_relatives(name, upstream=True))
    if not input_ids:
        return False
    carrier_ids = set(input_ids)
    for name, node in graph.nodes.items():
        reads_input = reads_xcom_of(node, carrier_ids)
        if decider.task_id in graph.upstream_deciders[name] and (reads_input or node.parents & input_ids):
            instances = _find_affected_instances(source, rerun, node, by_task)
            if any(instance.state != "skipped" or not _has_never_run(instance) for instance in instances):
                return True
        elif reads_input and name not in (*between_ids, decider.task_id):
            carrier_ids.add(name)
    return False


def reads_xcom_of(node: Node, task_ids: set[str]) -> bool:
    """Return whether an argument refers to one of these tasks. Airflow serializes most references as text."""
    arguments = (str(node.arguments.get(name)) for name in node.arguments.get("template_fields") or ())
    references = " ".join(argument for argument in arguments if _REFERENCE.search(argument))
    return not task_ids.isdisjoint({*node.producers, *re.findall(r"[\w.-]+", references)})


def _get_rerun_scope(source: Node, rerun: Instance) -> tuple[int, int | None]:
    """Return the map index and iteration that a rerun affects. The index is -1 if it affects all."""
    if source.groups or rerun.state in _STATES_WITHOUT_RESULT:
        return rerun.map_index, rerun.iteration
    return -1, rerun.iteration


def _find_affected_instances(
    source: Node, rerun: Instance, node: Node, by_task: dict[str, list[Instance]]
) -> Iterator[Instance]:
    """Yield the instances of a downstream task that can read the result of *rerun*."""
    same_group = source.has_same_groups(node)
    same_loop = source.loop is not None and source.loop == node.loop
    for instance in by_task.get(node.task_id, ()):
        if (
            same_group
            and min(instance.map_index, rerun.map_index) >= 0
            and instance.map_index != rerun.map_index
        ):
            continue
        if not same_loop or instance.iteration == rerun.iteration:
            yield instance


def _is_result_unused(rerun: Instance, readers: Collection[Instance]) -> bool:
    """Return whether no reader can have used a result of *rerun*.

    A task that was marked as failed or skipped had a result from its end until that mark.
    In ``total >> ask{all_done}``, a ``total`` that failed by itself can be cleared alone.
    """
    if rerun.state not in _STATES_WITHOUT_RESULT:
        return False
    ended_at = rerun.ended_at
    marked_at = rerun.updated_at
    if not (rerun.started_at and ended_at and marked_at):
        return True
    starts = [reader.started_at for reader in readers if reader.started_at and not _has_never_run(reader)]
    return not any(ended_at <= started_at <= marked_at for started_at in starts)


def _has_never_run(instance: Instance) -> bool:
    """Return whether a trigger rule ended the task. Airflow then sets both of its dates to that time."""
    return instance.state in ("upstream_failed", "skipped") and instance.started_at == instance.ended_at


def _will_run_again(
    source: Node, node: Node, affected: list[Instance], cleared: Collection[Instance]
) -> bool:
    renewed = [instance in cleared or instance.state in (None, "removed") for instance in affected]
    # In nested mapped task groups, Airflow clears only a range of the instances.
    is_nested = source.shares_group_with(node) and source.groups != node.groups
    if is_nested and renewed:
        return any(renewed)
    return all(renewed)


def makes_decision(node: Node, instances: Collection[Instance]) -> bool:
    """Return whether a task makes a decision, as opposed to collecting input with a form or a callback."""
    return bool(
        node.kind != "request"
        or node.rules.has_choice
        or any(instance.option_count > 1 for instance in instances)
        or node.rules.distinct_from
        or not node.rules.allow_self_approval
    )
