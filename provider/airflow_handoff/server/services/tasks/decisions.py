"""Read the decisions and choices upstream of a task instance, and apply the start check to them."""

from __future__ import annotations

import functools
from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from datetime import datetime
from typing import NamedTuple

from airflow_handoff._store import starts
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl.guards import branches, edited_items, evidence, legacy_formats
from airflow_handoff.hitl.guards.decisions import Evidence, InstanceDecision
from airflow_handoff.hitl.guards.denials import Denial, Denials
from airflow_handoff.hitl.guards.edits import NewPaths, find_new_paths
from airflow_handoff.hitl.guards.graph import Graph, Node
from airflow_handoff.hitl.guards.joins import Choices
from airflow_handoff.hitl.guards.routing import ItemMatches
from airflow_handoff.hitl.guards.start_check import StartCheck, get_denial, get_start_check
from airflow_handoff.hitl.guards.task_records import TaskRecords
from airflow_handoff.server.services.tasks.dag_versions import RunVersions


class Evaluation(NamedTuple):
    """The records upstream of a task instance, and what they mean for it and the tasks on the way."""

    evidence: Mapping[str, Evidence]
    choices: Choices
    denials_by_task: Mapping[str, Denials]

    def get_denial(self, task_id: str, map_index: int) -> Denial | None:
        """Return why an instance must not start."""
        return get_denial(self.denials_by_task.get(task_id, {None: None}), map_index)

    def is_skipped(self, task_id: str, map_index: int) -> bool:
        """Return whether an instance would be skipped if it started."""
        denial = self.get_denial(task_id, map_index)
        return denial is not None and denial.state == "skipped"

    def list_branches_without_choice(self) -> list[str]:
        """Return the plain branches of which an instance has not run."""
        return [
            name
            for name, choices in self.choices.items()
            if not choices
            or any(choice.skipped is None and not choice.has_run for choice in choices.values())
        ]


class _Place(NamedTuple):
    """A task instance from which the records of other tasks are selected."""

    dag_id: str
    run_id: str
    task_id: str
    map_index: int = -1
    iteration: int | None = None


def evaluate_start(versions: RunVersions, record: RequestRecord) -> Evaluation:
    """Check a task instance that has a deciding task upstream."""
    check = get_start_check(versions.graph, record.task_id)
    evidence_by_task = _read_evidence(check, versions, record)
    choices = _read_choices(check, versions, record)
    return Evaluation(evidence_by_task, choices, check.evaluate_all(evidence_by_task, choices))


def _read_evidence(check: StartCheck, versions: RunVersions, record: RequestRecord) -> dict[str, Evidence]:
    graph = check.graph
    mapped_deciders = [decider for decider in check.deciders if decider.is_mapped]
    # Within their group, the records of other items cannot match any further task.
    group_deciders = [
        decider.task_id for decider in mapped_deciders if check.needs_only_own_index(decider, ItemMatches())
    ]
    item_records = _read_item_records(graph, record, mapped_deciders, group_deciders)
    items = _confirm_items(graph, record, _merge_item_records(item_records))
    own_index_tasks = [
        decider.task_id
        for decider in mapped_deciders
        if check.needs_only_own_index(decider, items.get(decider.task_id, ItemMatches()))
    ]
    records_by_task = _read_records(
        _select_instances(graph, record, [decider.task_id for decider in check.deciders], own_index_tasks),
        versions,
        _may_be_marked,
        record.run_after,
        literal_index=record.map_index if check.task.has_literal_input else None,
        edited_ids={name for name, distinct_records in item_records.items() if len(distinct_records) > 1},
    )
    derived_items = {}
    for decider in mapped_deciders:
        name = decider.task_id
        if name in own_index_tasks:
            continue
        instances = records_by_task.get(name, {}).values()
        if name not in items:
            derived_items[name] = legacy_formats.derive_item_matches(graph, decider, instances)
        elif old_graphs := {instance.made_in.graph for instance in instances if instance.made_in}:
            derived_items[name] = edited_items.add_new_tasks(graph, decider, item_records[name], old_graphs)
    items |= _confirm_items(graph, record, derived_items)
    evidence_by_task = {}
    for decider in check.deciders:
        decisions = {
            index: evidence.derive_decision(graph, decider, instance_records)
            for index, instance_records in records_by_task.get(decider.task_id, {}).items()
        }
        evidence_by_task[decider.task_id] = Evidence(decisions, items.get(decider.task_id, ItemMatches()))
    return evidence_by_task


def _read_choices(check: StartCheck, versions: RunVersions, record: RequestRecord) -> Choices:
    if not check.branches:
        return {}
    graph = check.graph
    own_index_tasks = [branch.task_id for branch in check.branches if check.needs_only_own_choice(branch)]
    instances = _select_instances(
        graph, record, [branch.task_id for branch in check.branches], own_index_tasks
    )
    records_by_task = _read_records(instances, versions, _may_be_marked_branch, record.run_after)
    return {
        branch.task_id: {
            index: branches.derive_choice(graph, branch, instance_records)
            for index, instance_records in records_by_task.get(branch.task_id, {}).items()
        }
        for branch in check.branches
    }


def read_decisions(
    graph: Graph, record: RequestRecord, task_ids: Collection[str]
) -> dict[str, dict[int, InstanceDecision]]:
    """Return what these tasks have decided in the run of *record*, by task and map index."""
    if record.task_id not in graph.nodes:
        return {}
    records_by_task = read_task_records(graph, _select_instances(graph, record, task_ids))
    return {
        name: {
            index: evidence.derive_decision(graph, graph.nodes[name], one) for index, one in records.items()
        }
        for name, records in records_by_task.items()
    }


def read_task_records(graph: Graph, instances: starts.InstanceReader) -> dict[str, dict[int, TaskRecords]]:
    """Return the records of some instances, by task and map index."""
    current = starts.read_run_version(instances.dag_id, instances.run_id)
    return _read_records(instances, RunVersions(current, graph), _may_be_marked) if current else {}


def read_same_indexes(graph: Graph, dag_id: str, run_id: str) -> dict[str, Collection[str]]:
    """Return the tasks that have the map indexes of each mapped decider outside a loop."""
    deciders = [node for node in graph.nodes.values() if node.kind and node.is_mapped and not node.loop]
    if not deciders:
        return {}
    items = read_recorded_items(graph, _Place(dag_id, run_id, deciders[0].task_id), deciders)
    return {name: matches.same.keys() for name, matches in items.items()}


def read_new_paths(graph: Graph, dag_id: str, run_id: str) -> dict[tuple[str, int], NewPaths]:
    """Return the children that edits have added since their choice, by branch and map index."""
    approvals = [name for name, node in graph.nodes.items() if node.kind == "decision"]
    branch_ids = set(branches.find_branches(graph)).union(
        *(graph.upstream_deciders[name] for name in approvals)
    )
    if not branch_ids or (current := starts.read_run_version(dag_id, run_id)) is None:
        return {}
    instances = starts.InstanceReader(dag_id, run_id, dict.fromkeys(branch_ids, starts.InstanceSelector()))
    records_by_task = _read_records(instances, RunVersions(current, graph), may_be_marked=lambda _: False)
    return {
        (name, index): find_new_paths(graph, name, records.followed, records.made_in)
        for name, records_by_index in records_by_task.items()
        for index, records in records_by_index.items()
        if records.followed is not None and records.made_in is not None
    }


def _may_be_marked_branch(instance: TaskRecords) -> bool:
    return instance.state == "skipped" or (instance.state == "success" and instance.routing is None)


def _may_be_marked(instance: TaskRecords) -> bool:
    """Return whether a user may have set the state of an instance."""
    return instance.state == "skipped" or (instance.state in ("success", "failed") and not instance.outcomes)


def _read_records(
    instances: starts.InstanceReader,
    versions: RunVersions,
    may_be_marked: Callable[[TaskRecords], bool],
    run_after: datetime | None = None,
    *,
    literal_index: int | None = None,
    edited_ids: Collection[str] = (),
) -> dict[str, dict[int, TaskRecords]]:
    """Read the records of each instance, by task and map index.

    :param literal_index: The map index of the starting task, if an edit can give it another item.
    :param edited_ids: The tasks whose instances have recorded different downstream tasks.
    """
    attempts = instances.read_attempts(versions.infer_ending(run_after))
    records_by_instance = {
        (attempt.task_id, attempt.map_index): TaskRecords(**attempt.fields) for attempt in attempts
    }
    for task_id, index, key, value in instances.read_decision_xcoms(attempts):
        records_by_instance[task_id, index].xcoms[key] = value
    # The audit log is large, and adds nothing to the outcome XCom unless a user has marked the instance.
    if any(map(may_be_marked, records_by_instance.values())):
        for task_id, index, event, details in instances.read_closing_entries(attempts):
            records_by_instance[task_id, index].entries[event] = details
    by_task: dict[str, dict[int, TaskRecords]] = {}
    for task_id, index, _, ending, _ in attempts:
        records = records_by_instance[task_id, index]
        # A plain approval means the same in every version, as long as its item and its mapped tasks do.
        has_choice = records.routing is not None or records.state == "skipped"
        if has_choice or (task_id in edited_ids and records.state == "success"):
            made_in = versions.find_other_version(task_id, ending, records.followed or frozenset())
            records = replace(records, made_in=made_in) if made_in else records
        is_literal_success = index == literal_index and records.state == "success"
        if is_literal_success and versions.graph.nodes[task_id].kind == "decision":
            records = replace(records, asked_in=versions.find_starting_version(task_id, ending))
        by_task.setdefault(task_id, {})[index] = records
    return by_task


def read_recorded_items(
    graph: Graph, record: RequestRecord | _Place, deciders: Collection[Node]
) -> dict[str, ItemMatches]:
    """Return which downstream tasks have the map indexes of each mapped task, if it has recorded that."""
    return _confirm_items(graph, record, _merge_item_records(_read_item_records(graph, record, deciders)))


def _read_item_records(
    graph: Graph,
    record: RequestRecord | _Place,
    deciders: Collection[Node],
    own_index_tasks: Collection[str] = (),
) -> dict[str, list[ItemMatches]]:
    """Return the distinct records of each task. There are several if the Dag was edited in between."""
    if not deciders:
        return {}
    instances = _select_instances(graph, record, [decider.task_id for decider in deciders], own_index_tasks)
    records_by_task: dict[str, list[ItemMatches]] = {}
    for task_id, xcom_value in instances.read_tasks_with_same_indexes():
        records_by_task.setdefault(task_id, []).append(ItemMatches.parse(xcom_value))
    return records_by_task


def _merge_item_records(records_by_task: Mapping[str, list[ItemMatches]]) -> dict[str, ItemMatches]:
    return {
        name: functools.reduce(ItemMatches.merge_with, records) for name, records in records_by_task.items()
    }


def _confirm_items(
    graph: Graph, record: RequestRecord | _Place, items: Mapping[str, ItemMatches]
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
    graph: Graph,
    record: RequestRecord | _Place,
    task_ids: Collection[str],
    own_index_tasks: Collection[str] = (),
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
