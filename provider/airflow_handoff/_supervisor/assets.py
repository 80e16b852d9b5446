"""Normalize the asset URIs that programs send, so that they match the assets of Python Dags."""

from __future__ import annotations

import contextlib
import json
from typing import Any

from airflow_handoff._schema.envelopes import list_serialized_tasks, unwrap_mapping


def _normalize_asset(asset: dict[str, Any]) -> dict[str, Any]:
    from airflow.sdk import Asset

    if not asset.get("uri") and asset.get("name") != "":  # Airflow reports an empty name.
        return asset
    uri = asset.get("uri") or ""
    return {**asset, "uri": Asset(name=asset.get("name") or uri, uri=uri).uri}


def normalize_dag_assets(dag: dict[str, Any]) -> None:
    """
    Normalize the assets of a serialized Dag in place.

    :raises ValueError: If Airflow does not accept an asset's name or URI.
    """
    _normalize_nested_assets(dag.get("timetable"))
    for task in list_serialized_tasks(dag):
        for options in (task, task.get("partial_kwargs", {})):
            _normalize_nested_assets([options.get("inlets"), options.get("outlets")])
    for dependency in dag.get("dag_dependencies") or ():
        if dependency["dependency_type"] == "asset" and dependency["dependency_id"].startswith("{"):
            asset = json.loads(dependency["dependency_id"])
            dependency["dependency_id"] = json.dumps(_normalize_asset(asset))


def _normalize_nested_assets(value: object) -> None:
    if isinstance(value, dict) and value.get("__type") == "asset":
        asset = unwrap_mapping(value)
        asset.update(_normalize_asset(asset))
    elif isinstance(value, dict):
        for child in value.values():
            _normalize_nested_assets(child)
    elif isinstance(value, list):
        for child in value:
            _normalize_nested_assets(child)


def normalize_outlets(body: dict[str, Any]) -> None:
    """Normalize the assets of a ``SucceedTask`` message in place, leaving invalid ones to Airflow."""
    with contextlib.suppress(AttributeError, TypeError, ValueError):
        event_assets = [event.get("dest_asset_key") or {} for event in body.get("outlet_events") or ()]
        outlets = body.get("task_outlets") or ()
        for asset in (*outlets, *event_assets):
            asset.update(_normalize_asset(asset))
