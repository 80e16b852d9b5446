"""Find what Airflow's serializer changes in a result, as it does for any task. Dags may rely on that."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Iterator
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from typing import Any

from airflow_handoff._results import keys
from airflow_handoff._results.values import format_location_suffix, is_frame
from airflow_handoff.hitl.fields.base import Path

_UNCHANGED_TYPES = frozenset({str, int, float, bool, type(None), date, Decimal})
_NAIVE_TIME_WARNING = (
    "The result has a datetime without a time zone{}. Airflow shifts it if a worker in another time zone "
    "reads it. Give it a time zone."
)
_NESTED_DATACLASS_WARNING = (
    "The result has a dataclass inside a dataclass{}, which Airflow passes downstream as a dictionary. Use "
    "Pydantic models to keep the class."
)
_ENUM_KEYS_WARNING = (
    "The result has a dictionary with enum keys{}. Airflow passes each key downstream as text such as "
    '"Region.NORTH", while approvers see its value. Use key.value as the key.'
)
_UNEVEN_KEYS_WARNING = (
    "The result has dictionaries with different keys{}. In a DataFrame, Airflow adds the missing keys with "
    "the value None. Convert the column with .map(json.dumps) to keep them as they are."
)


def list_warnings(result: object) -> list[str]:
    """Return one warning for each kind of change, with the first place that it affects."""
    first_paths: dict[str, Path] = {}
    for template, path in _find_changes(result, path=(), is_in_dataclass=False):
        first_paths.setdefault(template, path)
    return [template.format(format_location_suffix(path)) for template, path in first_paths.items()]


def _find_changes(value: object, path: Path, *, is_in_dataclass: bool) -> Iterator[tuple[str, Path]]:
    children: Iterable[tuple[Any, Any]] = ()
    if isinstance(value, dict):
        children = value.items()
        yield from _find_changed_keys(value, path)
    elif isinstance(value, list | tuple | set | frozenset):
        children = enumerate(value)
    elif isinstance(value, datetime) and value.tzinfo is None:
        yield _NAIVE_TIME_WARNING, path
    elif dataclasses.is_dataclass(value) and not hasattr(value, "serialize"):
        if is_in_dataclass:
            yield _NESTED_DATACLASS_WARNING, path
        is_in_dataclass = True
        children = keys.get_field_values(value).items()
    elif is_frame(value):
        for name in _list_uneven_columns(value):
            yield _UNEVEN_KEYS_WARNING, (*path, name)
    for step, child in children:
        if type(child) not in _UNCHANGED_TYPES:
            yield from _find_changes(child, (*path, step), is_in_dataclass=is_in_dataclass)


def _find_changed_keys(mapping: Iterable[object], path: Path) -> Iterator[tuple[str, Path]]:
    if any(isinstance(key, Enum) and str(key) != str(key.value) for key in mapping):
        yield _ENUM_KEYS_WARNING, path


def _list_uneven_columns(frame: Any) -> list[str]:
    return [str(name) for name, cells in frame.items() if cells.dtype == object and _has_uneven_keys(cells)]


def _has_uneven_keys(cells: Iterable[object]) -> bool:
    items = [item for cell in cells if isinstance(cell, list) for item in cell]
    if items:
        return _has_uneven_keys(items)
    records = [cell for cell in cells if isinstance(cell, dict)]
    if not records:
        return False
    if len(set(map(frozenset, records))) > 1:
        return True
    return any(_has_uneven_keys([record[key] for record in records]) for key in records[0])
