"""Give the items of a set the same order in every process."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from pydantic import RootModel

from airflow_handoff._results import keys
from airflow_handoff.hitl.fields.base import dump_sorted_json

_JSON_CONTAINERS = frozenset((dict, list))


def _build_sort_key(item: Any) -> tuple[str, float]:
    if isinstance(item, int | float):
        return "", item
    return dump_sorted_json(item), 0


def sort_sets(json_value: Any, value: Any, sort_key: Callable[[Any], Any] = _build_sort_key) -> Any:
    """Sort the lists in *json_value* that stand for the sets in *value*."""
    if type(json_value) not in _JSON_CONTAINERS:
        return json_value
    if type(value) is list and _JSON_CONTAINERS.isdisjoint(map(type, json_value)):
        return json_value
    if isinstance(json_value, dict) and _JSON_CONTAINERS.isdisjoint(map(type, json_value.values())):
        return json_value  # Most rows of a table are flat.
    if isinstance(value, RootModel):
        return sort_sets(json_value, value.root, sort_key)
    if isinstance(json_value, dict):
        fields = _map_fields_by_json_key(json_value, value)
        nested_keys = [key for key, item in json_value.items() if type(item) in _JSON_CONTAINERS]
        return json_value | {
            key: sort_sets(json_value[key], fields.get(key), sort_key) for key in nested_keys
        }
    if isinstance(value, list | tuple | set | frozenset) and len(value) == len(json_value):
        json_value = [
            sort_sets(item, source, sort_key) for item, source in zip(json_value, value, strict=True)
        ]
    if isinstance(value, set | frozenset):
        return sorted(json_value, key=sort_key)
    return json_value


def _map_fields_by_json_key(json_value: Mapping[str, Any], value: Any) -> Mapping[str, Any]:
    if isinstance(value, dict) and value.keys() == json_value.keys():
        return value
    fields = {str(key): item for key, item in keys.get_field_values(value).items()}
    if isinstance(value, Mapping) and len(value) == len(json_value) and fields.keys() != json_value.keys():
        return dict(zip(json_value, value.values(), strict=True))  # JSON spells keys such as enums otherwise.
    return fields
