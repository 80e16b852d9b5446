"""Check the approvals of a task that is about to start, and stop it if one is missing."""

from __future__ import annotations

import functools
from collections.abc import Callable, Collection, Mapping

from airflow_handoff._store import records, starts
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl.guards import branches, earlier_formats, evidence
from airflow_handoff.hitl.guards.evidence import Evidence
from airflow_handoff.hitl.guards.graph import Graph, Node
from airflow_handoff.hitl.guards.joins import Choices
from airflow_handoff.hitl.guards.routing import ItemMatches
from airflow_handoff.hitl.guards.start_check import StartCheck
from airflow_handoff.hitl.guards.task_records import TaskRecords
from airflow_handoff.server.services.lists import approval_keys

_get_start_check = functools.lru_cache(maxsize=4096)(StartCheck)


def enforce_approvals(ti_id: str) -> tuple[str, str] | None:
    """Stop the task instance if it must not start, and return its new state with the reason."""
    if (version_info := starts.read_effective_dag_version(ti_id)) is None:
        raise LookupError(f"Task instance {ti_id} no longer exists.")
    dag_id, task_id, version, dag_hash = version_info
    graph = approval_keys.read_graph(dag_id, version, dag_hash)
    if graph is None or not graph.upstream_deciders.get(task_id):
        return None
    if (record := records.read_attempt(ti_id)) is None:
        raise LookupError(f"Task instance {ti_id} no longer exists.")
    check = _get_start_check(graph, task_id)
    denial = check.evaluate(_read_evidence(check, record), record.map_index, _read_choices(check, record))
    if denial is None:
        return None
    reason = f"Handoff did not start this task, because {denial.reason}."
    if denial.state == "failed":
        reason += f" Clear this task after {denial.approval} has run successfully."
    starts.stop_task_instance(record, denial.state, reason, denial.approval, check.task.arguments)
    return denial.state, reason


def _read_evidence(check: StartCheck, record: RequestRecord) -> dict[str, Evidence]:
    graph = check.graph
    mapped_deciders = [decider for decider in check.deciders if decider.is_mapped]
    items = read_recorded_items(graph, record, mapped_deciders)
    own_index_tasks = [
        decider.task_id
        for decider in mapped_deciders
        if check.needs_only_own_index(decider, items.get(decider.task_id, ItemMatches()))
    ]
    records_by_task = _read_records(
        _select_instances(graph, record, [decider.task_id for decider in check.deciders], own_index_tasks),
        _may_be_marked,
    )
    legacy_items = {
        decider.task_id: earlier_formats.derive_item_matches(
            graph, decider, records_by_task.get(decider.task_id, {}).values()
        )
        for decider in mapped_deciders
        if decider.task_id not in (*items, *own_index_tasks)
    }
    items |= _confirm_items(graph, record, legacy_items)
    evidence_by_task = {}
    for decider in check.deciders:
        decisions = {
            index: evidence.derive_decision(graph, decider, instance_records)
            for index, instance_records in records_by_task.get(decider.task_id, {}).items()
        }
        evidence_by_task[decider.task_id] = Evidence(decisions, items.get(decider.task_id, ItemMatches()))
    return evidence_by_task


def _read_choices(check: StartCheck, record: RequestRecord) -> Choices:
    if not check.branches:
        return {}
    graph = check.graph
    own_index_tasks = [branch.task_id for branch in check.branches if check.needs_only_own_choice(branch)]
    instances = _select_instances(
        graph, record, [branch.task_id for branch in check.branches], own_index_tasks
    )
    return {
        task_id: {
            index: branches.derive_choice(graph, graph.nodes[task_id], instance_records)
            for index, instance_records in records_by_index.items()
        }
        for task_id, records_by_index in _read_records(instances, _may_be_marked_branch).items()
    }


def _may_be_marked_branch(instance: TaskRecords) -> bool:
    return instance.state == "skipped" or (instance.state == "success" and instance.routing is None)


def _may_be_marked(instance: TaskRecords) -> bool:
    """Return whether a user may have set the state of an instance."""
    return instance.state == "skipped" or (instance.state in ("success", "failed") and not instance.outcomes)


def _read_records(
    instances: starts.InstanceReader, may_be_marked: Callable[[TaskRecords], bool]
) -> dict[str, dict[int, TaskRecords]]:
    """Read the records of each instance, by task and map index."""
    records_by_instance = {
        (task_id, index): TaskRecords(**fields) for task_id, index, fields in instances.read_attempts()
    }
    for task_id, index, key, value in instances.read_decision_xcoms():
        if (task_id, index) in records_by_instance:
            records_by_instance[task_id, index].xcoms[key] = value
    # The audit log is large, and adds nothing to the outcome XCom unless a user has marked the instance.
    if any(map(may_be_marked, records_by_instance.values())):
        for task_id, index, event, details in instances.read_closing_entries():
            if (task_id, index) in records_by_instance:
                records_by_instance[task_id, index].entries[event] = details
    by_task: dict[str, dict[int, TaskRecords]] = {}
    for (task_id, index), instance_records in records_by_instance.items():
        by_task.setdefault(task_id, {})[index] = instance_records
    return by_task


def read_recorded_items(
    graph: Graph, record: RequestRecord, deciders: Collection[Node]
) -> dict[str, ItemMatches]:
    """Return which downstream tasks have the map indexes of each mapped task, if it has recorded that."""
    if not deciders:
        return {}
    instances = _select_instances(graph, record, [decider.task_id for decider in deciders])
    items_by_task: dict[str, ItemMatches] = {}
    for task_id, xcom_value in instances.read_tasks_with_same_indexes():
        items = ItemMatches.parse(xcom_value)
        items_by_task[task_id] = items.merge_with(items_by_task.get(task_id, items))
    return _confirm_items(graph, record, items_by_task)


def _confirm_items(
    graph: Graph, record: RequestRecord, items: Mapping[str, ItemMatches]
) -> dict[str, ItemMatches]:
    """Keep only the matches between tasks that have the same number of instances."""
    task_ids: set[str] = set()
    for task_items in items.values():
        task_ids.update(*task_items.same.values())
    counts = {}
    if task_ids:
        counts = _select_instances(
            graph, record, (task_ids & graph.nodes.keys()) | items.keys()
        ).count_by_task()
    return {
        task_id: task_items.confirm_counts(counts, counts.get(task_id, 0))
        for task_id, task_items in items.items()
    }


def _select_instances(
    graph: Graph, record: RequestRecord, task_ids: Collection[str], own_index_tasks: Collection[str] = ()
) -> starts.InstanceReader:
    """Select the relevant iteration of each task, and only the map index of *record* for some of them."""
    iterations = {None: None, graph.nodes[record.task_id].loop: record.iteration}
    for loop in {graph.nodes[task_id].loop for task_id in task_ids} - iterations.keys():
        members = [task_id for task_id, node in graph.nodes.items() if node.loop == loop]
        iterations[loop] = starts.read_latest_iteration(record.dag_id, record.run_id, members)
    selectors = {}
    for task_id in task_ids:
        map_index = record.map_index if task_id in own_index_tasks else None
        selectors[task_id] = starts.InstanceSelector(map_index, iterations[graph.nodes[task_id].loop])
    return starts.InstanceReader(record.dag_id, record.run_id, selectors)
