"""The events that resume a request's task, parsed from what Airflow or the API server stored."""

from __future__ import annotations

import json
from collections.abc import Mapping
from datetime import datetime
from typing import Any

import msgspec

from airflow_handoff._utils.timestamps import assume_utc
from airflow_handoff.hitl.question import SEEN_KEY, Answer, Respondent
from airflow_handoff.hitl.state import NOTIFY_KEY, REFRESH_ASSIGNEES_KEY, WITHDRAWN_ERROR_TYPE, RequestState


class TimerFired(msgspec.Struct, frozen=True):
    """The time at which the task asked to be resumed has come."""


class DefaultsApplied(msgspec.Struct, frozen=True):
    """Airflow has answered with the defaults at the deadline."""


class AnswerUndeliverable(msgspec.Struct, frozen=True):
    """An answer was stored that cannot be passed to the task."""

    reason: str


class RefreshAssignees(msgspec.Struct, frozen=True):
    """An unassigned user tried to answer, so the resolver must be called again."""


class AssigneesChanged(msgspec.Struct, frozen=True):
    """A delegation or reassignment has added a user who must be notified."""

    note: str = ""


class Withdrawn(msgspec.Struct, frozen=True):
    """The requester has withdrawn the request."""

    by: Respondent
    note: str | None


class WaitFailed(msgspec.Struct, frozen=True):
    """The wait has failed, for example in the trigger."""

    error: str


ResumeEvent = (
    Answer
    | TimerFired
    | DefaultsApplied
    | AnswerUndeliverable
    | RefreshAssignees
    | AssigneesChanged
    | Withdrawn
    | WaitFailed
)


def parse_event(event: Mapping[str, Any], state: RequestState) -> ResumeEvent:
    """Parse a stored event. The API server's own events look like timeouts, which every release accepts."""
    if "error" not in event:
        answer = extract_answer(event).model_copy(update={"channel": state.channel})
        return DefaultsApplied() if event.get("timedout") else answer
    error_type = event.get("error_type")
    if error_type == "timeout":
        return _parse_timeout(event)
    if error_type == WITHDRAWN_ERROR_TYPE:
        return Withdrawn(Respondent.from_value(event["by"]), event["note"])
    if error_type == "validation":
        return AnswerUndeliverable(str(event["error"]))
    return WaitFailed(str(event["error"]))


def _parse_timeout(event: Mapping[str, Any]) -> ResumeEvent:
    if event.get(REFRESH_ASSIGNEES_KEY):
        return RefreshAssignees()
    if event.get(NOTIFY_KEY):
        return AssigneesChanged(event.get("note", ""))
    return TimerFired()


def get_event_time(event: ResumeEvent, state: RequestState, now: datetime) -> datetime:
    """Return the time at which to evaluate an event. A timer is due even if the worker's clock is behind."""
    if isinstance(event, Answer):
        return event.responded_at or now
    if isinstance(event, TimerFired) and state.wakes_at is not None:
        return max(now, state.wakes_at)
    return now


def extract_answer(event: Mapping[str, Any]) -> Answer:
    """Extract the answer from a resume event.

    :param event: Its ``params_input`` may be a JSON string, because Airflow's serialization alters some
        values.
    """
    params = event.get("params_input") or {}
    fields = json.loads(params) if isinstance(params, str) else params
    # Convert via a string, because Airflow 3.1 passes a datetime subclass that would be stored as such.
    text = str(event.get("responded_at") or "")
    responded_at = assume_utc(msgspec.convert(text, datetime)) if text else None
    return Answer(
        chosen_options=tuple(event.get("chosen_options") or ()),
        # The marker is still present if the answer went to an API server without Handoff's middleware.
        params_input={name: value for name, value in fields.items() if name != SEEN_KEY},
        respondent=event.get("responded_by_user"),
        responded_at=responded_at,
    )
