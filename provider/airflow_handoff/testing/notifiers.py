"""Keep the connections that a test lacks from changing what a timeout does."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
from unittest import mock

from airflow_handoff._request.notifying.notify import Notifications
from airflow_handoff.hitl import transitions
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.notifications.base import EXPLAINED


@contextmanager
def tolerate_missing_connections() -> Iterator[None]:
    """Treat a request as announced if one of Handoff's notifiers fails, or another lacks its connection."""
    call_notifiers = Notifications._call_notifiers
    send = Notifications.send
    errors: list[BaseException | None] = []

    def call_and_note_errors(*args: Any, **kwargs: Any) -> Iterator[tuple[Any, BaseException | None]]:
        for notifier, error in call_notifiers(*args, **kwargs):
            errors.append(error)
            yield notifier, error

    def send_tolerantly(*args: Any, **kwargs: Any) -> RequestState:
        errors.clear()
        state = send(*args, **kwargs)
        if any(isinstance(error, EXPLAINED) for error in errors):
            return transitions.assume_announced(state)
        return state

    with mock.patch.multiple(Notifications, _call_notifiers=call_and_note_errors, send=send_tolerantly):
        yield
