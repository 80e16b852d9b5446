"""Find where the value that a task reads from an XCom differs from the one that approvers are shown."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from pydantic import BaseModel, RootModel

from airflow_handoff._results import keys
from airflow_handoff._results.values import is_frame, to_json
from airflow_handoff.hitl.fields.base import Path

#: Stands for a field that one side does not have.
MISSING: Any = object()


class Difference(NamedTuple):
    """A position whose JSON values differ. Either can be :data:`MISSING`.

    :param value: The Python value that is shown.
    """

    path: Path
    shown: Any
    read: Any
    value: Any


class _Side(NamedTuple):
    """One position in a result, as a Python object and as JSON."""

    python: Any
    json: Any

    def child(self, step: str | int) -> _Side:
        if isinstance(self.json, dict) and step not in self.json:
            return _Side(MISSING, MISSING)
        return _Side(_child(self.python, step), self.json[step])


def first_difference(shown: Any, read: Any, path: Path = ()) -> Difference | None:
    """Compare two results by meaning. The order of a set or the notation of a number does not matter."""
    if is_frame(shown) and is_frame(read) and shown.equals(read):
        return None
    return next(_differences(_Side(shown, to_json(shown)), _Side(read, to_json(read)), path), None)


def _differences(shown: _Side, read: _Side, path: Path) -> Iterator[Difference]:
    if shown.json == read.json or _is_equivalent(shown, read):
        return
    steps: list[Any]
    if isinstance(shown.json, dict) and isinstance(read.json, dict):
        steps = list({**shown.json, **read.json})
    elif isinstance(shown.json, list) and isinstance(read.json, list) and len(shown.json) == len(read.json):
        steps = list(range(len(shown.json)))
    else:
        yield Difference(path, shown.json, read.json, shown.python)
        return
    for step in steps:
        for difference in _differences(shown.child(step), read.child(step), (*path, step)):
            if not _depends_on_the_clock(shown, step):
                yield difference


def _is_equivalent(shown: _Side, read: _Side) -> bool:
    if isinstance(shown.json, float) and type(read.json) in (int, float):
        # MySQL can change the last digit of a float.
        return math.isclose(shown.json, read.json, rel_tol=1e-15)
    if shown.python is MISSING or read.python is MISSING:
        return False
    if isinstance(shown.python, Mapping) and isinstance(read.python, Mapping):
        # Airflow converts keys with str(), which spells a tuple or a time differently.
        with_text_keys = {str(key): item for key, item in shown.python.items()}
        is_respelled = shown.json.keys() != read.json.keys() if isinstance(shown.json, dict) else False
        return is_respelled and to_json(with_text_keys) == read.json
    if isinstance(shown.json, dict | list) and not isinstance(shown.python, set | frozenset):
        return False
    with suppress(TypeError, ValueError):
        return bool(shown.python == read.python)
    return False


def _depends_on_the_clock(record: _Side, key: Any) -> bool:
    """Return whether a computed field gives another value now than it did a moment ago."""
    if not isinstance(record.python, BaseModel) or key not in keys.computed_attributes(type(record.python)):
        return False
    return bool(to_json(record.python).get(key) != record.json.get(key))


def _child(value: Any, step: str | int) -> Any:
    if isinstance(value, RootModel):
        value = value.root
    if isinstance(step, str):
        return keys.fields_of(value).get(step, MISSING)
    if isinstance(value, list | tuple) and step < len(value):
        return value[step]
    return MISSING
