"""Read and write the serialized form of native Dags. Before Airflow 3.4, only local tests do this."""

from __future__ import annotations

import copy
import json
from collections.abc import Iterable
from typing import Any

import pendulum
from airflow.sdk import Asset

from airflow_handoff._schema.envelopes import list_serialized_tasks
from airflow_handoff.compat.versions import HAS_NATIVE_DAGS

try:
    from airflow.serialization.definitions.notset import NOTSET
    from airflow.serialization.serialized_objects import DagSerialization, OperatorSerialization
except ImportError:  # Airflow 3.1
    from airflow.sdk.definitions._internal.types import NOTSET
    from airflow.serialization.serialized_objects import (  # type: ignore[attr-defined]
        SerializedBaseOperator,
        SerializedDAG,
    )

    DagSerialization, OperatorSerialization = SerializedDAG, SerializedBaseOperator  # type: ignore[misc,assignment]


def load_dag(data: dict[str, Any]) -> Any:
    """Validate and deserialize a Dag as the Dag processor does."""
    data = copy.deepcopy(data)
    if HAS_NATIVE_DAGS:
        DagSerialization.fill_config_defaults(data)
        return DagSerialization.validate_serialized_dag(data)
    for task in list_serialized_tasks(data["dag"]):
        task.pop("_arg_bindings", None)  # The only field that older versions cannot read.
    return DagSerialization.from_dict(data)


def localize_dates(dag: dict[str, Any], names: Iterable[str]) -> None:
    """Move dates that were serialized as UTC to the same local time in the Dag's time zone, in place."""
    for name in names:
        dag[name] = pendulum.from_timestamp(dag[name]).set(tz=pendulum.timezone(dag["timezone"])).timestamp()


def extract_param_arguments(dag: Any) -> dict[str, dict[str, Any]]:
    """Return the ``Param`` arguments for each param of a deserialized Dag."""
    arguments = {}
    for name in dag.params:
        param = dag.params.get_param(name)
        default = {"default": param.value} if param.value is not NOTSET else {}
        arguments[name] = {**default, "description": param.description, "schema": param.schema or {}}
    return arguments


def extract_task_assets(task: Any) -> dict[str, list[Asset]]:
    """Return the ``inlets`` and ``outlets`` of a deserialized task as operator arguments."""
    return {
        name: [Asset(name=asset.name, uri=asset.uri) for asset in getattr(task, name)]
        for name in ("inlets", "outlets")
    }


def dump_dag(dag: Any) -> dict[str, Any]:
    """Serialize a Dag to the ``dag`` object that the database would hold, with its ``__version``."""
    data = json.loads(json.dumps(DagSerialization.to_dict(dag)))
    return {**data["dag"], "__version": data["__version"]}


def dump_task(operator: Any) -> Any:
    """Serialize an operator to plain JSON types."""
    return json.loads(json.dumps(OperatorSerialization.serialize_operator(operator)))
