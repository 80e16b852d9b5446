"""Convert a result to the JSON values that approvers see, and name places in it."""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from pydantic import RootModel, TypeAdapter
from pydantic_core import to_jsonable_python

from airflow_handoff._results import keys
from airflow_handoff.compat import comms
from airflow_handoff.hitl.fields.base import Path, dump_sorted_json

_JSON_CONTAINERS = frozenset((dict, list))
#: What Pydantic writes instead of a secret.
ASTERISKS = "**********"


@functools.cache
def build_adapter(annotation: Any) -> TypeAdapter[Any]:
    """Return the validator of a type, which is slow to build."""
    return TypeAdapter(annotation)


def to_jsonable(value: object, *, round_trip: bool = False) -> Any:
    """Convert a value to JSON types. With *round_trip*, computed fields are omitted."""
    json_value = to_jsonable_python(
        value, by_alias=True, round_trip=round_trip, inf_nan_mode="strings", fallback=_extract_data
    )
    return sort_sets(json_value, value)


def _extract_data(value: Any) -> Any:
    """Return the data of a data frame, an array or a custom class. Their ``str()`` is abbreviated."""
    if is_frame(value):
        from airflow_handoff._results.tables.frame_columns import list_shown_rows  # It imports pandas.

        return list_shown_rows(value)
    for method in ("to_dict", "tolist"):
        if hasattr(value, method):
            return getattr(value, method)()
    try:
        encoded = comms.serialize_xcom(value)
    except TypeError:  # Only a custom XCom backend can store it.
        return str(value)
    return encoded.get("__data__", encoded) if isinstance(encoded, dict) else encoded


def build_diff(old: Mapping[str, Any], new: Mapping[str, Any], keys: Iterable[str]) -> dict[str, Any]:
    """Return the entries of the ``diff`` XCom for these fields of a result or cells of a row."""
    return {key: {"before": old.get(key), "after": new.get(key)} for key in keys}


def is_frame(value: object) -> bool:
    """Return whether *value* is a pandas DataFrame, without importing pandas."""
    pandas = sys.modules.get("pandas")
    return pandas is not None and isinstance(value, pandas.DataFrame)


def is_numpy_scalar(value: object) -> bool:
    """Return whether *value* is a single NumPy value, without importing NumPy."""
    numpy = sys.modules.get("numpy")
    return numpy is not None and isinstance(value, numpy.generic)


def to_builtin_class(cls: type) -> type:
    """Return ``int``, ``float`` or ``bool`` for NumPy's equivalents, and any other class as it is."""
    numpy = sys.modules.get("numpy")
    if numpy is None or not issubclass(cls, numpy.generic):
        return cls
    return {"i": int, "u": int, "f": float, "b": bool}.get(numpy.dtype(cls).kind, cls)


def describe_path(path: Path) -> str:
    """Describe a position in a result, as in ``field 'invoices', row 3, column 'due'``."""
    parts = []
    is_in_row = False
    for step in path:
        if isinstance(step, int):
            parts.append(f"row {step + 1}")
        elif is_in_row:
            parts.append(f"column {step!r}")
        else:
            parts.append(f"field {step!r}")
        is_in_row = isinstance(step, int)
    return ", ".join(parts)


def format_location_suffix(path: Path) -> str:
    """Return :func:`describe_path` as the end of a clause. It is empty for the result as a whole."""
    return f" in {describe_path(path)}" if path else ""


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
