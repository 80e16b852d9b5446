"""Evaluate ``approve_if``."""

from __future__ import annotations

import inspect
import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Literal

from airflow_handoff._request.functions import await_result, can_bind
from airflow_handoff.compat.python import get_signature
from airflow_handoff.exceptions import InvalidQuestion

if TYPE_CHECKING:
    from airflow.sdk import Context

log = logging.getLogger(__name__)

SIGNATURE_REMEDY = "Give it the parameter (context) or, for @task.approval, (result) or (context, result)."
_CONTEXT_NAMES = ("context", "ctx", "_")
_TRUE_WORDS = ("true", "1", "yes", "on")
_FALSE_WORDS = ("false", "0", "no", "off", "", "none")


def evaluate_condition(condition: object, context: Context, read_result: Callable[[], Any] | None) -> bool:
    """Return whether a function or a rendered value approves.

    :param read_result: Returns the result that is to be approved, if the task has one.
    :raises InvalidQuestion: If the function has other parameters, or the value is not a boolean.
    """
    value = _call_condition(condition, context, read_result) if callable(condition) else condition
    value = _unwrap_scalar(await_result(value))
    if isinstance(value, float) or (isinstance(value, int) and value not in (0, 1)):
        log.info("approve_if is the number %r, so a user is asked. Only True and 1 approve.", value)
    return parse_condition(value)


def _call_condition(
    function: Callable[..., object], context: Context, read_result: Callable[[], Any] | None
) -> object:
    call = choose_call(function, has_result=read_result is not None)
    if call is None:
        raise InvalidQuestion(f'"approve_if" takes {describe_parameters(function)}. {SIGNATURE_REMEDY}')
    if call == "context" or read_result is None:
        return function(context)
    if call == "keyword":
        return function(context, result=read_result())
    if call == "positional":
        return function(context, read_result())
    if can_bind(function, None):
        return function(read_result())
    return function(result=read_result())


def choose_call(
    function: Callable[..., object], *, has_result: bool
) -> Literal["context", "result", "positional", "keyword"] | None:
    """Return how to call a condition, or ``None`` if its parameters do not say what it expects.

    A function that can be called with one argument always is, as in ``lambda context, limit=100: ...``.
    """
    name = _find_first_parameter(function)
    takes_one = can_bind(function, None)
    if name == "result":
        return "result" if has_result and (takes_one or can_bind(function, result=None)) else None
    if takes_one:
        return "context" if not has_result or name is None or name in _CONTEXT_NAMES else None
    if has_result and can_bind(function, None, None):
        return "positional"
    if has_result and can_bind(function, None, result=None):
        return "keyword"
    return None


def _find_first_parameter(function: Callable[..., object]) -> str | None:
    """Return its name. For a decorator with ``*args``, that is the wrapped function's sole parameter."""
    try:
        own_parameters = list(get_signature(function, follow_wrapped=False).parameters.values())
        wrapped_parameters = list(get_signature(function).parameters.values())
    except ValueError:  # Some built-in functions have no signature.
        return ""
    if own_parameters and own_parameters[0].kind is not inspect.Parameter.VAR_POSITIONAL:
        return own_parameters[0].name
    variadic_kinds = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)
    required_names = [
        parameter.name
        for parameter in wrapped_parameters
        if parameter.default is parameter.empty and parameter.kind not in variadic_kinds
    ]
    return required_names[0] if len(required_names) == 1 else None


def describe_parameters(function: Callable[..., object]) -> str:
    """Return the parameters of a function for an error message."""
    try:
        return str(get_signature(function))
    except ValueError:
        return "unknown parameters"


def parse_condition(value: object) -> bool:
    """Parse a rendered ``approve_if`` strictly, so that nothing is approved by accident.

    :raises InvalidQuestion: If the value is not a recognized boolean.
    """
    if isinstance(value, str):
        text = value.strip().lower()
        if text in _TRUE_WORDS or text in _FALSE_WORDS:
            return text in _TRUE_WORDS
    elif value is None or isinstance(value, (bool, int, float)):
        return isinstance(value, int) and value == 1  # A float may be a risk score, or NaN.
    raise InvalidQuestion(f'"approve_if" must be true or false, got {value!r}.')


def _unwrap_scalar(value: Any) -> object:
    """Convert the booleans, numbers and missing values of pandas, without importing it."""
    if type(value).__name__ in ("NAType", "NaTType"):
        return None
    is_number = getattr(getattr(value, "dtype", None), "kind", None) in ("b", "i", "u", "f")
    return value.item() if is_number and value.ndim == 0 else value
