"""Whether a request whose task could not resume may try again later."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from datetime import datetime, timedelta
from typing import Any

from airflow_handoff._schema.envelopes import strip_envelopes
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.hitl import events
from airflow_handoff.hitl.question import Answer
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.timeouts import find_timeout_action
from airflow_handoff.hitl.validation import Accepted
from airflow_handoff.hitl.verdict import Approved, Rejected, evaluate_event


def may_start_late(
    next_kwargs: Any,
    starts_at: datetime,
    margin: timedelta,
    *,
    runs_program: Callable[[], bool],
    is_orphan: bool = False,
) -> bool:
    """Return whether a task has a request, and a start at *starts_at* would not apply its timeout.

    While no task can start, usually nobody can answer either.

    :param margin: How much later the task may start. It counts only if the timeout would continue the run.
    :param runs_program: Whether it is a non-Python task. This may query the database.
    :param is_orphan: Whether only its scheduler has stopped. A timeout that does not continue may then apply.
    """
    kwargs = strip_envelopes(next_kwargs)
    event = kwargs.get("event") if isinstance(kwargs, Mapping) else None
    if not isinstance(event, Mapping):
        return False
    try:
        state = RequestState.from_kwargs(kwargs, plain=True)
    except (HandoffError, ValueError):  # Its deadline is unknown.
        return False
    if state is None:  # A program has no timer besides its deadline.
        return "chosen_options" in event and not event.get("timedout") and runs_program()
    if state.deadline is None or _is_decided(state, events.parse_event(event, state), starts_at):
        return True
    if find_timeout_action(state).continues:
        return starts_at + margin < state.deadline
    return is_orphan or starts_at < state.deadline


def _is_decided(state: RequestState, event: events.ResumeEvent, now: datetime) -> bool:
    if not isinstance(event, Answer):
        return isinstance(event, events.Withdrawn)
    decision = evaluate_event(state, event, event.responded_at or now)
    return isinstance(decision, (Accepted, Approved, Rejected))
