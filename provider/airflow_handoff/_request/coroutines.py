"""Run the ``async def`` functions of a Dag from synchronous code."""

from __future__ import annotations

import asyncio
import atexit
import contextvars
import inspect
import os
from collections.abc import Coroutine
from concurrent.futures import ThreadPoolExecutor
from typing import Any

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
