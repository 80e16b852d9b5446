"""Work out the arguments with which a decorated function is called."""

from __future__ import annotations

import inspect
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from airflow.sdk import Context


def select_context_values(operator: Any, context: Context) -> dict[str, Any]:
    """Return the context values that the function takes by name or through ``**kwargs``."""
    parameters = inspect.signature(operator.python_callable).parameters
    takes_all = any(parameter.kind is parameter.VAR_KEYWORD for parameter in parameters.values())
    bound_names = {*list(parameters)[: len(operator.op_args)], *operator.op_kwargs}
    context_keys = [
        str(key) for key in context if (takes_all or key in parameters) and key not in bound_names
    ]
    return {key: context[key] for key in context_keys}  # type: ignore[literal-required]


def bind_arguments(operator: Any, context: Context) -> dict[str, Any]:
    """Return the function's arguments by name, with its defaults and the context values that it names."""
    signature = inspect.signature(operator.python_callable)
    bound = signature.bind_partial(*operator.op_args)
    bound.apply_defaults()
    values = bound.arguments | select_context_values(operator, context)
    arguments = {
        name: values[name]
        for name, parameter in signature.parameters.items()
        if name in values and parameter.kind is not parameter.VAR_KEYWORD
    }
    return {**arguments, **operator.op_kwargs}
