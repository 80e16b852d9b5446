"""Record which texts in a result of ``once()`` stand for decimals, dates, times and durations."""

from __future__ import annotations

import contextlib
import copy
import functools
from collections import deque
from collections.abc import Iterator, Mapping
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Any

from pendulum import FixedTimezone
from pydantic import RootModel, TypeAdapter

from airflow_handoff._request.attempts.once import TypePaths
from airflow_handoff._results import keys
from airflow_handoff.hitl.fields.base import Path

#: By stored name. A ``datetime`` is also a ``date``, so it comes first.
_TYPES: dict[str, type] = {
    "decimal": Decimal,
    "datetime": datetime,
    "date": date,
    "time": time,
    "timedelta": timedelta,
}
#: Follows the name if the last step of each path is itself of that type, as in a total by date.
_KEY_SUFFIX = " key"


def find_types(value: object, json_value: object) -> TypePaths:
    """Return the places at which *json_value* has the text of such a part of *value*."""
    paths: TypePaths = {}
    for type_name, path in _iter_typed_paths(value, json_value, ()):
        paths.setdefault(type_name, []).append(list(path))
    return paths


def _iter_typed_paths(value: Any, json_value: Any, path: Path) -> Iterator[tuple[str, Path]]:
    if isinstance(value, RootModel):
        value = value.root
    if isinstance(json_value, str):
        if type_name := _find_type_name(value, json_value):
            yield type_name, path
    elif isinstance(json_value, list):
        if isinstance(value, list | tuple | set | frozenset | deque) and len(value) == len(json_value):
            for index, item in enumerate(value):
                yield from _iter_typed_paths(item, json_value[index], (*path, index))
    elif isinstance(json_value, dict):
        for key, json_key, item in _pair_entries(value, json_value):
            if type_name := _find_type_name(key, json_key):
                yield type_name + _KEY_SUFFIX, (*path, json_key)
            yield from _iter_typed_paths(item, json_value[json_key], (*path, json_key))


def _pair_entries(value: object, json_value: Mapping[str, Any]) -> list[tuple[Any, str, Any]]:
    """Return the key, the JSON key and the value of each entry of a mapping, a model or a dataclass."""
    entries = keys.get_field_values(value)
    if isinstance(value, Mapping) and len(entries) == len(json_value):
        return [(key, json_key, entries[key]) for key, json_key in zip(entries, json_value, strict=True)]
    return [(key, key, item) for key, item in entries.items() if key in json_value]


def _find_type_name(value: object, text: str) -> str | None:
    for type_name, cls in _TYPES.items():
        if isinstance(value, cls):
            with contextlib.suppress(ValueError, ArithmeticError):  # A serializer may write any other text.
                _parse_text(type_name, text)
                return type_name
    return None


def restore_types(json_value: Any, paths: TypePaths) -> Any:
    """Return a copy of a result, with the types that :func:`find_types` has found."""
    if not paths:
        return copy.deepcopy(json_value)
    value_types: dict[Path, str] = {}
    key_types: dict[Path, str] = {}
    for name, typed_paths in paths.items():
        types = key_types if name.endswith(_KEY_SUFFIX) else value_types
        types.update(dict.fromkeys(map(tuple, typed_paths), name.removesuffix(_KEY_SUFFIX)))

    def restore_key(key: str, path: Path) -> Any:
        return _parse_text(key_types[path], key) if path in key_types else key

    def restore(part: Any, path: Path) -> Any:
        if isinstance(part, dict):
            return {restore_key(key, (*path, key)): restore(item, (*path, key)) for key, item in part.items()}
        if isinstance(part, list):
            return [restore(item, (*path, index)) for index, item in enumerate(part)]
        return _parse_text(value_types[path], part) if path in value_types else part

    return restore(json_value, ())


def _parse_text(type_name: str, text: str) -> object:
    if type_name == "decimal":  # Pydantic would refuse NaN and infinity.
        return Decimal(text)
    value = _build_adapter(type_name).validate_python(text)
    if isinstance(value, datetime | time) and (offset := value.utcoffset()) is not None:
        # Airflow 3.1 cannot store Pydantic's time zone class, or an offset of the standard library.
        return value.replace(tzinfo=FixedTimezone(int(offset.total_seconds())) if offset else UTC)
    return value


@functools.cache
def _build_adapter(type_name: str) -> TypeAdapter[Any]:
    return TypeAdapter(_TYPES[type_name])
