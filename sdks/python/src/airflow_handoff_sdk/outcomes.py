"""The outcomes of a task function other than success."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from datetime import datetime, timedelta
    from typing import Any, NoReturn, Union

    Duration = Union[int, float, timedelta]


class Skip(Exception):
    """Raise this to skip the task."""


class Fail(Exception):
    """Raise this to fail the task without retries."""


class Retry(Exception):
    """Raise this to retry the task. The task fails if it has no retries left.

    :param reason: shown in the Airflow UI.
    :param after: the delay, in seconds or as a ``timedelta``. Defaults to the task's ``retry_delay``.
    """

    def __init__(self, reason: str = "", *, after: Duration | None = None) -> None:
        self.reason = str(reason)
        self.after = after
        if after is not None:
            seconds(after)
        super().__init__(self.reason)


class Suspend(BaseException):
    """Suspends the task and lets its process exit.

    It is not an ``Exception``, so that ``except Exception`` in a task does not catch it.

    :param message: the terminal message for the supervisor.
    """

    def __init__(self, message: dict[str, Any]) -> None:
        super().__init__(message.get("type"))
        self.message = message


def seconds(duration: Duration) -> float:
    """Return a duration in seconds.

    :raises ValueError: if it is not finite.
    """
    value = float(duration.total_seconds()) if hasattr(duration, "total_seconds") else float(duration)
    if value != value or abs(value) == float("inf"):
        raise ValueError(f"expected a number of seconds, got {duration!r}")
    return value


def iso_duration(duration: Duration) -> str:
    """Format a duration as ISO 8601, such as ``PT5S``."""
    return f"PT{seconds(duration):.6f}".rstrip("0").rstrip(".") + "S"


def iso_timestamp(timestamp: datetime) -> str:
    """Format an aware datetime as RFC 3339.

    :raises ValueError: if it has no time zone.
    """
    if timestamp.utcoffset() is None:
        raise ValueError(f"expected a datetime with a time zone, got {timestamp!r}")
    return timestamp.isoformat()


def now() -> datetime:
    """Return the current time in UTC."""
    from datetime import datetime, timezone

    return datetime.now(timezone.utc)


def defer(
    trigger: str,
    trigger_kwargs: dict[str, Any] | None = None,
    *,
    resume: str,
    kwargs: dict[str, Any] | None = None,
    timeout: Duration | None = None,
) -> NoReturn:
    """Defer the task until a trigger fires. The process exits in the meantime.

    :param trigger: the import path of a trigger class that the triggerer can load.
    :param trigger_kwargs: the trigger's arguments: JSON values, aware datetimes and timedeltas.
    :param resume: the name of a function that is registered with ``@yourtask.resume(name)``. It runs in a new
        process when the trigger fires.
    :param kwargs: JSON-compatible arguments for that function, in addition to ``event``.
    :param timeout: seconds or a ``timedelta`` until :class:`~airflow_handoff_sdk.TriggerFailed` is raised.
    """
    from airflow_handoff_sdk.jsonsafe import check
    from airflow_handoff_sdk.requests import UNSET, DeferTask

    raise Suspend(
        DeferTask(
            classpath=trigger,
            trigger_kwargs=check(_encode_for_trigger(trigger_kwargs or {}), "trigger_kwargs"),
            next_method=resume,
            next_kwargs=check(kwargs or {}, "kwargs"),
            trigger_timeout=UNSET if timeout is None else iso_duration(timeout),
        )
    )


def _encode_for_trigger(value: Any) -> Any:
    """Return a value with its datetimes and timedeltas in the form that Airflow's triggerer reads."""
    if isinstance(value, dict):
        return {key: _encode_for_trigger(item) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [_encode_for_trigger(item) for item in value]
    if hasattr(value, "total_seconds"):
        return {"__type": "timedelta", "__var": value.total_seconds()}
    if hasattr(value, "utcoffset") and hasattr(value, "timestamp"):
        iso_timestamp(value)
        return {"__type": "datetime", "__var": value.timestamp()}
    return value


def reschedule(when: datetime | Duration) -> NoReturn:
    """Exit the process and run the function again later, from the start and as the same try.

    Wait at least ten seconds. Airflow 3.3 can fail a task with "state mismatch" if it is due before the
    scheduler has seen its previous process exit. This also applies to triggers that fire immediately.

    :param when: an aware datetime, or a delay in seconds or as a ``timedelta``.
    """
    from datetime import timedelta

    from airflow_handoff_sdk.requests import RescheduleTask

    current_time = now()
    timestamp: Any = when if hasattr(when, "utcoffset") else current_time + timedelta(seconds=seconds(when))
    raise Suspend(
        RescheduleTask(reschedule_date=iso_timestamp(timestamp), end_date=iso_timestamp(current_time))
    )
