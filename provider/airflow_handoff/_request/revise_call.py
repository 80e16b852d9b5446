"""Call ``revise`` with the arguments that it takes."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from typing import TYPE_CHECKING

from airflow_handoff._request.conditions import can_bind
from airflow_handoff._request.coroutines import await_result

if TYPE_CHECKING:
    from airflow.sdk import Context

    from airflow_handoff.hitl.rounds import Review


def takes_review(function: Callable[..., object]) -> bool:
    """Return whether *function* requires a third argument."""
    if not can_bind(function, None, None):
        return can_bind(function, None, None, None) or can_bind(function, None, None, review=None)
    # The wrapper of a decorator such as tenacity's accepts anything. Other decorators supply an argument
    # themselves, so only its name shows that the review is meant.
    wrapped = inspect.unwrap(function)
    accepts_review = all(can_bind(layer, None, None, review=None) for layer in (function, wrapped))
    return accepts_review and not can_bind(wrapped, None, None)


def call_revise(
    function: Callable[..., object], context: Context, comment: str | None, review: Review | None
) -> object:
    """Return the revision. *review* is ``None`` for a function of two arguments."""
    if review is None:
        return await_result(function(context, comment))
    if can_bind(function, None, None, review=None):
        return await_result(function(context, comment, review=review))
    return await_result(function(context, comment, review))
