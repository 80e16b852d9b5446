"""Store each key of a task's result as an XCom, for ``xcom_pull``."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from airflow_handoff._schema.keys import XCom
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
#: Airflow does not quote a key in its URLs. Its column has 512 characters, and no emoji on MySQL.
_SAFE_NAME = re.compile(r"(?!\.+\Z)[^/\\?#%\x00-\x1f\x7f\ud800-\udfff\U00010000-\U0010ffff]{1,512}")


def is_turned_off(operator_args: Mapping[str, Any]) -> bool:
    """Return whether the Dag passes ``multiple_outputs=False``, which is also Airflow's default."""
    default = (operator_args.get("default_args") or {}).get("multiple_outputs")
    return operator_args.get("multiple_outputs", default) is False


def is_safe_in_url(name: str) -> bool:
    """Return whether an XCom can have this name."""
    return _SAFE_NAME.fullmatch(name) is not None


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
    if not (task.downstream_task_ids and task.do_xcom_push and comms.is_task_running(context)):
        return
    fields = read_fields(result)
    values = {name: value for name, value in records.items() if name not in fields}
    is_pushed_by_airflow = task.multiple_outputs and isinstance(result, Mapping)
    if not (is_pushed_by_airflow or task._withholds_keys or len(fields) > _MAX_KEYS):
        values |= _select_values(result, fields)
    if values:
        from airflow_handoff._airflow import plugin_calls  # Not needed for Dag parsing.

        plugin_calls.push_xcoms(context["ti"], values)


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
