"""Run the ``async def`` functions of a Dag from synchronous code."""

from __future__ import annotations

import asyncio
import contextvars
import inspect
from concurrent.futures import ThreadPoolExecutor
from typing import Any


def await_result(value: Any) -> Any:
    """Return what a function has returned, or the result of that if it is a coroutine."""
    if not inspect.iscoroutine(value):
        return value
    if not is_event_loop_running():
        return asyncio.run(value)
    # An async function has called ask(), which blocks the event loop of this thread.
    pool = ThreadPoolExecutor(1)
    try:
        return pool.submit(contextvars.copy_context().run, asyncio.run, value).result()
    finally:
        pool.shutdown(wait=False)  # A timeout must not wait for the coroutine.


def is_event_loop_running() -> bool:
    """Return whether the caller is inside an async function."""
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True
