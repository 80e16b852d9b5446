"""Decide which XComs a task adds to its return value. Most tasks add none, and then import nothing more."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from airflow_handoff._request import dagchecks, template_keys
from airflow_handoff.compat import comms

if TYPE_CHECKING:
    from airflow.sdk import Context


#: The argument with which a decorator passes on its own ``multiple_outputs=False``. Airflow passes the same
#: value for a function without a dictionary annotation.
WITHHOLD_ARGUMENT = "_withholds_keys"


def is_turned_off(operator_args: Mapping[str, Any]) -> bool:
    """Return whether the Dag passes ``multiple_outputs=False``, which is also Airflow's default."""
    default = (operator_args.get("default_args") or {}).get("multiple_outputs")
    return operator_args.get("multiple_outputs", default) is False


def push_read_keys(task: Any, context: Context, result: Any, records: Mapping[str, Any]) -> None:
    """Push the missing XComs that downstream tasks take as arguments, or pull in their templates.

    :param records: The values for keys that the result lacks, such as ``votes``.
    """
    argument_keys = dagchecks.find_read_keys(task)
    names = argument_keys | template_keys.find_pulled_keys(task)
    if not (names and task.do_xcom_push and comms.is_task_running(context)):
        return
    from airflow_handoff._results import outputs

    values = {name: value for name, value in records.items() if name in names}
    result_values = {}
    if task.multiple_outputs and isinstance(result, Mapping):  # Airflow pushes its keys.
        values = {name: value for name, value in values.items() if name not in result}
    elif not task._withholds_keys:
        result_values = outputs.select_result_values(result, names)
    outputs.push_missing_values(context["ti"], values, result_values, argument_keys)
