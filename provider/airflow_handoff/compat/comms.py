"""Supervisor requests that the task SDK's public interface does not offer."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any
from uuid import UUID

from airflow_handoff.compat.versions import HAS_SINGLE_UPSERT_REPLY

if TYPE_CHECKING:
    from airflow.sdk.types import RuntimeTaskInstanceProtocol


def send_to_supervisor(message: Any) -> Any:
    """Send *message* to the supervisor and return the reply. The channel exists only while a task runs."""
    from airflow.sdk.execution_time import task_runner

    return task_runner.SUPERVISOR_COMMS.send(message)


def extract_http_status(error: Exception) -> int | None:
    """Return the HTTP status with which a request of the task was refused, if that is what *error* means."""
    detail = getattr(getattr(error, "error", None), "detail", None)
    if not isinstance(detail, Mapping):
        return None
    status: int | None = detail.get("status_code")
    if status:
        return status
    # If the response is not JSON, as from a proxy, the supervisor passes on only the HTTP client's message.
    match = re.search(r"error '(\d{3}) ", str(detail.get("message")))
    return int(match[1]) if match else None


def is_task_running(context: Mapping[str, Any]) -> bool:
    """Return whether *context* comes from a task runner, as opposed to a unit test."""
    from airflow.sdk.execution_time.task_runner import RuntimeTaskInstance

    return isinstance(context.get("ti"), RuntimeTaskInstance)


def update_context_task(context: Any, task: Any) -> None:
    """Put the running copy of a task in its context. Before Airflow 3.1.3, that has the parsed original."""
    if is_task_running(context) and context["ti"].task is task:
        context["task"] = task


def upsert_hitl_detail(
    *,
    ti_id: UUID,
    subject: str,
    body: str | None,
    options: Sequence[str],
    defaults: Sequence[str] | None,
    multiple: bool,
    params: Mapping[str, Any],
    assigned_users: Sequence[Mapping[str, str]],
) -> Any:
    """Write the request's row, which clears any earlier response and makes it answerable.

    :returns: The stored row, if this Airflow version returns it.
    """
    from airflow.sdk.execution_time.comms import CreateHITLDetailPayload

    row = send_to_supervisor(
        CreateHITLDetailPayload.model_validate(
            {
                "ti_id": ti_id,
                "subject": subject,
                "body": body,
                "options": list(options),
                "defaults": None if defaults is None else list(defaults),
                "multiple": multiple,
                "params": dict(params),
                "assigned_users": [dict(user) for user in assigned_users],
            }
        )
    )
    if not HAS_SINGLE_UPSERT_REPLY:
        _discard_repeated_reply()
    return row


def _discard_repeated_reply() -> None:
    """Read the second reply to an upsert. Otherwise each later request gets the reply to the one before it.

    A newer Task SDK can be installed beside this Airflow, and waiting for a reply that it does not send would
    block forever. So first send a request that does nothing, and whose own reply is ``None``.
    """
    from airflow.sdk.execution_time import task_runner
    from airflow.sdk.execution_time.comms import MaskSecret

    if send_to_supervisor(MaskSecret(value=[])) is not None:
        task_runner.SUPERVISOR_COMMS._get_response()


def count_instances(
    ti: RuntimeTaskInstanceProtocol,
    task_ids: Sequence[str],
    *,
    map_index: int | None = None,
    states: Sequence[str] | None = None,
) -> int:
    """Count the task instances of *task_ids* in the run of *ti*.

    :param map_index: Count only those with this index.
    :param states: Count only those in one of these states.
    """
    count: int = ti.get_ti_count(
        dag_id=ti.dag_id,
        run_ids=[ti.run_id],
        task_ids=list(task_ids),
        map_index=map_index,
        states=None if states is None else list(states),
    )
    return count


def fetch_states_by_index(
    ti: RuntimeTaskInstanceProtocol, task_id: str, map_index: int | None = None
) -> dict[int, str | None]:
    """Return the states of a task's instances in the run of *ti*. In a loop, these are its last iteration.

    :param map_index: Read only this instance.
    """
    states_by_run = ti.get_task_states(
        dag_id=ti.dag_id, run_ids=[ti.run_id], task_ids=[task_id], map_index=map_index
    )
    states = {}
    for name, state in states_by_run.get(ti.run_id, {}).items():
        index = -1 if name == task_id else int(name.removeprefix(f"{task_id}_"))
        states[index] = state
    return states


def pull_from_all_indexes(
    ti: RuntimeTaskInstanceProtocol, key: str, task_id: str | None = None, index: int | None = None
) -> list[dict[str, Any]]:
    """Return the dictionaries that all mapped instances of a task pushed under *key*.

    If the task is in a loop and *ti* is not, this covers all iterations. *task_id* defaults to that of *ti*.

    :param index: Read only this instance.
    """
    index_filter: dict[str, Any] = {} if index is None else {"map_indexes": index}
    pulled = ti.xcom_pull(task_ids=task_id or ti.task_id, key=key, **index_filter)
    values = pulled if isinstance(pulled, Sequence) else [pulled]
    return [value for value in values if isinstance(value, dict)]


def is_expanded_over(ti: Any) -> bool:
    """Return whether Airflow requires the task to return a list or dictionary for a downstream task."""
    return not ti.is_mapped and any(ti.task.iter_mapped_dependants())


def push_result(ti: RuntimeTaskInstanceProtocol, result: object, log: Any) -> None:
    """Push the return value of a task that ends with an exception, for which the runner pushes nothing."""
    from airflow.sdk.execution_time import task_runner

    if result is not None:  # Airflow would raise if a downstream task expands over it.
        task_runner._push_xcom_if_needed(result, ti, log)  # type: ignore[arg-type]


def skip_task_instances(instances: Any) -> None:
    """Skip other tasks of the run, by ID and map index, without finishing this one."""
    from airflow.sdk.execution_time.comms import SkipDownstreamTasks

    send_to_supervisor(SkipDownstreamTasks(tasks=instances))


def has_custom_xcom_backend() -> bool:
    """Return whether an XCom backend might store values that the API server cannot read."""
    from airflow.sdk.bases.xcom import BaseXCom
    from airflow.sdk.execution_time.xcom import XCom

    return XCom is not BaseXCom


def has_start_variable(ti: Any, key: str) -> bool:
    """Return whether the reply to a task's start has a variable. Airflow itself sends and reads none."""
    return any(variable.key == key for variable in ti._ti_context_from_server.variables or ())


def has_triggering_user() -> bool:
    """Return whether a task's Dag run has ``triggering_user_name``. It does not on Airflow 3.1.0."""
    from airflow.sdk.api.datamodels._generated import DagRun

    return "triggering_user_name" in DagRun.model_fields


def push_to_database(ti: RuntimeTaskInstanceProtocol, key: str, value: object) -> None:
    """Push a JSON value to the database, bypassing any XCom backend."""
    from airflow.sdk.execution_time.xcom import XCom

    XCom._set_xcom_in_db(key=key, value=value, **_build_instance_key(ti))


def pull_from_database(ti: RuntimeTaskInstanceProtocol, key: str) -> Any:
    """Pull one of this task's XComs from the database, bypassing any XCom backend."""
    from airflow.sdk.execution_time.xcom import XCom

    return XCom._get_xcom_db_ref(key=key, **_build_instance_key(ti)).value


def round_trip_xcom(value: object) -> Any:
    """Return *value* after an XCom round trip, which can change its type."""
    return deserialize_xcom(serialize_xcom(value))


def deserialize_xcom(serialized: object) -> Any:
    """Reverse :func:`serialize_xcom`."""
    from airflow.sdk.bases.xcom import BaseXCom

    return BaseXCom.deserialize_value(SimpleNamespace(value=serialized))


def serialize_xcom(value: object) -> Any:
    """Serialize *value* as Airflow does for an XCom."""
    from airflow.sdk.bases.xcom import BaseXCom

    return json.loads(json.dumps(BaseXCom.serialize_value(value)))


def get_iteration(ti: Any) -> int | None:
    """Return the iteration of the loop that a running task is in; Airflow before 3.4 has no loops."""
    loop = getattr(ti, "loop", None)
    return None if loop is None else int(loop.index)


def get_shared_iteration(ti: Any, task: Any) -> int | None:
    """Return the iteration of a running task if *task* is in the same loop."""
    index = get_iteration(ti)
    if index is None or _find_loop_id(ti.task) != _find_loop_id(task):
        return None
    return index


def is_after_loop(task: Any, upstream_task: Any) -> bool:
    """Return whether *upstream_task* is in a loop that does not contain *task*."""
    return _find_loop_id(upstream_task) not in (None, _find_loop_id(task))


def _find_loop_id(task: Any) -> str | None:
    group = task.task_group
    while group is not None and not hasattr(group, "max_iterations"):
        group = group.parent_group
    return None if group is None else str(group.group_id)


def build_region_params(ti: Any) -> dict[str, str]:
    """Return the URL parameters that identify a task's loop iteration in the Airflow UI, if any."""
    if get_iteration(ti) is None:
        return {}
    return {"region_id": str(ti.region_id), "region_index": str(ti.region_index)}


def get_map_index(ti: RuntimeTaskInstanceProtocol) -> int:
    """Return the map index of a task instance, or -1 if it is not mapped."""
    return -1 if ti.map_index is None else int(ti.map_index)


def _build_instance_key(ti: RuntimeTaskInstanceProtocol) -> dict[str, Any]:
    return {"dag_id": ti.dag_id, "task_id": ti.task_id, "run_id": ti.run_id, "map_index": get_map_index(ti)}


def set_task_state(store: Any, key: str, value: Any) -> None:
    """Write a value that never expires to the task state store (Airflow 3.3+)."""
    from airflow.sdk.execution_time.context import NEVER_EXPIRE

    store.set(key, value, retention=NEVER_EXPIRE)
