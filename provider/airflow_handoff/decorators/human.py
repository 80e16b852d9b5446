"""Human-in-the-loop task decorators. Each wraps a function in the corresponding operator."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from airflow_handoff.operators.conversation import AskingFunctionOperator
from airflow_handoff.operators.taskflow import (
    ApprovalFunctionOperator,
    HITLBranchFunctionOperator,
    HITLEntryFunctionOperator,
    HITLFunctionOperator,
    decorator,
)

__all__ = ["approval", "asking", "hitl", "hitl_branch", "hitl_entry"]


def approval(python_callable: Callable[..., Any] | None = None, **kwargs: Any) -> Any:
    """``@task.approval``: pass the function's result downstream once it is approved.

    :param kwargs: The arguments of :class:`airflow_handoff.operators.hitl.ApprovalOperator`, plus *form* and
        *edit* (see :class:`airflow_handoff.operators.taskflow.ApprovalFunctionOperator`).
    """
    return decorator(ApprovalFunctionOperator, python_callable, kwargs)


def hitl(python_callable: Callable[..., Any] | None = None, **kwargs: Any) -> Any:
    """``@task.hitl``: the function computes the question, and the task returns the answer.

    :param kwargs: The arguments of :class:`airflow_handoff.operators.hitl.HITLOperator`, plus *form*.
    """
    return decorator(HITLFunctionOperator, python_callable, kwargs)


def hitl_entry(python_callable: Callable[..., Any] | None = None, **kwargs: Any) -> Any:
    """``@task.hitl_entry``: the function computes a form, and the task returns the submitted values.

    :param kwargs: The arguments of :class:`airflow_handoff.operators.hitl.HITLEntryOperator`, plus *form*.
    """
    return decorator(HITLEntryFunctionOperator, python_callable, kwargs)


def hitl_branch(python_callable: Callable[..., Any] | None = None, **kwargs: Any) -> Any:
    """``@task.hitl_branch``: the function computes the question, and the answer selects a branch.

    :param kwargs: The arguments of :class:`airflow_handoff.operators.hitl.HITLBranchOperator`, plus *form*.
    """
    return decorator(HITLBranchFunctionOperator, python_callable, kwargs)


def asking(python_callable: Callable[..., Any] | None = None, **kwargs: Any) -> Any:
    """``@task.asking``: run a function that requests user input by calling ``ask``.

    :param kwargs: The arguments of :class:`airflow_handoff.operators.conversation.AskingFunctionOperator`.
    """
    return decorator(AskingFunctionOperator, python_callable, kwargs)
