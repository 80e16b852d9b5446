"""Refuse the uses of a decorated request that would ask nobody: no call, or a call in a running task."""

from __future__ import annotations

from typing import Any, NoReturn

from airflow.sdk import get_current_context

from airflow_handoff._outputs.references import ResultReference
from airflow_handoff.compat.structure import ResolveMixin, refuse_iteration, wrap_expansion
from airflow_handoff.exceptions import InvalidQuestion


class _UncalledRequest(ResolveMixin):
    """Airflow asks each argument of a task for its references, which a function that is not called lacks."""

    function: Any

    def iter_references(self) -> NoReturn:
        """Fail the import of the Dag."""
        name = self.function.__name__
        raise InvalidQuestion(
            f"A task takes {name} without calling it, so nobody would be asked. Pass its result, {name}()."
        )


def require_call_in_dag(decorator: Any) -> Any:
    """Return the decorated function, whose calls return a :class:`ResultReference`."""

    def call(self: Any, /, *args: Any, **kwargs: Any) -> Any:
        return _require_dag(self, base.__call__(self, *args, **kwargs))

    # A subclass survives partial() and override(), which copy the decorator.
    base = type(decorator)
    methods = {"__call__": call, "iterate": refuse_iteration, "iterate_kwargs": refuse_iteration}
    decorator.__class__ = type(base.__name__, (base, _UncalledRequest), methods)
    return wrap_expansion(decorator, _require_dag)


def _require_dag(decorator: Any, result: Any) -> ResultReference:
    """In a running task, the reference would always be true."""
    if not result.operator.has_dag() and _is_in_task():
        raise InvalidQuestion(
            f"{decorator.function.__name__}() was called inside a running task, where it asks nobody. Call "
            "it in the Dag, and pass on its result. To ask from inside a task, use @task.asking and ask()."
        )
    return ResultReference(result.operator)


def _is_in_task() -> bool:
    try:
        get_current_context()
    except RuntimeError:
        return False
    return True
