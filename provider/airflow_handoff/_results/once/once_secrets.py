"""Keep the secrets in a result of ``once()`` masked in later processes, which do not read them again."""

from __future__ import annotations

import functools
import operator
from collections.abc import Iterator
from typing import Any

from airflow_handoff._request.attempts.once import OnceResult, TypePaths
from airflow_handoff.compat import secrets

#: The entry among a result's types for its secrets. Each is the path of a text, a start and an end.
_SECRET = "secret"  # noqa: S105
#: The last step of a path that leads to a dictionary's key instead of its value.
_KEY = None

_Path = tuple[str | int | None, ...]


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
