"""Call the functions of a Dag with the arguments that they take, also if they are ``async def``."""

from __future__ import annotations

import asyncio
import atexit
import contextvars
import inspect
import os
from collections.abc import Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any

from airflow_handoff.compat.python import get_signature

if TYPE_CHECKING:
    from airflow.sdk import Context

    from airflow_handoff.hitl.rounds import Review

#: The event loops that are not running, by process ID, because a forked child must not use its parent's.
_IDLE_LOOPS: dict[int, list[asyncio.AbstractEventLoop]] = {}


def await_result(value: Any) -> Any:
    """Return what a function has returned, or the result of that if it is a coroutine."""
    if not inspect.iscoroutine(value):
        return value
    if not is_event_loop_running():
        return _run_coroutine(value)
    # An async function has called ask(), which blocks the event loop of this thread.
    pool = ThreadPoolExecutor(1)
    try:
        return pool.submit(contextvars.copy_context().run, _run_coroutine, value).result()
    finally:
        pool.shutdown(wait=False)  # A timeout must not wait for the coroutine.


def _run_coroutine(coroutine: Coroutine[Any, Any, Any]) -> Any:
    """Like ``asyncio.run``, but reuse the event loop, to which the connections of a shared client belong."""
    idle_loops = _IDLE_LOOPS.setdefault(os.getpid(), [])
    try:
        loop = idle_loops.pop()
    except IndexError:
        loop = asyncio.new_event_loop()
    pool = ThreadPoolExecutor()
    loop.set_default_executor(pool)
    try:
        return loop.run_until_complete(coroutine)
    finally:
        loop.run_until_complete(_end_remaining_work(pool))
        idle_loops.append(loop)


async def _end_remaining_work(pool: ThreadPoolExecutor) -> None:
    """Cancel the other asyncio tasks, and wait for the threads of ``asyncio.to_thread``."""
    tasks = asyncio.all_tasks() - {asyncio.current_task()}
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
    with ThreadPoolExecutor(1) as waiter:  # Those threads may still need the loop.
        await asyncio.wrap_future(waiter.submit(pool.shutdown))


@atexit.register
def _close_loops() -> None:
    for loop in _IDLE_LOOPS.pop(os.getpid(), ()):
        loop.close()


def is_event_loop_running() -> bool:
    """Return whether the caller is inside an async function."""
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True


def select_context_values(operator: Any, context: Context) -> dict[str, Any]:
    """Return the context values that the function takes by name or through ``**kwargs``."""
    parameters = get_signature(operator.python_callable).parameters
    takes_all = any(parameter.kind is parameter.VAR_KEYWORD for parameter in parameters.values())
    bound_names = {*list(parameters)[: len(operator.op_args)], *operator.op_kwargs}
    context_keys = [
        str(key) for key in context if (takes_all or key in parameters) and key not in bound_names
    ]
    return {key: context[key] for key in context_keys}  # type: ignore[literal-required]


def bind_arguments(operator: Any, context: Context) -> dict[str, Any]:
    """Return the function's arguments by name, with its defaults and the context values that it names."""
    signature = get_signature(operator.python_callable)
    bound = signature.bind_partial(*operator.op_args)
    bound.apply_defaults()
    values = bound.arguments | select_context_values(operator, context)
    arguments = {
        name: values[name]
        for name, parameter in signature.parameters.items()
        if name in values and parameter.kind is not parameter.VAR_KEYWORD
    }
    return {**arguments, **operator.op_kwargs}


def can_bind(function: Callable[..., object], *args: object, **kwargs: object) -> bool:
    """Return whether *function* can be called with these arguments."""
    try:
        # A decorator may supply some of the arguments of the function that it wraps.
        get_signature(function, follow_wrapped=False).bind(*args, **kwargs)
    except TypeError:
        return False
    except ValueError:  # Some built-in functions have no signature.
        return True
    return True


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
