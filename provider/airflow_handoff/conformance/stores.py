"""In-memory data for the simulated supervisor, with replies that match Airflow's."""

from __future__ import annotations

import copy
import re
from collections.abc import Callable, Mapping
from datetime import datetime
from typing import Any

import msgspec

from airflow_handoff._utils.timestamps import assume_utc
from airflow_handoff.conformance.case import Holdings
from airflow_handoff.conformance.timestamps import FIXED_TIMESTAMP, get_event_time
from airflow_handoff.wire.states import build_error_body

Body = dict[str, Any]
_MAPPED_TASK_PATTERN = re.compile(r"(.*)\[(\d+)\]$")


class Stores:
    """
    The XComs, variables, connections, state stores, assets and HITL request of one run.

    Each request type is handled by the method with its name, such as ``_GetXCom``.

    :param holdings: The initial data.
    :param task_id: The ID of the running task.
    """

    def __init__(self, holdings: Holdings, task_id: str) -> None:
        self.variables = dict(holdings.variables)
        self.connections = dict(holdings.connections)
        self.task_store = copy.deepcopy(holdings.task_store)
        self.asset_store = copy.deepcopy(holdings.asset_store)
        self.assets = [
            *holdings.assets,
            *(name for name in holdings.asset_events if name not in holdings.assets),
        ]
        self.asset_events = copy.deepcopy(holdings.asset_events)
        self.question: Body | None = None
        self.secrets: list[Any] = []
        self.task_id = task_id
        self._xcoms: dict[tuple[str, int, str], Any] = {}
        for task, values in holdings.xcoms.items():
            name = task
            map_index = -1
            if match := _MAPPED_TASK_PATTERN.match(task):
                name = match[1]
                map_index = int(match[2])
            for key, value in values.items():
                self._xcoms[name, map_index, key] = value

    def answer_request(self, body: Mapping[str, Any]) -> Body | None:
        """
        Return the reply body for a request.

        ``None`` is an empty reply, which is also used for requests that have no handler here.
        """
        handler: Callable[[Mapping[str, Any]], Body | None] | None = getattr(self, f"_{body['type']}", None)
        return handler(body) if handler else None

    @property
    def holdings(self) -> Body:
        """The current data. ``xcoms`` contains only the running task's XComs, by key."""
        return {
            "variables": self.variables,
            "xcoms": {key: value for (task, _, key), value in self._xcoms.items() if task == self.task_id},
            "task_store": self.task_store,
            "asset_store": self.asset_store,
            "question": self.question,
            "secrets": self.secrets,
        }

    # -- variables and connections

    def _GetVariable(self, body: Mapping[str, Any]) -> Body:
        key = body["key"]
        if key not in self.variables:
            return _build_not_found_error("VARIABLE_NOT_FOUND", key=key)
        return {"key": key, "value": self.variables[key], "type": "VariableResult"}

    def _GetVariableKeys(self, body: Mapping[str, Any]) -> Body:
        keys = sorted(key for key in self.variables if key.startswith(body.get("prefix") or ""))
        offset = body.get("offset") or 0
        limit = body.get("limit") or 1000
        return {
            "keys": keys[offset : offset + limit],
            "total_entries": len(keys),
            "type": "VariableKeysResult",
        }

    def _PutVariable(self, body: Mapping[str, Any]) -> None:
        self.variables[body["key"]] = body["value"]

    def _DeleteVariable(self, body: Mapping[str, Any]) -> Body:
        self.variables.pop(body["key"], None)
        return {"ok": True, "type": "OKResponse"}

    def _GetConnection(self, body: Mapping[str, Any]) -> Body:
        connection = self.connections.get(body["conn_id"])
        if connection is None:
            return _build_not_found_error("CONNECTION_NOT_FOUND", conn_id=body["conn_id"])
        empty_fields = dict.fromkeys(("host", "schema", "login", "password", "port", "extra"))
        return {"conn_id": body["conn_id"], **empty_fields, **connection, "type": "ConnectionResult"}

    def _MaskSecret(self, body: Mapping[str, Any]) -> None:
        self.secrets.append(body["value"])

    # -- XComs

    def _GetXCom(self, body: Mapping[str, Any]) -> Body:
        value = self._xcoms.get(_build_xcom_key(body))
        return {"key": body["key"], "value": value, "type": "XComResult"}

    def _SetXCom(self, body: Mapping[str, Any]) -> None:
        self._xcoms[_build_xcom_key(body)] = body["value"]

    def _DeleteXCom(self, body: Mapping[str, Any]) -> None:
        self._xcoms.pop(_build_xcom_key(body), None)

    def _list_mapped_xcoms(self, body: Mapping[str, Any]) -> list[Any]:
        values_by_index = {
            map_index: value
            for (task, map_index, key), value in self._xcoms.items()
            if (task, key) == (body["task_id"], body["key"])
        }
        return [values_by_index[index] for index in sorted(values_by_index)]

    def _GetXComCount(self, body: Mapping[str, Any]) -> Body:
        return {"len": len(self._list_mapped_xcoms(body)), "type": "XComCountResponse"}

    def _GetXComSequenceItem(self, body: Mapping[str, Any]) -> Body:
        try:
            return {"root": self._list_mapped_xcoms(body)[body["offset"]], "type": "XComSequenceIndexResult"}
        except IndexError:
            return _build_not_found_error(
                "XCOM_NOT_FOUND", task_id=body["task_id"], key=body["key"], offset=body["offset"]
            )

    def _GetXComSequenceSlice(self, body: Mapping[str, Any]) -> Body:
        requested_slice = slice(body.get("start"), body.get("stop"), body.get("step"))
        return {"root": self._list_mapped_xcoms(body)[requested_slice], "type": "XComSequenceSliceResult"}

    # -- state stores

    def _GetTaskStateStore(self, body: Mapping[str, Any]) -> Body:
        if body["key"] not in self.task_store:
            return _build_not_found_error("TASK_STORE_NOT_FOUND", key=body["key"])
        return {"value": self.task_store[body["key"]], "type": "TaskStateStoreResult"}

    def _SetTaskStateStore(self, body: Mapping[str, Any]) -> Body:
        self.task_store[body["key"]] = body["value"]
        return _OK

    def _DeleteTaskStateStore(self, body: Mapping[str, Any]) -> Body:
        self.task_store.pop(body["key"], None)
        return _OK

    def _ClearTaskStateStore(self, body: Mapping[str, Any]) -> Body:
        self.task_store.clear()
        return _OK

    def _get_asset_store(self, body: Mapping[str, Any]) -> dict[str, Any]:
        return self.asset_store.setdefault(body.get("name") or _parse_asset_name(body.get("uri") or ""), {})

    def _GetAssetStateStoreByName(self, body: Mapping[str, Any]) -> Body:
        if body["key"] not in self._get_asset_store(body):
            return _build_not_found_error("ASSET_STORE_NOT_FOUND", key=body["key"])
        return {"value": self._get_asset_store(body)[body["key"]], "type": "AssetStateStoreResult"}

    def _SetAssetStateStoreByName(self, body: Mapping[str, Any]) -> Body:
        self._get_asset_store(body)[body["key"]] = body["value"]
        return _OK

    def _DeleteAssetStateStoreByName(self, body: Mapping[str, Any]) -> Body:
        self._get_asset_store(body).pop(body["key"], None)
        return _OK

    def _ClearAssetStateStoreByName(self, body: Mapping[str, Any]) -> Body:
        self._get_asset_store(body).clear()
        return _OK

    _GetAssetStateStoreByUri = _GetAssetStateStoreByName
    _SetAssetStateStoreByUri = _SetAssetStateStoreByName
    _DeleteAssetStateStoreByUri = _DeleteAssetStateStoreByName
    _ClearAssetStateStoreByUri = _ClearAssetStateStoreByName

    # -- assets

    def _GetAssetByName(self, body: Mapping[str, Any]) -> Body:
        if body["name"] not in self.assets:
            return _build_not_found_error("ASSET_NOT_FOUND", name=body["name"])
        return {**_build_asset(body["name"]), "type": "AssetResult"}

    def _GetAssetByUri(self, body: Mapping[str, Any]) -> Body:
        if _parse_asset_name(body["uri"]) not in self.assets:
            return _build_not_found_error("ASSET_NOT_FOUND", uri=body["uri"])
        return {**_build_asset(_parse_asset_name(body["uri"])), "type": "AssetResult"}

    def _GetAssetsByAlias(self, body: Mapping[str, Any]) -> Body:
        return {"assets": [], "type": "AssetsByAliasResult"}

    def _GetAssetEventByAsset(self, body: Mapping[str, Any]) -> Body:
        if not body.get("name") and not body.get("uri"):
            return build_error_body("GetAssetEventByAsset requires `name` or `uri`", 400)
        name = body.get("name") or _parse_asset_name(body["uri"])
        extras = self.asset_events.get(name, [])
        events = [_build_asset_event(number, name, extra) for number, extra in enumerate(extras, 1)]
        if body.get("after"):
            events = [event for event in events if event["timestamp"] >= _parse_timestamp(body["after"])]
        if body.get("before"):
            events = [event for event in events if event["timestamp"] <= _parse_timestamp(body["before"])]
        if body.get("ascending") is False:
            events.reverse()
        return {"asset_events": events[: body.get("limit")], "type": "AssetEventsResult"}

    def _GetAssetEventByAssetAlias(self, body: Mapping[str, Any]) -> Body:
        return {"asset_events": [], "type": "AssetEventsResult"}

    def _ValidateInletsAndOutlets(self, body: Mapping[str, Any]) -> Body:
        return {"inactive_assets": [], "type": "InactiveAssetsResult"}

    # -- Dag runs and HITL requests

    def _GetDagRunState(self, body: Mapping[str, Any]) -> Body:
        return {"state": "running", "type": "DagRunStateResult"}

    def _GetDRCount(self, body: Mapping[str, Any]) -> Body:
        return {"count": 1, "type": "DRCount"}

    def _GetTICount(self, body: Mapping[str, Any]) -> Body:
        return {"count": 1, "type": "TICount"}

    def _GetTaskStates(self, body: Mapping[str, Any]) -> Body:
        return {"task_states": {}, "type": "TaskStatesResult"}

    def _GetTaskBreadcrumbs(self, body: Mapping[str, Any]) -> Body:
        return {"breadcrumbs": [], "type": "TaskBreadcrumbsResult"}

    def _GetPreviousDagRun(self, body: Mapping[str, Any]) -> Body:
        return {"dag_run": None, "type": "PreviousDagRunResult"}

    def _GetPrevSuccessfulDagRun(self, body: Mapping[str, Any]) -> Body:
        return {"type": "PrevSuccessfulDagRunResult"}

    def _GetPreviousTI(self, body: Mapping[str, Any]) -> Body:
        return {"task_instance": None, "type": "PreviousTIResult"}

    def _GetTaskRescheduleStartDate(self, body: Mapping[str, Any]) -> Body:
        return {"start_date": FIXED_TIMESTAMP, "type": "TaskRescheduleStartDate"}

    def _TriggerDagRun(self, body: Mapping[str, Any]) -> Body:
        return _OK

    def _CreateHITLDetailPayload(self, body: Mapping[str, Any]) -> Body:
        self.question = dict(body)
        fields = ("ti_id", "options", "subject", "body", "defaults", "params", "assigned_users")
        echoed_fields = {key: body[key] for key in fields if body.get(key) is not None}
        return {**echoed_fields, "type": "HITLDetailRequestResult"}


_OK: Body = {"ok": True, "type": "OKResponse"}


def _build_xcom_key(body: Mapping[str, Any]) -> tuple[str, int, str]:
    map_index = body.get("map_index")
    if map_index is None:
        map_index = -1
    return body["task_id"], map_index, body["key"]


def _parse_timestamp(value: object) -> datetime:
    return assume_utc(msgspec.convert(value, datetime, strict=False))


def _build_not_found_error(error: str, **detail: Any) -> Body:
    return {"error": error, "detail": detail, "type": "ErrorResponse"}


def _build_asset(name: str) -> Body:
    return {"name": name, "uri": f"kit://{name}", "group": "asset"}


def _parse_asset_name(uri: str) -> str:
    return uri.removeprefix("kit://")


#: A queued Dag run created by an asset event. Airflow 3.4 also reports these in the older schema.
_QUEUED_RUN: Body = {
    "run_id": "asset__1",
    "dag_id": "later",
    "state": "queued",
    **dict.fromkeys(("logical_date", "start_date", "end_date", "data_interval_start", "data_interval_end")),
    "partition_key": None,
}


def _build_asset_event(number: int, name: str, extra: Body) -> Body:
    return {
        "id": number,
        "timestamp": get_event_time(number - 1),
        "extra": extra,
        "asset": _build_asset(name),
        "created_dagruns": [_QUEUED_RUN],
        "source_task_id": None,
        "source_dag_id": None,
        "source_run_id": None,
        "source_map_index": -1,
    }
