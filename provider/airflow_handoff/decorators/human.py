"""Human-in-the-loop task decorators. Each wraps a function in the corresponding operator."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, ParamSpec, Protocol, TypeVar, Unpack, cast, overload

from airflow_handoff.operators.taskflow import (
    ApprovalFunctionOperator,
    HITLBranchFunctionOperator,
    HITLEntryFunctionOperator,
    HITLFunctionOperator,
    create_decorator,
)

if TYPE_CHECKING:
    from airflow.sdk.bases.decorator import Task, TaskDecorator

    from airflow_handoff.operators import keywords

__all__ = ["approval", "asking", "hitl", "hitl_branch", "hitl_entry"]

_Options = ParamSpec("_Options")
_Parameters = ParamSpec("_Parameters")
_Result = TypeVar("_Result")


class _Decorator(Protocol[_Options]):
    """A task decorator that can be used with or without arguments."""

    @overload
    def __call__(  # type: ignore[overload-overlap]
        self, python_callable: Callable[_Parameters, _Result], /
    ) -> Task[_Parameters, _Result]: ...

    @overload
    def __call__(self, *args: _Options.args, **kwargs: _Options.kwargs) -> TaskDecorator: ...


def _cast_to_decorator(function: Callable[_Options, Any]) -> _Decorator[_Options]:
    return cast("_Decorator[_Options]", function)


@_cast_to_decorator
def approval(
    python_callable: Callable[..., Any] | None = None, **kwargs: Unpack[keywords.ApprovalTaskArguments]
) -> Any:
    """``@task.approval``: pass the function's result downstream once it is approved.

    The function runs before the question, so it must only compute the result. A rejection skips the
    downstream tasks. Call the decorated function to add it to the Dag, as in ``pay(review(invoice))``.

    :param subject: The title. Defaults to the first line of the function's docstring, or else its name.
    :param assigned_users: The users who may answer. By default, any user with permission may.
    :param required_approvals: The number of distinct users who must approve, or ``"all"``.
    :param response_timeout: How long to wait for a decision. ``None`` waits indefinitely.
    :param approve_if: A condition under which the result is released without asking, such as
        ``lambda context, result: result["amount"] < 100``.
    :param edit: ``True``, or the fields and columns of the result that approvers can correct.
    :param row_key: The column or columns that identify each row. The result is then reviewed as a table.
    :param allow_exclude: Whether approvers can exclude rows.
    :param sum_columns: The columns whose sums approvers see.
    :param sum_by: The column for each of whose values the sums are separate.
    :param markdown: Whether to render a string result as Markdown.
    :param not_secret: The fields and columns to show although their names suggest a secret.
    :param form: Additional form fields, as a mapping or a Pydantic model.
    :param kwargs: The other arguments of :class:`airflow_handoff.operators.hitl.ApprovalOperator`.
    """
    return create_decorator(ApprovalFunctionOperator, python_callable, kwargs)


@_cast_to_decorator
def hitl(
    python_callable: Callable[..., Any] | None = None, **kwargs: Unpack[keywords.ChoiceTaskArguments]
) -> Any:
    """``@task.hitl``: the function computes the question, and the task returns the answer.

    :param kwargs: The arguments of :class:`airflow_handoff.operators.hitl.HITLOperator`, plus *form*.
    """
    return create_decorator(HITLFunctionOperator, python_callable, kwargs)


@_cast_to_decorator
def hitl_entry(
    python_callable: Callable[..., Any] | None = None, **kwargs: Unpack[keywords.ChoiceTaskArguments]
) -> Any:
    """``@task.hitl_entry``: the function computes a form, and the task returns the answer.

    The answer has the form values in ``params_input``. If *form* is a Pydantic model and the only option is
    OK, the task returns an instance of the model instead.

    :param kwargs: The arguments of :class:`airflow_handoff.operators.hitl.HITLEntryOperator`, plus *form*.
    """
    return create_decorator(HITLEntryFunctionOperator, python_callable, kwargs)


@_cast_to_decorator
def hitl_branch(
    python_callable: Callable[..., Any] | None = None, **kwargs: Unpack[keywords.BranchTaskArguments]
) -> Any:
    """``@task.hitl_branch``: the function computes the question, and the answer selects a branch.

    :param kwargs: The arguments of :class:`airflow_handoff.operators.hitl.HITLBranchOperator`, plus *form*.
    """
    return create_decorator(HITLBranchFunctionOperator, python_callable, kwargs)


@_cast_to_decorator
def asking(
    python_callable: Callable[..., Any] | None = None, **kwargs: Unpack[keywords.AskingTaskArguments]
) -> Any:
    """``@task.asking``: run a function that requests user input by calling ``ask``.

    :param kwargs: The arguments of :class:`airflow_handoff.operators.conversation.AskingFunctionOperator`.
    """
    from airflow_handoff.operators.conversation import AskingFunctionOperator

    return create_decorator(AskingFunctionOperator, python_callable, kwargs)
