"""Separate a task's ``params`` from those of its Dag, and inspect them."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, Any, NoReturn

from airflow.sdk import Param
from airflow.sdk.definitions.param import ParamsDict

try:
    from airflow.sdk.exceptions import ParamValidationError
except ImportError:  # Airflow 3.1
    from airflow.exceptions import ParamValidationError

if TYPE_CHECKING:
    from airflow.sdk import DAG


def select_task_params(
    params: Mapping[str, Any] | None, dag: DAG | None, task_param_names: Collection[str]
) -> dict[str, Param]:
    """Return the params of the task itself, without those that Airflow has merged in from the Dag.

    Airflow 3.2 and later record each param's source. On 3.1, a param belongs to the Dag if it is not in
    *task_param_names* and equals the Dag's param.

    :param params: The merged params that the constructor received.
    :param task_param_names: The names that the Dag author passed to the task.
    """
    merged = params if isinstance(params, ParamsDict) else ParamsDict(dict(params or {}))
    entries = {name: merged.get_param(name) for name in merged}
    if hasattr(ParamsDict, "filter_params_by_source"):
        return {name: param for name, param in entries.items() if param.source != "dag"}
    inherited = dag.params if dag is not None else ParamsDict()
    return {
        name: param
        for name, param in entries.items()
        if name in task_param_names
        or name not in inherited
        or not _are_params_equal(param, inherited.get_param(name))
    }


def _are_params_equal(param: Param, other: Param) -> bool:
    same_default = param.value == other.value or not (has_default(param) or has_default(other))
    return same_default and (param.schema, param.description) == (other.schema, other.description)


def list_inherited_params(dag: DAG | None) -> tuple[str, ...]:
    """Return the Dag's params if the standard operators add them to their form, as on Airflow 3.1."""
    if dag is None or hasattr(ParamsDict, "filter_params_by_source"):
        return ()
    return tuple(dag.params)


def raise_invalid_value(name: str, schema: Mapping[str, Any], value: Any, reason: str) -> NoReturn:
    """Raise Airflow's ``ParamValidationError`` for an invalid value.

    :param reason: The message to use if Airflow's own validation accepts the value.
    """
    from airflow.sdk.definitions._internal.types import NOTSET

    params = ParamsDict({name: Param(NOTSET, schema=dict(schema))})
    params[name] = value
    raise ParamValidationError(f"Invalid input for param {name}: {reason}")


def has_default(param: Param) -> bool:
    """Return whether *param* has a default value, which can be ``None``."""
    from airflow.sdk.definitions._internal.types import NOTSET

    return type(param.value) is not type(NOTSET)  # Airflow 3.1 copies the sentinel with the params.
