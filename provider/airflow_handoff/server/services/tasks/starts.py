"""Check the approvals of a task that is about to start, and stop it if one is missing."""

from __future__ import annotations

import functools
from collections.abc import Collection, Mapping

from airflow_handoff._store import records, starts
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl.guards import earlier_formats, evidence
from airflow_handoff.hitl.guards.evidence import Evidence
from airflow_handoff.hitl.guards.graph import Graph, Node
from airflow_handoff.hitl.guards.routing import Items
from airflow_handoff.hitl.guards.start_check import StartCheck
from airflow_handoff.hitl.guards.task_records import Records
from airflow_handoff.server.services.lists import approval_keys

_compiled = functools.lru_cache(maxsize=4096)(StartCheck)


def enforce(ti_id: str) -> tuple[str, str] | None:
    """Stop the task instance if it must not start, and return its new state with the reason."""
    if (found := starts.dag_version_of(ti_id)) is None:
        raise LookupError(f"Task instance {ti_id} no longer exists.")
    dag_id, task_id, version, dag_hash = found
    graph = approval_keys.read_graph(dag_id, version, dag_hash)
    if graph is None or not graph.deciders_of.get(task_id):
        return None
    if (record := records.read_attempt(ti_id)) is None:
        raise LookupError(f"Task instance {ti_id} no longer exists.")
    check = _compiled(graph, task_id)
    if (denial := check.evaluate(_evidence(check, record), record.map_index)) is None:
        return None
    reason = f"Handoff did not start this task, because {denial.reason}."
    if denial.state == "failed":
        reason += f" Clear this task after {denial.approval} has run successfully."
    starts.stop(record, denial.state, reason, denial.approval, check.task.arguments)
    return denial.state, reason


def _evidence(check: StartCheck, record: RequestRecord) -> dict[str, Evidence]:
    graph = check.graph
    mapped = [one for one in check.deciders if one.is_mapped]
    items = recorded_items(graph, record, mapped)
    own = [one.task_id for one in mapped if check.needs_only_own_index(one, items.get(one.task_id, Items()))]
    stored = _records(_select(graph, record, [one.task_id for one in check.deciders], own))
    earlier = {
        one.task_id: earlier_formats.earlier_items(graph, one, stored.get(one.task_id, {}).values())
        for one in mapped
        if one.task_id not in (*items, *own)
    }
    items |= _confirmed(graph, record, earlier)
    return {
        one.task_id: Evidence(
            {n: evidence.decision_of(graph, one, found) for n, found in stored.get(one.task_id, {}).items()},
            items.get(one.task_id, Items()),
        )
        for one in check.deciders
    }


def _records(instances: starts.Instances) -> dict[str, dict[int, Records]]:
    """Read the records of each instance, by task and map index."""
    found = {(name, index): Records(**fields) for name, index, fields in instances.attempts()}
    for name, index, key, value in instances.xcoms():
        found.get((name, index), Records(None)).xcoms[key] = value
    # The audit log is large, and adds nothing to the outcome XCom unless a user has marked the instance.
    if any(
        one.state == "skipped" or (one.state in ("success", "failed") and not one.outcomes)
        for one in found.values()
    ):
        for name, index, event, details in instances.entries():
            found.get((name, index), Records(None)).entries[event] = details
    by_task: dict[str, dict[int, Records]] = {}
    for (name, index), one in found.items():
        by_task.setdefault(name, {})[index] = one
    return by_task


def recorded_items(graph: Graph, record: RequestRecord, deciders: Collection[Node]) -> dict[str, Items]:
    """Return the confirmed matches of those mapped tasks in the run of *record* that have recorded any."""
    found: dict[str, Items] = {}
    for name, stored in _select(graph, record, [one.task_id for one in deciders]).items() if deciders else ():
        items = Items.parse(stored)
        found[name] = items.merged(found.get(name, items))
    return _confirmed(graph, record, found)


def _confirmed(graph: Graph, record: RequestRecord, items: Mapping[str, Items]) -> dict[str, Items]:
    names = {name for one in items.values() for counted in one.same.values() for name in counted}
    counts = _select(graph, record, (names & graph.nodes.keys()) | items.keys()).counts() if names else {}
    return {name: one.confirmed(counts, counts.get(name, 0)) for name, one in items.items()}


def _select(
    graph: Graph, record: RequestRecord, names: Collection[str], own_index: Collection[str] = ()
) -> starts.Instances:
    """Select the relevant iteration of each task, and only the map index of *record* for some of them."""
    iterations = {None: None, graph.nodes[record.task_id].loop: record.iteration}
    for loop in {graph.nodes[name].loop for name in names} - iterations.keys():
        members = [name for name, node in graph.nodes.items() if node.loop == loop]
        iterations[loop] = starts.latest_iteration(record.dag_id, record.run_id, members)
    selected = {
        name: starts.Selection(
            record.map_index if name in own_index else None, iterations[graph.nodes[name].loop]
        )
        for name in names
    }
    return starts.Instances(record.dag_id, record.run_id, selected)
