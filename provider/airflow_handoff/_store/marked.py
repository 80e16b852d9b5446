"""Add an audit log entry to the transaction that marks a task instance as successful."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Any

from airflow.models.taskinstance import TaskInstance
from sqlalchemy import event, inspect
from sqlalchemy.orm import Session

#: Takes a task instance, and returns its entry or ``None``.
Describe = Callable[[Any], Any]
_DESCRIBE: ContextVar[Describe | None] = ContextVar("airflow_handoff_marked", default=None)


@contextlib.contextmanager
def recording(describe: Describe) -> Iterator[None]:
    """Call *describe* for each task instance that becomes successful in this context."""
    if not event.contains(Session, "before_flush", _on_flush):
        event.listen(Session, "before_flush", _on_flush)
    token = _DESCRIBE.set(describe)
    try:
        yield
    finally:
        _DESCRIBE.reset(token)


def _on_flush(session: Session, *_: Any) -> None:
    if (describe := _DESCRIBE.get()) is None:
        return
    for ti in list(session.dirty):
        if isinstance(ti, TaskInstance) and "success" in (inspect(ti).attrs.state.history.added or ()):
            session.add_all(filter(None, [describe(ti)]))
