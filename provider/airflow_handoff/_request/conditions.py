"""Evaluate ``approve_if``."""

from __future__ import annotations

import inspect
import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Literal

from airflow_handoff._request.coroutines import await_result
from airflow_handoff.exceptions import InvalidQuestion

if TYPE_CHECKING:
    from airflow.sdk import Context

log = logging.getLogger(__name__)

SIGNATURE_REMEDY = "Give it the parameter (context) or, for @task.approval, (context, result)."
_TRUE_WORDS = ("true", "1", "yes", "on")
_FALSE_WORDS = ("false", "0", "no", "off", "", "none")


def evaluate_condition(condition: object, context: Context, read_result: Callable[[], Any] | None) -> bool:
    """Return whether a function or a rendered value approves.

    :param read_result: Returns the result that is to be approved, if the task has one.
    :raises InvalidQuestion: If the function has other parameters, or the value is not a boolean.
    """
    value = _call_condition(condition, context, read_result) if callable(condition) else condition
    value = _unwrap_scalar(await_result(value))
    if isinstance(value, (int, float)) and value not in (0, 1):
        log.warning(
            "approve_if is the number %r, which counts as true, so no user is asked. Return the result of a "
            "comparison instead, such as amount < 100.",
            value,
        )
    return parse_condition(value)


def _call_condition(
    function: Callable[..., object], context: Context, read_result: Callable[[], Any] | None
) -> object:
    call = choose_call(function, has_result=read_result is not None)
    if call is None:
        raise InvalidQuestion(f'"approve_if" takes {inspect.signature(function)}. {SIGNATURE_REMEDY}')
    if call == "context" or read_result is None:
        return function(context)
    if call == "keyword":
        return function(context, result=read_result())
    return function(context, read_result())


def choose_call(
    function: Callable[..., object], *, has_result: bool
) -> Literal["context", "positional", "keyword"] | None:
    """Return how to pass the result to a condition, or ``None`` if it cannot be called.

    A function that can be called with only the context always is, as in ``lambda context, limit=100: ...``.
    """
    if can_bind(function, None):
        return "context"
    if has_result and can_bind(function, None, None):
        return "positional"
    if has_result and can_bind(function, None, result=None):
        return "keyword"
    return None


def can_bind(function: Callable[..., object], *args: object, **kwargs: object) -> bool:
    """Return whether *function* can be called with these arguments."""
    try:
        # A decorator may supply some of the arguments of the function that it wraps.
        inspect.signature(function, follow_wrapped=False).bind(*args, **kwargs)
    except TypeError:
        return False
    except ValueError:  # Some built-in functions have no signature.
        return True
    return True


def parse_condition(value: object) -> bool:
    """Parse a rendered ``approve_if`` strictly, so that nothing is approved by accident.

    :raises InvalidQuestion: If the value is not a recognized boolean.
    """
    if isinstance(value, str):
        text = value.strip().lower()
        if text in _TRUE_WORDS or text in _FALSE_WORDS:
            return text in _TRUE_WORDS
    elif value is None or isinstance(value, (bool, int, float)):
        return bool(value)
    raise InvalidQuestion(f'"approve_if" must be true or false, got {value!r}.')


def _unwrap_scalar(value: Any) -> object:
    """Convert a NumPy boolean, which a comparison in pandas returns, without importing NumPy."""
    is_boolean = getattr(getattr(value, "dtype", None), "kind", None) == "b"
    return bool(value) if is_boolean and value.ndim == 0 else value
