"""Call the function of a ``once()``, and convert its result to what can be stored."""

from __future__ import annotations

import contextlib
import inspect
import json
import logging
from collections.abc import Callable, Coroutine, Iterator, Mapping
from typing import Any

from pydantic_core import to_jsonable_python

from airflow_handoff._request.attempts.once import OnceResult, TypePaths
from airflow_handoff._request.coroutines import await_result, is_event_loop_running
from airflow_handoff._results.once.once_types import find_types
from airflow_handoff.compat.errors import AirflowFailException

log = logging.getLogger(__name__)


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
