"""Refuse a call of a decorated request in the body of a task, where it would ask nobody."""

from __future__ import annotations

from typing import Any

from airflow.sdk import get_current_context

from airflow_handoff.exceptions import InvalidQuestion


def refuse_calls_in_tasks(decorator: Any) -> Any:
    """Return the decorated function. Without this, a call would return a reference that is always true."""

    def call(self: Any, /, *args: Any, **kwargs: Any) -> Any:
        result = _require_dag(self, base.__call__(self, *args, **kwargs))
        return result.operator.output  # Airflow's own reference cannot read a key whose value is None.

    def expand(self: Any, /, *args: Any, **kwargs: Any) -> Any:
        return _require_dag(self, base._expand(self, *args, **kwargs))

    # A subclass survives partial() and override(), which copy the decorator.
    base = type(decorator)
    decorator.__class__ = type(base.__name__, (base,), {"__call__": call, "_expand": expand})
    return decorator


def _require_dag(decorator: Any, result: Any) -> Any:
    if not result.operator.has_dag() and _is_in_task():
        raise InvalidQuestion(
            f"{decorator.function.__name__}() was called inside a running task, where it asks nobody. Call "
            "it in the Dag, and pass on its result. To ask from inside a task, use @task.asking and ask()."
        )
    return result


def _is_in_task() -> bool:
    try:
        get_current_context()
    except RuntimeError:
        return False
    return True
