"""Serialize concurrent calls of ``ask()`` and ``once()``, because a task has only one HITL row."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager

from airflow_handoff.compat.errors import AirflowFailException


class Turns:
    """Admits one call at a time, and none after a call has suspended the task."""

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._turn_ended = threading.Condition(self._lock)
        self._first_thread = threading.current_thread()
        self._locks_by_name: dict[str, threading.RLock] = {}
        self._suspension: BaseException | None = None

    @contextmanager
    def take_turn(self) -> Iterator[None]:
        """Wait for the other threads, and raise the exception with which a call has suspended the task."""
        with self._lock:
            if self._suspension is not None:
                raise self._suspension
            try:
                yield
            finally:
                self._turn_ended.notify_all()

    @property
    def is_other_thread(self) -> bool:
        """Whether the caller is outside the thread that runs the task's function."""
        return threading.current_thread() is not self._first_thread

    def admit_others_until(self, is_done: Callable[[], bool], seconds: float) -> bool:
        """Give up the turn until *is_done* is true, and return whether that has happened in time."""
        is_in_time = self._turn_ended.wait_for(lambda: self._suspension is not None or is_done(), seconds)
        if self._suspension is not None:
            raise self._suspension
        return is_in_time

    @contextmanager
    def pause_turn(self) -> Iterator[None]:
        """Admit other calls during a block, which may be slow or wait for a thread that asks."""
        self._lock.release()
        try:
            yield
        finally:
            self._lock.acquire()

    def lock_name(self, name: str) -> AbstractContextManager[object]:
        """Return the lock that the calls of ``once()`` with one name share."""
        return self._locks_by_name.setdefault(name, threading.RLock())

    def wait_for_once_calls(self, seconds: float) -> None:
        """Wait for each call of ``once()`` that is running in another thread, for at most *seconds*."""
        for lock in list(self._locks_by_name.values()):
            if lock.acquire(timeout=seconds):
                lock.release()

    @contextmanager
    def record_suspension(self) -> Iterator[None]:
        """Keep the exception with which a block suspends the task, which is never an ``Exception``."""
        try:
            yield
        except BaseException as error:
            if not isinstance(error, Exception):
                self._suspension = error
            raise

    def unwrap_group(self, error: BaseException) -> BaseException:
        """Return what Airflow must see of an exception group, such as that of an ``asyncio.TaskGroup``."""
        members = _list_members(error)
        for member in members:
            if isinstance(member, AirflowFailException):
                return member
        if self._suspension is None or self._suspension not in members:
            return error
        return next((member for member in members if member is not self._suspension), self._suspension)


def _list_members(error: BaseException) -> list[BaseException]:
    """Flatten nested groups."""
    if not isinstance(error, BaseExceptionGroup):
        return [error]
    return [member for child in error.exceptions for member in _list_members(child)]
