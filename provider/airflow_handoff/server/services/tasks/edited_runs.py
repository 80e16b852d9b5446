"""Turn a skip that only an edit of the Dag causes into a failure, which users notice.

Nothing here lets a task start. It can therefore go by the states of tasks, although users can set them.

For example, ``ask`` is rejected in ``ask >> pay >> report >> send``, and ``report`` succeeds because its
trigger rule is ``all_done``. An edit changes that to ``all_success``, so the start check would now skip
``send``. The rejection did not stop ``report`` in its own version, so ``send`` fails with a remedy instead.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from airflow_handoff._store.records import RequestRecord
from airflow_handoff._store.starts import SuccessfulInstance, read_earlier_successes
from airflow_handoff.hitl.guards import denials
from airflow_handoff.hitl.guards.branches import can_skip_tasks
from airflow_handoff.hitl.guards.denials import Denial
from airflow_handoff.hitl.guards.edits import OtherVersion
from airflow_handoff.hitl.guards.graph import Graph
from airflow_handoff.server.services.tasks.dag_versions import RunVersions
from airflow_handoff.server.services.tasks.decisions import Evaluation, evaluate_start


def review_skip(versions: RunVersions, record: RequestRecord, evaluation: Evaluation, skip: Denial) -> Denial:
    """Return a failure if the task would not have been skipped without an edit, and otherwise *skip*."""
    if skip.excluded == record.task_id:
        return skip
    if skip.is_decided:
        return _review_decided_skip(versions, record, evaluation, skip)
    finished_in = _find_earlier_successes(versions, record)
    if not finished_in:
        return skip
    graph = versions.graph
    old_graphs = {version.graph for version in finished_in.values() if version.graph}
    new_ids = {name for old in old_graphs for name in graph.nodes.keys() - old.nodes.keys()}
    for branch in evaluation.list_branches_without_choice():
        if branch in new_ids:
            return denials.fail_for_new_branch(skip.approval, branch)
    suspects = _list_suspects(versions, record, evaluation, finished_in)
    affected_ids = (
        task_id
        for (task_id, version), suspect in suspects.items()
        if _is_result_of_edit(versions, suspect, version, skip)
    )
    if skip.cause == "not_asked":
        approval = graph.nodes[skip.approval]
        # An approval with other map indexes may well be skipped for some of its items.
        is_for_this_item = not approval.is_mapped or approval.has_same_groups(graph.nodes[record.task_id])
        if (is_for_this_item and skip.approval in new_ids) or any(affected_ids):
            return denials.fail_for_unasked_approval(skip.approval, _find_last_branch(graph, skip.approval))
    elif task_id := next(affected_ids, None):
        return denials.fail_for_new_dependency(skip, task_id)
    return skip


def _is_result_of_edit(
    versions: RunVersions, record: RequestRecord, version: OtherVersion, skip: Denial
) -> bool:
    """Return whether an instance that is skipped now would not have been in another version."""
    if version.graph is not None and record.task_id not in version.graph.nodes:
        return skip.cause == "not_chosen"  # A new join, whose parent has succeeded and does not count.
    return not _was_skipped(versions, record, version)


def _find_last_branch(graph: Graph, task_id: str) -> str | None:
    """Return the nearest upstream task that can skip the path to a task, unless that is a plain approval."""
    upstream_ids = graph.find_relatives(task_id, upstream=True)
    for name, node in reversed(graph.nodes.items()):
        if name in upstream_ids and (
            can_skip_tasks(node) or (node.kind and node.rules.branch_tasks is not None)
        ):
            return name
    return None


def _list_suspects(
    versions: RunVersions,
    record: RequestRecord,
    evaluation: Evaluation,
    finished_in: Mapping[SuccessfulInstance, OtherVersion],
) -> dict[tuple[str, OtherVersion], RequestRecord]:
    """Return each task that is skipped now, by a version in which it or its parent has succeeded."""
    parent_ids = versions.graph.nodes[record.task_id].parents
    suspects: dict[tuple[str, OtherVersion], RequestRecord] = {}
    for instance, version in finished_in.items():
        if evaluation.is_skipped(instance.task_id, instance.map_index):
            suspects.setdefault((instance.task_id, version), _move_record(record, instance))
        elif instance.task_id in parent_ids:
            suspects.setdefault((record.task_id, version), record)
    return suspects


def _review_decided_skip(
    versions: RunVersions, record: RequestRecord, evaluation: Evaluation, skip: Denial
) -> Denial:
    """A decision is against the tasks that it stopped in its own version, and against new ones after them."""
    decisions = evaluation.evidence[skip.approval].decisions.values()
    made_in = {decision.made_in for decision in decisions if decision.made_in and decision.made_in.graph}
    if not made_in:
        return skip
    suspects = {
        instance.task_id: _move_record(record, instance)
        for instance in _find_earlier_successes(versions, record)
        if evaluation.is_skipped(instance.task_id, instance.map_index)
    }
    for version in made_in:
        for task_id, suspect in suspects.items():
            has_existed = version.graph is not None and task_id in version.graph.nodes
            if has_existed and not _was_skipped(versions, suspect, version):
                return denials.fail_for_new_dependency(skip, task_id)
    return skip


def _find_earlier_successes(
    versions: RunVersions, record: RequestRecord
) -> dict[SuccessfulInstance, OtherVersion]:
    """Return the upstream instances that have succeeded in another version, each with that version."""
    graph = versions.graph
    node = graph.nodes[record.task_id]
    upstream_ids = graph.find_relatives(record.task_id, upstream=True)
    finished_in = {}
    for instance in read_earlier_successes(record, upstream_ids, versions.current):
        if node.has_same_groups(graph.nodes[instance.task_id]) and instance.map_index != record.map_index:
            continue
        if version := versions.find_other_version(instance.task_id, instance.ending):
            finished_in[instance] = version
    return finished_in


def _move_record(record: RequestRecord, instance: SuccessfulInstance) -> RequestRecord:
    return replace(
        record, task_id=instance.task_id, map_index=instance.map_index, iteration=instance.iteration
    )


def _was_skipped(versions: RunVersions, record: RequestRecord, version: OtherVersion) -> bool:
    """Return whether the records of today are known to skip an instance in another version too."""
    if version.graph is None or not version.graph.upstream_deciders[record.task_id]:
        return False
    evaluation = evaluate_start(versions.switch_to(version.version_id, version.graph), record)
    return evaluation.is_skipped(record.task_id, record.map_index)
