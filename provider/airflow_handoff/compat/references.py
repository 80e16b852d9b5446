"""Read the XComs of another task as Airflow does for an argument."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from airflow.sdk.execution_time.lazy_sequence import LazyXComSequence

from airflow_handoff.compat import comms
from airflow_handoff.compat.errors import XComNotFound
from airflow_handoff.compat.structure import PlainXComArg


def reads_all_instances(reader: Any, source: Any) -> bool:
    """Return whether a task gets a list with a value for each item or iteration of *source*."""
    if source.is_mapped or comms.is_after_loop(reader, source):
        return True
    group = source.get_closest_mapped_task_group()
    return group is not None and not any(group is own for own in reader.iter_mapped_task_groups())


def pull_values(ti: Any, reader: Any, source: Any, key: str) -> list[Any]:
    """Return the values of an XCom that a task gets. Those that are missing or ``None`` are left out."""
    reference = PlainXComArg(source, key)
    group = source.get_closest_mapped_task_group()
    if reads_all_instances(reader, source):
        values = list(LazyXComSequence[Any](xcom_arg=reference, ti=ti)[:])
    elif group is not None and group is reader.get_closest_mapped_task_group() and not reader.is_mapped:
        # Airflow 3.1 knows the matching map index only for direct upstream tasks.
        values = [ti.xcom_pull(task_ids=source.task_id, key=key, map_indexes=ti.map_index)]
    else:
        try:
            values = [reference.resolve({"ti": ti})]
        except XComNotFound:
            values = []
    return [value for value in values if value is not None]


def render_nested_fields(context: Mapping[str, Any], value: object) -> None:
    """Render the template fields of an argument, as Airflow does if that has no method ``resolve``."""
    task = context["ti"].task
    task._render_nested_template_fields(value, context, task.get_template_env(), set())
