"""Keep the secrets in a result of ``once()`` masked in later processes, which do not read them again."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from airflow_handoff._request.once import OnceResult, TypePaths
from airflow_handoff.compat import secrets
from airflow_handoff.hitl.fields.base import Path

#: The entry among a result's types for its secrets. Each is the path of a text, a start and an end.
_SECRET = "secret"  # noqa: S105


def record_secrets(result: OnceResult) -> OnceResult:
    """Return the result with one place of each secret that this process knows."""
    masker = secrets.build_task_masker()
    places: dict[str, list[str | int]] = {}
    for path, text in _iter_texts(result.value, ()):
        for secret in masker.find_secrets(text):
            start = text.index(secret)
            places.setdefault(secret, [*path, start, start + len(secret)])
    if not places:
        return result
    return result._replace(types={**result.types, _SECRET: list(places.values())})


def _iter_texts(value: object, path: Path) -> Iterator[tuple[Path, str]]:
    if isinstance(value, str):
        yield path, value
    elif isinstance(value, dict | list):
        for step, item in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _iter_texts(item, (*path, step))


def mask_recorded_secrets(result: OnceResult) -> TypePaths:
    """Make the secrets of a result known to this process, and return its other types."""
    types = dict(result.types)
    for *path, start, end in types.pop(_SECRET, ()):
        text: Any = result.value
        for step in path:
            text = text[step]
        secrets.mask_in_logs(text[start:end])
    return types
