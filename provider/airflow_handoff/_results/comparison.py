"""Find where the value that a task reads from an XCom differs from the one that approvers are shown."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from pydantic import BaseModel, RootModel

from airflow_handoff._results import keys
from airflow_handoff._results.values import is_frame, to_jsonable
from airflow_handoff.hitl.fields.base import Path

#: Stands for a field that one side does not have.
MISSING: Any = object()


class Mismatch(NamedTuple):
    """A position whose JSON values differ. Either can be :data:`MISSING`.

    :param value: The Python value that is shown.
    """

    path: Path
    shown_json: Any
    received_json: Any
    value: Any


class _Side(NamedTuple):
    """One position in a result, as a Python object and as JSON."""

    python: Any
    json: Any

    def get_child(self, step: str | int) -> _Side:
        if isinstance(self.json, dict) and step not in self.json:
            return _Side(MISSING, MISSING)
        return _Side(_get_child_value(self.python, step), self.json[step])


def find_first_mismatch(shown_result: Any, received_result: Any, path: Path = ()) -> Mismatch | None:
    """Compare two results by meaning. The order of a set or the notation of a number does not matter."""
    if is_frame(shown_result) and is_frame(received_result) and shown_result.equals(received_result):
        return None
    return next(
        _find_mismatches(
            _Side(shown_result, to_jsonable(shown_result)),
            _Side(received_result, to_jsonable(received_result)),
            path,
        ),
        None,
    )


def _find_mismatches(shown_side: _Side, received_side: _Side, path: Path) -> Iterator[Mismatch]:
    if shown_side.json == received_side.json or _is_equivalent(shown_side, received_side):
        return
    steps: list[Any]
    if isinstance(shown_side.json, dict) and isinstance(received_side.json, dict):
        steps = list({**shown_side.json, **received_side.json})
    elif (
        isinstance(shown_side.json, list)
        and isinstance(received_side.json, list)
        and len(shown_side.json) == len(received_side.json)
    ):
        steps = list(range(len(shown_side.json)))
    else:
        yield Mismatch(path, shown_side.json, received_side.json, shown_side.python)
        return
    for step in steps:
        shown_child = shown_side.get_child(step)
        received_child = received_side.get_child(step)
        for mismatch in _find_mismatches(shown_child, received_child, (*path, step)):
            if not _depends_on_the_clock(shown_side, step):
                yield mismatch


def _is_equivalent(shown_side: _Side, received_side: _Side) -> bool:
    if isinstance(shown_side.json, float) and type(received_side.json) in (int, float):
        # MySQL can change the last digit of a float.
        return math.isclose(shown_side.json, received_side.json, rel_tol=1e-15)
    if shown_side.python is MISSING or received_side.python is MISSING:
        return False
    if isinstance(shown_side.python, Mapping) and isinstance(received_side.python, Mapping):
        # Airflow converts keys with str(), which spells a tuple or a time differently.
        with_text_keys = {str(key): item for key, item in shown_side.python.items()}
        is_respelled = (
            isinstance(shown_side.json, dict) and shown_side.json.keys() != received_side.json.keys()
        )
        return is_respelled and to_jsonable(with_text_keys) == received_side.json
    if isinstance(shown_side.json, dict | list) and not isinstance(shown_side.python, set | frozenset):
        return False
    with suppress(TypeError, ValueError):
        return bool(shown_side.python == received_side.python)
    return False


def _depends_on_the_clock(record: _Side, key: str | int) -> bool:
    """Return whether a computed field gives another value now than it did a moment ago."""
    if not isinstance(record.python, BaseModel):
        return False
    if key not in keys.get_computed_attributes_by_key(type(record.python)):
        return False
    return bool(to_jsonable(record.python).get(key) != record.json.get(key))


def _get_child_value(value: object, step: str | int) -> object:
    if isinstance(value, RootModel):
        value = value.root
    if isinstance(step, str):
        return keys.get_field_values(value).get(step, MISSING)
    if isinstance(value, list | tuple) and step < len(value):
        return value[step]
    return MISSING
