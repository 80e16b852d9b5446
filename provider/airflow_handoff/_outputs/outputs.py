"""Store each key of a task's result as an XCom, for ``xcom_pull``."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import nullcontext, suppress
from typing import TYPE_CHECKING, Any

from airflow.sdk.exceptions import AirflowRuntimeError

from airflow_handoff._schema.keys import DECISION_KEYS, XCom, is_safe_in_url
from airflow_handoff.compat import comms

if TYPE_CHECKING:
    from airflow.sdk import Context


#: The argument with which a decorator passes on its own ``multiple_outputs=False``. Airflow passes the same
#: value for a function without a dictionary annotation.
WITHHOLD_ARGUMENT = "_withholds_keys"
_MAX_KEYS = 1000
#: Airflow or Handoff acts on the XComs with these names.
_RESERVED_NAMES = (XCom.OUTCOME, XCom.SKIPPED, "return_value")
_RESERVED_PREFIXES = (f"{XCom.OUTCOME}_", "_airflow_", "_link_")


def is_turned_off(operator_args: Mapping[str, Any]) -> bool:
    """Return whether the Dag passes ``multiple_outputs=False``, which is also Airflow's default."""
    default = (operator_args.get("default_args") or {}).get("multiple_outputs")
    return operator_args.get("multiple_outputs", default) is False


def read_fields(result: Any) -> Mapping[str, Any]:
    """Return the values of a dictionary, a model or a dataclass by name. Other results have none."""
    if isinstance(result, Mapping):
        return result
    if result is None or isinstance(result, list | str):
        return {}
    from airflow_handoff._results import outputs  # A plain approval does not load that package.

    return outputs.read_model_fields(result)


def push_keys(task: Any, context: Context, result: Any, records: Mapping[str, Any]) -> None:
    """Push the keys of a released result, if a downstream task could pull them.

    :param records: The values for keys that the result lacks, such as ``votes``.
    """
    if not (task.do_xcom_push and comms.is_task_running(context)):
        return
    push_keys_that_airflow_refuses(task, context, result)
    if not task.downstream_task_ids:
        return
    fields = read_fields(result)
    values = {name: value for name, value in records.items() if name not in fields and value is not None}
    if _may_push_xcoms(task):  # The function's own XCom of that name wins.
        for name in values.keys() & DECISION_KEYS:
            if comms.pull_from_database(context["ti"], name) is not None:
                del values[name]
    if not (task.multiple_outputs or task._withholds_keys or len(fields) > _MAX_KEYS):
        values |= _select_values(result, fields)
    if values:
        from airflow_handoff._airflow import plugin_calls  # Not needed for Dag parsing.

        plugin_calls.push_xcoms(context["ti"], values)


def _may_push_xcoms(task: Any) -> bool:
    from airflow_handoff._checks import code  # Not needed for Dag parsing.

    summary = code.summarize_code([getattr(task, "python_callable", None)])
    return bool(summary.unread_modules or summary.names & {"xcom_push", *code.XCOM_NAMES})


def push_keys_that_airflow_refuses(task: Any, context: Context, result: Any) -> None:
    """Take over ``multiple_outputs`` for a result on which it would fail after the answer."""
    if not (task.multiple_outputs and task.do_xcom_push and comms.is_task_running(context)):
        return
    is_mapping = isinstance(result, Mapping)
    if is_mapping and all(isinstance(name, str) and is_safe_in_url(name) for name in result):
        return
    task.multiple_outputs = False
    if not is_mapping:
        return
    task._withholds_keys = True
    # Some unsafe names work, such as "N/A". They go first, because "a#b" would replace "a".
    for name in sorted((name for name in result if isinstance(name, str) and name), key=is_safe_in_url):
        with nullcontext() if is_safe_in_url(name) else suppress(AirflowRuntimeError):
            context["ti"].xcom_push(key=name, value=result[name])


def _select_values(result: Any, fields: Mapping[Any, Any]) -> dict[str, Any]:
    values = {name: value for name, value in fields.items() if _may_be_stored(name)}
    if isinstance(result, Mapping) or not values:
        return values
    from airflow_handoff._results import outputs

    return outputs.encode_fields(values)


def _may_be_stored(name: object) -> bool:
    if not isinstance(name, str) or name in _RESERVED_NAMES or name.startswith(_RESERVED_PREFIXES):
        return False
    return is_safe_in_url(name)
