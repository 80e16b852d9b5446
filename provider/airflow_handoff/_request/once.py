"""Store the results of ``once()`` so that a retry never repeats a side effect silently.

Airflow 3.3+ has a task state store. Older versions use the audit log, through the plugin.
"""

from __future__ import annotations

import contextlib
import hashlib
import inspect
import json
import logging
from collections.abc import Callable, Coroutine, Mapping
from typing import Any

from pydantic_core import to_jsonable_python

from airflow_handoff._airflow import plugin_calls
from airflow_handoff._request.coroutines import await_result, is_event_loop_running
from airflow_handoff._schema import formats, keys
from airflow_handoff.compat import comms
from airflow_handoff.compat.errors import AirflowFailException
from airflow_handoff.exceptions import HandoffError

log = logging.getLogger(__name__)


class OnceUncertain(HandoffError, AirflowFailException):
    """Raised when ``once()`` cannot rule out running a function twice. The task is not retried."""

    def __init__(self, name: str, reason: str) -> None:
        super().__init__(
            f"once({name!r}) may already have run, and its result is unavailable because {reason}. "
            "Check whether it took effect. Clearing the task runs it again."
        )


def compute_result(name: str, function: Callable[[], Any]) -> Any:
    """Call the function of ``once()``, and convert its result to JSON types.

    A value without a JSON form is never an error, because the side effect has already happened.
    """
    value = function()
    if inspect.iscoroutine(value):
        value = _run_coroutine(name, value)
    lost_types: set[str] = set()
    try:
        text = json.dumps(_convert_to_json(value, lost_types, enclosing=()))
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
    return json.loads(text, parse_constant=_parse_special_float)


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


def run_once(context: Mapping[str, Any], retries: int | None, name: str, call: Callable[[], Any]) -> Any:
    """Return the result that an attempt since the last clear stored, or else call and store it."""
    # On Airflow 3.3+, only earlier releases of Handoff wrote these.
    for entry in plugin_calls.fetch_once_results(context, retries):
        if entry["name"] == name:
            if "json" in entry:
                return json.loads(entry["json"])
            if "value" not in entry:
                raise OnceUncertain(name, "it was too large for the audit log or cannot be decrypted")
            return entry["value"]
    if context.get("task_state_store") is None:
        return _call_once_with_audit_log(context, retries, name, call)
    return _call_once_with_state_store(context, retries, name, call)


def _call_once_with_state_store(
    context: Mapping[str, Any], retries: int | None, name: str, call: Callable[[], Any]
) -> Any:
    ti = context["ti"]
    store = context["task_state_store"]
    key = keys.ONCE_RESULT + hashlib.sha256(name.encode()).hexdigest()[:32]
    # The store survives a clear, which changes max_tries. A custom backend may even outlive the run.
    scope = f"{context['dag_run'].run_after.timestamp():.0f}/{ti.max_tries}"
    stored_entry = store.get(key)
    formats.ONCE_RESULT.check_version(stored_entry)
    if stored_entry is not None and _is_since_clear(ti, stored_entry, scope):
        if stored_entry["try_number"] <= plugin_calls.find_last_cleared_try(ti, retries) < ti.try_number:
            raise OnceUncertain(name, "retries was lowered, so a clear is indistinguishable from a retry")
        if "json" in stored_entry:
            return json.loads(stored_entry["json"])
        started_try = stored_entry["try_number"]
        if started_try < ti.try_number:  # Within a try, a question has interrupted it.
            log.warning("Running once(%r) again because it did not finish in try %d.", name, started_try)
    entry = {
        "version": formats.ONCE_RESULT.version,
        "name": name,
        "scope": scope,
        "try_number": ti.try_number,
    }
    comms.set_task_state(store, key, entry)
    value = call()
    _store_result(name, lambda: comms.set_task_state(store, key, {**entry, "json": json.dumps(value)}))
    return value


def _is_since_clear(ti: Any, stored_entry: Mapping[str, Any], scope: str) -> bool:
    if stored_entry["scope"] == scope:
        return True
    if stored_entry["scope"].partition("/")[0] != scope.partition("/")[0]:
        return False
    # A task_instance_mutation_hook can also change max_tries.
    cleared_try = plugin_calls.fetch_mutated_cleared_try(ti)
    return cleared_try is not None and cleared_try < stored_entry["try_number"] < ti.try_number


def _call_once_with_audit_log(
    context: Mapping[str, Any], retries: int | None, name: str, call: Callable[[], Any]
) -> Any:
    ti = context["ti"]
    attempts = plugin_calls.fetch_attempts(ti)
    tries_since_clear = ti.try_number - plugin_calls.find_last_cleared_try(ti, retries)
    if attempts is None:
        if ti.try_number > 1 and tries_since_clear != 1:
            raise OnceUncertain(name, "the execution API does not load the Handoff plugin")
        log.warning("A retry will fail at once(%r) because the execution API does not load the plugin.", name)
    elif len(attempts["ids"]) > max(tries_since_clear, 1):
        raise OnceUncertain(name, "retries was lowered, so a clear is indistinguishable from a retry")
    elif len(attempts["ids"]) > 1 and not attempts["log_complete"]:
        raise OnceUncertain(name, "the audit log was cleaned")
    value = call()
    if attempts is not None:
        _store_result(name, lambda: plugin_calls.record_once_result(ti, name, value))
    return value


def _store_result(name: str, save: Callable[[], None]) -> None:
    try:
        save()
    except Exception as error:
        raise OnceUncertain(name, f"storing it failed with {type(error).__name__}") from error
