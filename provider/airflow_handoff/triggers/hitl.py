"""The trigger that waits for an answer on Airflow 3.1 and 3.2.

It has the same arguments and events as the standard provider's ``HITLTrigger``. All instances in a triggerer
share one rate-limited polling loop.
"""

from __future__ import annotations

import json
import logging
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any
from uuid import UUID

from airflow_handoff.compat.versions import require_airflow

require_airflow("airflow_handoff.triggers.hitl")

from airflow.triggers.base import BaseTrigger, TriggerEvent  # noqa: E402

from airflow_handoff.compat import settings  # noqa: E402
from airflow_handoff.compat import trigger as channel  # noqa: E402
from airflow_handoff.hitl.question import find_json_problems  # noqa: E402
from airflow_handoff.triggers.polling import Pace, get_poller  # noqa: E402

log = logging.getLogger(__name__)

_MAX_MISSING_POLLS = 10
#: The fallback polling interval in seconds, used if the API server resumes tasks itself.
SAFETY_NET = 300.0
#: An answer older than this many seconds shows that the API server did not resume its task.
NOT_RESUMED = 20.0


def configured_pace() -> Pace:
    """Return the polling settings from ``[handoff]``."""
    return Pace(
        shortest=settings.get_number("poke_interval"),
        longest=settings.get_number("poke_interval_max"),
        per_second=settings.get_number("poke_rate"),
    )


def _utcnow() -> datetime:
    return datetime.now(UTC)


@dataclass
class _PendingRequest:
    """A pending request in the polling loop."""

    ti_id: UUID
    defaults: list[str] | None
    params_input: dict[str, Any]
    timeout_datetime: datetime | None
    missing_polls: int = field(default=0, init=False)
    not_resumed: bool = field(default=False, init=False)

    def get_seconds_left(self) -> float | None:
        """Return the seconds until the response timeout."""
        if self.timeout_datetime is None:
            return None
        return (self.timeout_datetime - _utcnow()).total_seconds()

    async def poll(self) -> dict[str, Any] | None:
        """Poll for the answer, which takes precedence over the default even after the timeout."""
        seconds_left = self.get_seconds_left()
        try:
            answer = await channel.read_answer(self.ti_id)
            self.missing_polls = 0
        except channel.RequestGone as error:
            # A cleared task's trigger is cancelled within seconds; the row can be gone before that.
            self.missing_polls += 1
            if self.missing_polls < _MAX_MISSING_POLLS:
                raise
            return {"error": str(error), "error_type": "unknown"}
        if answer is not None:
            responded_at = answer.responded_at
            self.not_resumed = (
                responded_at is not None and (_utcnow() - responded_at).total_seconds() > NOT_RESUMED
            )
            return _build_answer_event(answer)
        if seconds_left is None or seconds_left > 0:
            return None
        return await self._handle_timeout()

    async def _handle_timeout(self) -> dict[str, Any] | None:
        if self.defaults is None:
            return {
                "error": "The response timeout expired without an answer.",
                "error_type": "timeout",
            }
        try:
            answer = await channel.record_default(self.ti_id, self.defaults, self.params_input)
        except channel.AlreadyAnswered:
            answer = await channel.read_answer(self.ti_id)
        return None if answer is None else _build_answer_event(answer)

    def report_poll_error(self, error: Exception, failures: int) -> None:
        """Log the first of consecutive polling errors."""
        if failures == 1:
            log.warning("Polling for an answer failed and will be retried: %s", error)

    def report_stuck_poll(self, seconds: float) -> None:
        """Log that a poll is stuck."""
        log.warning(
            "Polling for an answer did not return within %.0f s. Other requests are not affected. "
            "If this persists, restart the triggerer.",
            seconds,
        )


def _build_answer_event(answer: channel.StoredAnswer) -> dict[str, Any]:
    params: Any = answer.params_input
    if find_json_problems(params):
        # Airflow could never serialize this event. Send a string, which the operator reports as invalid.
        params = json.dumps(params)
    return {
        "chosen_options": answer.chosen_options,
        "params_input": params,
        "responded_at": answer.responded_at,
        "responded_by_user": answer.responded_by_user,
        # An answer without a user is a timeout default, possibly recorded before this trigger restarted.
        "timedout": answer.responded_by_user is None,
    }


class HITLTrigger(BaseTrigger):
    """Wait until a request is answered or times out. The operator validates the answer.

    :param ti_id: The task instance ID.
    :param options: Accepted for compatibility with the standard trigger.
    :param params: The form fields, whose values are submitted with *defaults*.
    :param defaults: The options to select on timeout. If ``None``, a timeout produces an error event.
    :param multiple: Accepted for compatibility with the standard trigger.
    :param timeout_datetime: The deadline, if any. A naive datetime is in UTC.
    :param poke_interval: The initial polling interval. Defaults to ``[handoff] poke_interval``.
    :param resumed_by_server: Whether the API server resumes answered tasks. If so, the trigger polls only
        every :data:`SAFETY_NET` seconds.
    """

    def __init__(
        self,
        *,
        ti_id: UUID | str,
        options: Sequence[str] = (),
        params: dict[str, Any] | None = None,
        defaults: Sequence[str] | None = None,
        multiple: bool = False,
        timeout_datetime: datetime | None = None,
        poke_interval: float | None = None,
        resumed_by_server: bool = False,
        **kwargs: Any,
    ) -> None:
        super().__init__(**kwargs)  # type: ignore[no-untyped-call]
        self.ti_id = ti_id if isinstance(ti_id, UUID) else UUID(str(ti_id))
        self.options = list(options)
        self.params = dict(params or {})
        self.defaults = None if defaults is None else list(defaults)
        self.multiple = multiple
        if timeout_datetime is not None and timeout_datetime.tzinfo is None:
            timeout_datetime = timeout_datetime.replace(tzinfo=UTC)
        self.timeout_datetime = timeout_datetime
        self.poke_interval = poke_interval
        self.resumed_by_server = resumed_by_server

    def serialize(self) -> tuple[str, dict[str, Any]]:
        """Return the class path and the arguments."""
        return (
            "airflow_handoff.triggers.hitl.HITLTrigger",
            {
                "ti_id": self.ti_id,
                "options": self.options,
                "params": self.params,
                "defaults": self.defaults,
                "multiple": self.multiple,
                "timeout_datetime": self.timeout_datetime,
                "poke_interval": self.poke_interval,
                "resumed_by_server": self.resumed_by_server,
            },
        )

    async def run(self) -> AsyncIterator[TriggerEvent]:
        """Wait in the triggerer's shared loop and yield one event."""
        request = _PendingRequest(
            self.ti_id,
            self.defaults,
            {name: _get_param_value(value) for name, value in self.params.items()},
            self.timeout_datetime,
        )
        shared_poller = get_poller(configured_pace)
        fallback_seconds = None
        if self.resumed_by_server and self.poke_interval is None:
            fallback_seconds = SAFETY_NET
        event = await shared_poller.wait(
            request, shortest=self.poke_interval, fallback_seconds=fallback_seconds
        )
        if fallback_seconds is not None and request.not_resumed and not shared_poller.is_fallback_disabled:
            log.warning(
                "The API server did not resume this task after its answer. "
                "The triggerer is switching to its normal polling rate."
            )
            shared_poller.disable_fallback()
        log.info("%s", _describe_event(event))
        yield TriggerEvent(event)  # type: ignore[no-untyped-call]


def _get_param_value(param: Any) -> Any:
    is_described = isinstance(param, dict) and {"value", "description", "schema"} <= param.keys()
    return param["value"] if is_described else param


def _describe_event(event: dict[str, Any]) -> str:
    if "error" in event:
        return f"Stopped waiting: {event['error']}"
    if event["timedout"]:
        return f"The response timeout expired. Using the default {event['chosen_options']}"
    return f"Answered by {event['responded_by_user']['name']} with {event['chosen_options']}"
