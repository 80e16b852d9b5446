"""Intercept Mark Success. Airflow sets each row's state, whether a task, a group or a run is marked."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Any

#: Takes a task instance and returns the reason for a 403 response, or ``None``.
Check = Callable[[Any], "str | None"]
_CHECK: ContextVar[Check | None] = ContextVar("airflow_handoff_mark_success", default=None)


@contextlib.contextmanager
def checked_by(check: Check) -> Iterator[None]:
    """Call *check* for each task instance that is marked as successful in this context."""
    from airflow.models.taskinstance import TaskInstance
    from sqlalchemy import event

    if not event.contains(TaskInstance.state, "set", _on_state_change):
        event.listen(TaskInstance.state, "set", _on_state_change)
    token = _CHECK.set(check)
    try:
        yield
    finally:
        _CHECK.reset(token)


def _on_state_change(ti: Any, state: Any, _old: Any, _initiator: Any) -> None:
    if (check := _CHECK.get()) is not None and state == "success" and (reason := check(ti)):
        from fastapi import HTTPException

        raise HTTPException(403, reason)
