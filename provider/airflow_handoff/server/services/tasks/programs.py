"""Recognize a non-Python task that has asked a user. Its Dag does not declare that it asks."""

from __future__ import annotations

from typing import Any

from airflow_handoff._schema import keys
from airflow_handoff._store import dags, records
from airflow_handoff.server.known_dags import suppress_errors_without_approvals


def is_asking_program(ti: Any) -> bool:
    """Return whether one of Airflow's task instance objects runs a program that has opened a request.

    It need not be waiting. Otherwise a user could mark it as failed first, or after a rejection.
    """
    if ti.next_method == keys.ASK_METHOD:
        return True
    if not ti.try_number:
        return False
    if (ti.custom_operator_name or ti.operator) in records.NON_PYTHON_OPERATORS:
        return _has_request(ti)
    with suppress_errors_without_approvals(ti.dag_id):
        return _has_request(ti) and _is_native_task(ti)
    return False


def _has_request(ti: Any) -> bool:
    record = records.read_attempt(str(ti.id))
    return record is not None and record.row is not None


def _is_native_task(ti: Any) -> bool:
    tasks = dags.read_serialized_tasks(ti.dag_id, ti.dag_version_id and str(ti.dag_version_id))
    return bool(tasks.get(ti.task_id, {}).get("is_stub"))
