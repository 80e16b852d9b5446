"""The result of a ``once()``: what is stored of it, and how its types and masks are restored."""

from __future__ import annotations

import contextlib
import copy
import functools
import inspect
import json
import logging
import operator
from collections import deque
from collections.abc import Callable, Coroutine, Iterator, Mapping
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from numbers import Integral
from types import NoneType
from typing import Any
from uuid import UUID

from pendulum import FixedTimezone
from pydantic import RootModel
from pydantic_core import to_jsonable_python

from airflow_handoff._request.attempts.once import OnceResult, TypePaths
from airflow_handoff._request.functions import await_result, is_event_loop_running
from airflow_handoff._results import keys
from airflow_handoff._results.values import build_adapter
from airflow_handoff.compat import secrets
from airflow_handoff.compat.errors import AirflowFailException
from airflow_handoff.hitl.fields.base import Path

#: By stored name. A ``datetime`` is also a ``date``, so it comes first.
_TYPES: dict[str, type] = {
    "decimal": Decimal,
    "datetime": datetime,
    "date": date,
    "time": time,
    "timedelta": timedelta,
}
#: JSON keeps these types only in a value. A ``bool`` is also an integer, so it comes first.
_KEY_TYPES: dict[str, type] = {"bool": bool, "int": Integral, "float": float, "none": NoneType, "uuid": UUID}
_KEY_PARSERS: dict[str, Callable[[str], object]] = {
    "bool": lambda text: text.lower() == "true",
    "int": int,
    "float": float,
    "none": lambda text: None,
    "uuid": UUID,
}
#: Follows the name if the last step of each path is itself of that type, as in a total by date.
_KEY_SUFFIX = " key"
log = logging.getLogger(__name__)
#: The entry among a result's types for its secrets. Each is the path of a text, a start and an end.
_SECRET = "secret"  # noqa: S105
#: The last step of a path that leads to a dictionary's key instead of its value.
_KEY = None
_Path = tuple[str | int | None, ...]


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
        if type_name := _find_type_name(value, json_value, _TYPES):
            yield type_name, path
    elif isinstance(json_value, list):
        if isinstance(value, list | tuple | set | frozenset | deque) and len(value) == len(json_value):
            for index, item in enumerate(value):
                yield from _iter_typed_paths(item, json_value[index], (*path, index))
    elif isinstance(json_value, dict):
        for key, json_key, item in _pair_entries(value, json_value):
            if type_name := _find_type_name(key, json_key, _TYPES | _KEY_TYPES):
                yield type_name + _KEY_SUFFIX, (*path, json_key)
            yield from _iter_typed_paths(item, json_value[json_key], (*path, json_key))


def _pair_entries(value: object, json_value: Mapping[str, Any]) -> list[tuple[Any, str, Any]]:
    """Return the key, the JSON key and the value of each entry of a mapping, a model or a dataclass."""
    entries = keys.get_field_values(value)
    if isinstance(value, Mapping) and len(entries) == len(json_value):
        return [(key, json_key, entries[key]) for key, json_key in zip(entries, json_value, strict=True)]
    return [(key, key, item) for key, item in entries.items() if key in json_value]


def _find_type_name(value: object, text: str, types: Mapping[str, type]) -> str | None:
    for type_name, cls in types.items():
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
    if type_name in _KEY_PARSERS:
        return _KEY_PARSERS[type_name](text)
    if type_name == "decimal":  # Pydantic would refuse NaN and infinity.
        return Decimal(text)
    value = build_adapter(_TYPES[type_name]).validate_python(text)
    if isinstance(value, datetime | time) and (offset := value.utcoffset()) is not None:
        # Airflow 3.1 cannot store Pydantic's time zone class, or an offset of the standard library.
        return value.replace(tzinfo=FixedTimezone(int(offset.total_seconds())) if offset else UTC)
    return value


def compute_result(name: str, function: Callable[[], Any]) -> OnceResult:
    """Call the function of ``once()``, and convert its result to JSON types.

    A value without a JSON form is never an error, because the side effect has already happened.
    """
    value = function()
    if inspect.iscoroutine(value):
        value = _run_coroutine(name, value)
    lost_types: set[str] = set()
    types: TypePaths = {}
    try:
        if isinstance(value, Iterator):  # It can be read only once.
            value = list(value)
        json_value = _convert_to_json(value, lost_types, enclosing=())
        text = json.dumps(json_value)
        types = find_types(value, json_value)
    except Exception:  # For example, it is nested too deeply, or is an integer with thousands of digits.
        lost_types.add(type(value).__name__)
        text = json.dumps(_convert_to_text(value))
    if lost_types:
        log.warning(
            "once(%r) cannot store a value of type %s, and returns its text instead. To use the result, "
            'return JSON types, for example frame.to_dict("records") for a DataFrame.',
            name,
            " or ".join(sorted(lost_types)),
        )
    return OnceResult(json.loads(text, parse_constant=_parse_special_float), types)


def _parse_special_float(name: str) -> float | None:
    """Keep infinity. NaN is how pandas represents a missing value."""
    return None if name == "NaN" else float(name)


def _convert_to_text(value: object) -> str:
    try:
        return str(value)
    except Exception:
        return f"<{type(value).__name__}>"


def _convert_to_json(value: object, lost_types: set[str], enclosing: tuple[int, ...]) -> Any:
    """Convert a value, and collect the types of the parts that become text.

    :param enclosing: The IDs of the containers around it, among which it is if it refers to itself.
    """

    def convert_other(part: Any) -> Any:
        if type(part).__module__ == "numpy" and hasattr(part, "tolist") and part.dtype.kind in "biuf":
            return part.tolist()  # The text "False" would be true.
        lost_types.add(type(part).__name__)
        return _convert_to_text(part)

    if id(value) in enclosing:
        return convert_other(value)
    # Pydantic raises for NaT, binary data and cycles, and so can a custom serializer or an iterator.
    with contextlib.suppress(Exception):
        return to_jsonable_python(value, fallback=convert_other)
    enclosing = (*enclosing, id(value))
    if isinstance(value, Mapping):
        return {str(key): _convert_to_json(item, lost_types, enclosing) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [_convert_to_json(item, lost_types, enclosing) for item in value]
    return None if type(value).__name__ == "NaTType" else convert_other(value)


def _run_coroutine(name: str, coroutine: Coroutine[Any, Any, Any]) -> Any:
    if is_event_loop_running():
        coroutine.close()
        raise AirflowFailException(
            f"once({name!r}) cannot run an async function inside another one. Define the @task.asking "
            'function with "def" instead of "async def". once() then runs async functions.'
        )
    return await_result(coroutine)


def record_secrets(result: OnceResult) -> OnceResult:
    """Return the result with one place of each secret that this process knows."""
    masker = secrets.build_task_masker()
    places: dict[str, list[Any]] = {}
    for path, text in _iter_texts(result.value, ()):
        for secret in masker.find_secrets(text):
            start = text.index(secret)
            places.setdefault(secret, [*path, start, start + len(secret)])
    if not places:
        return result
    return result._replace(types={**result.types, _SECRET: list(places.values())})


def _iter_texts(value: object, path: _Path) -> Iterator[tuple[_Path, str]]:
    if isinstance(value, str):
        yield path, value
    elif isinstance(value, dict):
        for key, item in value.items():
            yield (*path, key, _KEY), key
            yield from _iter_texts(item, (*path, key))
    elif isinstance(value, list):
        for index, item in enumerate(value):
            yield from _iter_texts(item, (*path, index))


def mask_recorded_secrets(result: OnceResult) -> TypePaths:
    """Make the secrets of a result known to this process, and return its other types."""
    types = dict(result.types)
    for *path, start, end in types.pop(_SECRET, ()):
        secrets.mask_in_logs(_get_text(result.value, path)[start:end])
    return types


def _get_text(value: Any, path: list[Any]) -> Any:
    if path[-1:] == [_KEY]:
        return path[-2]
    return functools.reduce(operator.getitem, path, value)
