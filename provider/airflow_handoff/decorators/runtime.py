"""The ``@task.runtime`` decorator, which declares a non-Python task with a function signature."""

from __future__ import annotations

from typing import TYPE_CHECKING, Unpack

from airflow_handoff.operators.runtime import RuntimeFunctionOperator, function_decorator

if TYPE_CHECKING:
    from airflow_handoff.compat.taskflow import TaskDecorator
    from airflow_handoff.coordinators.base import SubprocessCoordinator
    from airflow_handoff.operators.keywords import RuntimeTaskArguments

__all__ = ["runtime"]


def runtime(
    runtime: str | SubprocessCoordinator | None = None, **kwargs: Unpack[RuntimeTaskArguments]
) -> TaskDecorator:
    """``@task.runtime("name")``: run a program with the arguments passed to the decorated function.

    The function needs no body. Only its name (the task ID) and its parameters are used.

    :param runtime: See :class:`airflow_handoff.operators.runtime.ExternalRuntimeOperator`.
    :param kwargs: Further arguments for that operator.
    """
    if callable(runtime) and not hasattr(runtime, "prepare"):
        raise TypeError('@task.runtime needs the name of a runtime: @task.runtime("name")')
    return function_decorator(RuntimeFunctionOperator, runtime=runtime, **kwargs)
