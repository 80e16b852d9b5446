"""Intercept Mark Success. Airflow sets each row's state, whether a task, a group or a run is marked."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

from fastapi import HTTPException

#: Takes a task instance and returns the reason for a 403 response, or ``None``.
Check = Callable[[Any], "str | None"]


@dataclass
class _Checker:
    check: Check
    atomic: bool
    denial: str | None = None


_CHECKER: ContextVar[_Checker | None] = ContextVar("airflow_handoff_mark_success", default=None)


@contextlib.contextmanager
def checked_by(check: Check, *, atomic: bool = False) -> Iterator[None]:
    """Call *check* for each task instance that is marked as successful in this context.

    :param atomic: Whether a denial also prevents the commit. Bulk endpoints catch errors, and then commit.
    """
    from airflow.models.taskinstance import TaskInstance
    from sqlalchemy import event
    from sqlalchemy.orm import Session

    if not event.contains(TaskInstance.state, "set", _on_state_change):
        event.listen(TaskInstance.state, "set", _on_state_change)
        event.listen(Session, "before_commit", _on_commit)
    token = _CHECKER.set(_Checker(check, atomic))
    try:
        yield
    finally:
        _CHECKER.reset(token)


def _on_state_change(ti: Any, state: Any, _old: Any, _initiator: Any) -> None:
    if (checker := _CHECKER.get()) is not None and state == "success" and (reason := checker.check(ti)):
        checker.denial = reason
        raise HTTPException(403, reason)


def _on_commit(_session: Any) -> None:
    if (checker := _CHECKER.get()) is not None and checker.atomic and checker.denial:
        raise HTTPException(403, checker.denial)
