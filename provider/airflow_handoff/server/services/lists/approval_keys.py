"""Find the HITL tasks of a serialized Dag, with their approval keys."""

from __future__ import annotations

import time
from collections.abc import Mapping
from functools import lru_cache
from typing import Any

from airflow_handoff._schema import keys
from airflow_handoff._schema.envelopes import strip_envelopes
from airflow_handoff._schema.formats import FormatTooNew
from airflow_handoff._store import dags
from airflow_handoff.hitl.guards import graph, stored_rules
from airflow_handoff.hitl.task_rules import TaskRules
from airflow_handoff.server.known_dags import suppress_errors_without_approvals

#: A version changes if all of its runs are deleted. Lists need the keys too often to check its hash.
_CACHE_SECONDS = 30


def read_approval_keys(dag_id: str, dag_version_id: str | None) -> Mapping[str, str]:
    """Map Handoff task IDs to their unrendered approval keys. Defaults to the latest Dag version."""
    if dag_version_id is None:
        return _read_keys(dag_id, None)
    return _read_cached_keys(dag_id, dag_version_id, time.monotonic() // _CACHE_SECONDS)


@lru_cache(maxsize=512)
def _read_cached_keys(dag_id: str, dag_version_id: str, _period: float) -> Mapping[str, str]:
    return _read_keys(dag_id, dag_version_id)


def _read_keys(dag_id: str, dag_version_id: str | None) -> Mapping[str, str]:
    with suppress_errors_without_approvals(dag_id):
        return {
            task_id: read_task_rules(task).approval_key or task_id
            for task_id, task in dags.read_serialized_tasks(dag_id, dag_version_id).items()
            if graph.is_request(task)
        }
    return {}


def read_task_rules(task: Mapping[str, Any]) -> TaskRules:
    """Return the rules of a serialized task. A record of a later release must not make a whole list fail."""
    fields = stored_rules.merge_serialized_fields(task)
    try:
        return stored_rules.read_task_rules(fields)
    except FormatTooNew:
        return stored_rules.derive_task_rules(fields)


def has_handoff_instance(dag_id: str, run_id: str, task_id: str) -> bool:
    """Return whether any instance of a task in a Dag run is a Handoff request."""
    return dags.has_request_instance(dag_id, run_id, task_id, is_handoff_task)


def is_handoff_task(ti: Any) -> bool:
    """Return whether one of Airflow's task instance objects is a Handoff request, pending or not."""
    if keys.STATE in (strip_envelopes(ti.next_kwargs) or ()):
        return True
    return ti.task_id in read_approval_keys(ti.dag_id, ti.dag_version_id and str(ti.dag_version_id))
