"""Suspend a task while it waits for input, using the mechanism of the installed Airflow version."""

from __future__ import annotations

import signal
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from datetime import timedelta
from typing import TYPE_CHECKING, Any, NoReturn

from airflow_handoff.compat import settings
from airflow_handoff.compat.errors import TaskDeferred
from airflow_handoff.compat.executors import uses_edge
from airflow_handoff.compat.versions import HAS_AWAITING_INPUT, HAS_EARLY_RESUME

if TYPE_CHECKING:
    from airflow.sdk import BaseOperator
    from airflow.triggers.base import BaseTrigger

#: The method name under which Airflow resumes a task only to fail it.
FAIL_METHOD = "__fail__"
#: Seconds for a process to exit, upload its log and be reported to the scheduler.
_EXIT_REPORT_SECONDS = 3
_UNSERIALIZABLE_EVENT_ERROR = "event payload could not be serialized"


def suspend_task(
    operator: BaseOperator,
    *,
    trigger: Callable[[], BaseTrigger],
    method_name: str,
    kwargs: dict[str, Any],
    timeout: timedelta | None,
) -> NoReturn:
    """Release the worker until the request is answered or times out.

    The task enters ``awaiting_input`` on Airflow 3.3 and later, and defers on earlier versions.

    :param operator: The task to suspend.
    :param trigger: Creates the trigger. Called only if the task defers.
    :param method_name: The method to resume with.
    :param kwargs: JSON values to pass to that method, in addition to ``event``.
    :param timeout: The timeout, if any. A trigger must enforce it itself, because the timeout of ``defer``
        fails the task without resuming it.
    """
    if HAS_AWAITING_INPUT:
        from airflow.sdk.exceptions import TaskAwaitingInput

        raise TaskAwaitingInput(method_name=method_name, kwargs=kwargs, timeout=timeout)
    operator.defer(trigger=trigger(), method_name=method_name, kwargs=kwargs)


class _SerializedTrigger:
    """A serialized trigger whose class is not imported."""

    def __init__(self, classpath: str, kwargs: Mapping[str, Any]) -> None:
        self._serialized = classpath, dict(kwargs)

    def serialize(self) -> tuple[str, dict[str, Any]]:
        """Return the class path and the arguments."""
        return self._serialized


def defer_to_trigger(
    classpath: str, kwargs: Mapping[str, Any], *, method_name: str, timeout: timedelta | None
) -> NoReturn:
    """Defer to a trigger without importing it.

    :param classpath: The trigger's class path.
    :param kwargs: The trigger's arguments.
    :param method_name: The method to resume with.
    :param timeout: The timeout, if any.
    """

    trigger: Any = _SerializedTrigger(classpath, kwargs)
    raise TaskDeferred(trigger=trigger, method_name=method_name, kwargs={}, timeout=timeout)


def get_resume_delay(*, rescheduled: bool = False) -> timedelta:
    """Return the minimum time between suspending and resuming a task (``[handoff] settle_seconds``).

    Before Airflow 3.4, the scheduler fails a task that is queued again before its previous process is
    reported as finished. The default therefore grows with the worker's heartbeat interval. On later versions,
    the default means no delay. It is recognized by value, because Airflow writes it to ``airflow.cfg``.

    :param rescheduled: Whether the task is being rescheduled, which needs the delay on every version.
    """
    from airflow.configuration import conf

    seconds = settings.get_number("settle_seconds")
    if seconds == float(settings.get_default("settle_seconds")):
        if HAS_EARLY_RESUME and not rescheduled:
            return timedelta(0)
        seconds = max(
            seconds, conf.getint("workers", "min_heartbeat_interval", fallback=5) + _EXIT_REPORT_SECONDS
        )
    return timedelta(seconds=seconds)


def get_timer_delay() -> timedelta:
    """Return the minimum time between suspending a task and its next timer.

    An answer waits until an Edge worker has reported the exit of the process, but a timer cannot.
    """
    return get_resume_delay(rescheduled=uses_edge())


def find_delivery_error(next_method: str, next_kwargs: Mapping[str, Any] | None) -> str | None:
    """Return the error if Airflow stored an answer but could not pass it to the task, or else ``None``.

    Airflow resumes such a task with ``__fail__`` and without its kwargs.
    """
    error = (next_kwargs or {}).get("error")
    if next_method == FAIL_METHOD and isinstance(error, str) and _UNSERIALIZABLE_EVENT_ERROR in error:
        return error
    return None


class TimeLimitExceeded(BaseException):
    """A timeout. It is not an ``Exception``, so that retry loops do not catch it."""


@contextmanager
def limit_duration(seconds: float) -> Iterator[None]:
    """Limit the duration of a block. This works only in the main thread, where tasks run.

    :raises TimeLimitExceeded: If the block exceeds the limit.
    """
    if not hasattr(signal, "setitimer") or threading.current_thread() is not threading.main_thread():
        yield
        return

    def raise_timeout(signal_number: int, frame: object) -> NoReturn:
        raise TimeLimitExceeded

    previous_handler = signal.signal(signal.SIGALRM, raise_timeout)
    signal.setitimer(signal.ITIMER_REAL, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, previous_handler)


@contextmanager
def pause_execution_timeout() -> Iterator[None]:
    """Pause the ``execution_timeout`` timer for the duration of a block.

    The task runner uses the process's real-time interval timer on every version.
    """
    if not hasattr(signal, "setitimer"):
        yield
        return
    seconds_left, _ = signal.setitimer(signal.ITIMER_REAL, 0)
    previous_handler = signal.getsignal(signal.SIGALRM)
    try:
        yield
    finally:
        if seconds_left:
            # The block might have replaced the handler, which only the main thread can do.
            if threading.current_thread() is threading.main_thread():
                signal.signal(signal.SIGALRM, previous_handler)
            signal.setitimer(signal.ITIMER_REAL, seconds_left)
