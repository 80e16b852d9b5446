"""Read how the approvals of a run have ended, before a clear deletes that. This blocks on the database."""

from __future__ import annotations

from collections.abc import Collection
from datetime import UTC, datetime

from airflow_handoff._schema import entries
from airflow_handoff._store import starts, task_changes
from airflow_handoff._store.records import RequestRecord, TaskKey
from airflow_handoff.hitl.guards import evidence
from airflow_handoff.hitl.guards.clearing import Instance
from airflow_handoff.hitl.guards.graph import Graph
from airflow_handoff.hitl.question import APPROVED_OUTCOMES
from airflow_handoff.hitl.reopening.run import Endings, Place, can_ask_again, has_started, is_unapproved
from airflow_handoff.server.services.audit import reading
from airflow_handoff.server.services.tasks import decisions

#: The number of an item's outcomes that are examined.
_MAX_OUTCOMES = 1000


def read_endings(graph: Graph, dag_id: str, run_id: str) -> Endings:
    """Return the requests that can be asked again, and the tasks that have their map indexes."""
    approval_ids = [name for name, node in graph.nodes.items() if can_ask_again(node)]
    selectors = dict.fromkeys(approval_ids, starts.InstanceSelector())
    unapproved = find_unapproved(graph, starts.InstanceReader(dag_id, run_id, selectors)) if selectors else ()
    return Endings(unapproved, decisions.read_same_indexes(graph, dag_id, run_id))


def find_unapproved(graph: Graph, instances: starts.InstanceReader) -> set[Place]:
    """Return those of some instances that can be asked again."""
    return {
        (name, index)
        for name, records_by_index in decisions.read_task_records(graph, instances).items()
        for index, records in records_by_index.items()
        if is_unapproved(evidence.derive_decision(graph, graph.nodes[name], records), records)
    }


def read_instances(dag_id: str, run_id: str) -> list[Instance]:
    """Return the task instances of a run."""
    return [Instance(*fields) for fields in task_changes.read_instances(dag_id, run_id)]


def had_result(item: TaskKey, work: Collection[Instance]) -> bool | None:
    """Return whether an item was approved when this work began, or ``None`` if it has not begun."""
    now = datetime.now(UTC)
    started_at = min((instance.started_at or now for instance in work if has_started(instance)), default=None)
    if started_at is None:
        return None
    log_entries = reading.read_entries_by_kind(item, entries.Outcome, limit=_MAX_OUTCOMES)
    outcomes = [entry.details for entry in log_entries if entry.logged_at <= started_at]
    return bool(outcomes) and outcomes[-1].outcome in APPROVED_OUTCOMES and not outcomes[-1].code


def describe_earlier_result(record: RequestRecord, work_ids: Collection[str]) -> dict[str, bool | None]:
    """Answer :func:`had_result` for the task of an item."""
    work = [ti for ti in read_instances(record.dag_id, record.run_id) if ti.task_id in work_ids]
    return {"had_result": had_result(record.task_key, work)}
