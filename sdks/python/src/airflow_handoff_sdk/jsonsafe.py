"""Validation and conversion of XComs, state values and resume arguments."""

from __future__ import annotations

from airflow_handoff_sdk.errors import NotJsonSafe
from airflow_handoff_sdk.msgpack import MAX_DEPTH

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_INFINITIES = (float("inf"), float("-inf"))
_JSON_TYPES = frozenset((type(None), bool, int, float, str, list, tuple, dict))


def check(value: Any, path: str = "$", depth: int = 0) -> Any:
    """Return ``value`` if it is JSON-compatible.

    Airflow 3.3's supervisor never replies to a request that contains bytes, a datetime or a non-string key,
    so the task would hang.

    :raises NotJsonSafe: with the path and type of the first invalid part.
    """
    _walk(value, path, depth, check)
    return value


def serialize(value: Any, path: str = "$", depth: int = 0) -> Any:
    """Like :func:`check`, but convert dates, decimals and similar objects to Airflow's serialized form."""
    if type(value) not in _JSON_TYPES:
        from airflow_handoff_sdk.objects import encode

        try:
            value = encode(value)
        except TypeError as error:
            raise NotJsonSafe(path, str(error)) from None
    return _walk(value, path, depth, serialize)


def _walk(value: Any, path: str, depth: int, visit: Any) -> Any:
    if value is None or isinstance(value, str):
        return value
    if not isinstance(value, (dict, list, tuple)):
        return _check_number(value, path)
    if depth == MAX_DEPTH:
        raise NotJsonSafe(f"{path[:40]}...", f"is nested deeper than {MAX_DEPTH} levels, or contains itself")
    if not isinstance(value, dict):
        return [visit(item, f"{path}[{index}]", depth + 1) for index, item in enumerate(value)]
    for key in value:
        if not isinstance(key, str):
            raise NotJsonSafe(path, f"has the key {key!r}, but JSON keys must be strings")
    return {key: visit(item, f"{path}.{key}", depth + 1) for key, item in value.items()}


def _check_number(value: Any, path: str) -> Any:
    if isinstance(value, int):
        if not -(1 << 63) <= value < 1 << 64:
            raise NotJsonSafe(path, f"is an integer of more than 64 bits: {value}")
    elif not isinstance(value, float):
        hint = "; use .isoformat()" if hasattr(value, "isoformat") else ""
        raise NotJsonSafe(path, f"is a {type(value).__name__}, which JSON cannot represent{hint}")
    elif value != value or value in _INFINITIES:
        raise NotJsonSafe(path, f"is {value}, which JSON cannot represent")
    return value


def revive(value: Any) -> Any:
    """Decode the objects that Airflow serialized. Dataclasses and models become dicts of their fields."""
    if isinstance(value, list):
        return [revive(item) for item in value]
    if not isinstance(value, dict):
        return value
    if "__classname__" not in value:
        return {key: revive(item) for key, item in value.items()}
    from airflow_handoff_sdk.objects import decode

    return decode(value, revive(value.get("__data__")))
