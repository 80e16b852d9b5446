"""Read and write the serialized form of native Dags. This requires Airflow 3.4."""

from __future__ import annotations

import copy
import json
from collections.abc import Iterable
from typing import Any

import pendulum
from airflow.sdk import Asset
from airflow.sdk.definitions._internal.node import validate_group_key
from airflow.serialization.definitions.notset import is_arg_set
from airflow.serialization.serialized_objects import DagSerialization, OperatorSerialization


def load_dag(data: dict[str, Any]) -> Any:
    """Validate and deserialize a Dag as the Dag processor does, and also check its task group IDs."""
    data = copy.deepcopy(data)
    DagSerialization.fill_config_defaults(data)
    dag: Any = DagSerialization.validate_serialized_dag(data)
    for group_id in dag.task_group_dict:
        for part in group_id.split("."):
            validate_group_key(part)
    return dag


def localize_dates(dag: dict[str, Any], names: Iterable[str]) -> None:
    """Move dates that were serialized as UTC to the same local time in the Dag's time zone, in place."""
    for name in names:
        dag[name] = pendulum.from_timestamp(dag[name]).set(tz=pendulum.timezone(dag["timezone"])).timestamp()


def param_arguments(dag: Any) -> dict[str, dict[str, Any]]:
    """Return the ``Param`` arguments for each param of a deserialized Dag."""
    arguments = {}
    for name in dag.params:
        param = dag.params.get_param(name)
        default = {"default": param.value} if is_arg_set(param.value) else {}
        arguments[name] = {**default, "description": param.description, "schema": param.schema or {}}
    return arguments


def task_assets(task: Any) -> dict[str, list[Asset]]:
    """Return the ``inlets`` and ``outlets`` of a deserialized task as operator arguments."""
    return {
        name: [Asset(name=asset.name, uri=asset.uri) for asset in getattr(task, name)]
        for name in ("inlets", "outlets")
    }


def dump_task(operator: Any) -> Any:
    """Serialize an operator to plain JSON types."""
    return json.loads(json.dumps(OperatorSerialization.serialize_operator(operator)))
