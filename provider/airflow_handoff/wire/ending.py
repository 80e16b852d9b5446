"""Determine the outcome of a task from its terminal message and exit code."""

from __future__ import annotations

import signal
from dataclasses import dataclass
from typing import Any

from airflow_handoff.wire.requests import TERMINAL, RetryTask, SucceedTask, TaskState, Terminal

#: The ``type`` of each message that reports the outcome of a task.
TERMINAL_TYPE_NAMES = frozenset(cls.__name__ for cls in TERMINAL)


@dataclass(frozen=True)
class Outcome:
    """
    The outcome of a task after its process has exited.

    :param report: The accepted terminal message, if any.
    :param failure: A log message that explains why there is no report, otherwise ``None``.
    """

    report: Terminal | None
    failure: str | None


#: Prefix of the error for a program that exits without a terminal message.
NO_RESULT_MESSAGE = "The program ended without reporting a result"


def normalize_terminal(
    message: Terminal, body: dict[str, Any], *, should_retry: bool
) -> tuple[Terminal, dict[str, Any], str | None]:
    """
    Convert a terminal message into one that Airflow accepts.

    Null lists become empty because the API server does not accept null. A retry becomes a failure if no
    retries remain, because Airflow does not enforce the limit itself.

    :returns: The message, its body, and a log message if the meaning changed.
    """
    if isinstance(message, SucceedTask):
        outlets = message.task_outlets or []
        events = message.outlet_events or []
        success = SucceedTask(
            end_date=message.end_date,
            task_outlets=outlets,
            outlet_events=events,
            rendered_map_index=message.rendered_map_index,
        )
        return (
            success,
            {**body, "task_outlets": body.get("task_outlets") or [], "outlet_events": events},
            None,
        )
    if isinstance(message, RetryTask) and not should_retry:
        failure = TaskState(
            state="failed", end_date=message.end_date, rendered_map_index=message.rendered_map_index
        )
        reason = f": {message.retry_reason}" if message.retry_reason else ""
        return failure, failure.to_body(), f"The task failed with no retries left{reason}."
    return message, body, None


def describe_exit(exit_code: int | None) -> str:
    """Describe an exit code or the signal that killed the process."""
    if exit_code is None:
        return "exit code unknown"
    if exit_code >= 0:
        return f"exit code {exit_code}"
    try:
        return f"killed by {signal.Signals(-exit_code).name}"
    except ValueError:
        return f"killed by signal {-exit_code}"
