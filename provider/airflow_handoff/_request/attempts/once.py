"""Store the results of ``once()`` so that a retry never repeats a side effect silently.

Airflow 3.3+ has a task state store. Older versions use the audit log, through the plugin.
"""

from __future__ import annotations

import hashlib
import json
import logging
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from airflow_handoff._airflow import plugin_calls
from airflow_handoff._schema import formats, keys
from airflow_handoff.compat import comms
from airflow_handoff.compat.errors import AirflowFailException
from airflow_handoff.exceptions import HandoffError

log = logging.getLogger(__name__)

#: The paths of the values of each type, by its stored name.
TypePaths = dict[str, list[list[str | int]]]


class OnceUncertain(HandoffError, AirflowFailException):
    """Raised when ``once()`` cannot rule out running a function twice. The task is not retried."""

    def __init__(self, name: str, reason: str) -> None:
        super().__init__(
            f"once({name!r}) may already have run, and its result is unavailable because {reason}. "
            "Check whether it took effect. Clearing the task runs it again."
        )


class OnceResult(NamedTuple):
    """A result in JSON types, and where it had others. Results from before 0.13 have no *types*."""

    value: Any
    types: TypePaths


def run_once(
    context: Mapping[str, Any], retries: int | None, name: str, call: Callable[[], OnceResult]
) -> OnceResult:
    """Return the result that an attempt since the last clear stored, or else call and store it."""
    # On Airflow 3.3+, only earlier releases of Handoff wrote these.
    for entry in plugin_calls.fetch_once_results(context, retries):
        if entry["name"] == name:
            if "json" in entry:
                return OnceResult(json.loads(entry["json"]), _read_types(entry))
            if "value" not in entry:
                raise OnceUncertain(name, "it was too large for the audit log or cannot be decrypted")
            return OnceResult(entry["value"], _read_types(entry))
    if context.get("task_state_store") is None:
        return _call_once_with_audit_log(context, retries, name, call)
    return _call_once_with_state_store(context, retries, name, call)


def _read_types(entry: Mapping[str, Any]) -> TypePaths:
    types: TypePaths = json.loads(entry.get("types", "{}"))
    return types


def _call_once_with_state_store(
    context: Mapping[str, Any], retries: int | None, name: str, call: Callable[[], OnceResult]
) -> OnceResult:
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
            return OnceResult(json.loads(stored_entry["json"]), _read_types(stored_entry))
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
    result = call()
    finished_entry = {**entry, "json": json.dumps(result.value), "types": json.dumps(result.types)}
    _store_result(name, lambda: comms.set_task_state(store, key, finished_entry))
    return result


def _is_since_clear(ti: Any, stored_entry: Mapping[str, Any], scope: str) -> bool:
    if stored_entry["scope"] == scope:
        return True
    if stored_entry["scope"].partition("/")[0] != scope.partition("/")[0]:
        return False
    # A task_instance_mutation_hook can also change max_tries.
    cleared_try = plugin_calls.fetch_mutated_cleared_try(ti)
    return cleared_try is not None and cleared_try < stored_entry["try_number"] < ti.try_number


def _call_once_with_audit_log(
    context: Mapping[str, Any], retries: int | None, name: str, call: Callable[[], OnceResult]
) -> OnceResult:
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
    result = call()
    if attempts is not None:
        _store_result(name, lambda: plugin_calls.record_once_result(ti, name, result.value, result.types))
    return result


def _store_result(name: str, save: Callable[[], None]) -> None:
    try:
        save()
    except Exception as error:
        raise OnceUncertain(name, f"storing it failed with {type(error).__name__}") from error
