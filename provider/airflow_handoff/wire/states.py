"""The state machine and errors shared by both sides of a session."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from airflow_handoff.exceptions import WireError
from airflow_handoff.wire.limits import Limits
from airflow_handoff.wire.responses import ErrorResponse
from airflow_handoff.wire.values import Message


class State(enum.Enum):
    """The state of a session."""

    NEW = "new"
    """The startup details have not been sent (supervisor) or received (task)."""
    RUNNING = "running"
    """Requests and replies are being exchanged."""
    REPORTING = "reporting"
    """A terminal message has been sent but not yet acknowledged."""
    REPORTED = "reported"
    """A terminal message was acknowledged. Only non-terminal requests are still accepted."""
    BROKEN = "broken"
    """The peer violated the protocol. Nothing more is read or written."""
    ENDED = "ended"
    """The comm channel is closed."""


class Input(enum.Enum):
    """An event that can change the state of a session."""

    STARTUP = "startup details"
    REQUEST = "request"
    TERMINAL = "terminal message"
    ACCEPT = "terminal message accepted"
    REFUSE = "terminal message refused"
    VIOLATION = "violation"
    EOF = "end of the comm channel"


_OPEN_STATES = (State.NEW, State.RUNNING, State.REPORTING, State.REPORTED)

#: State transitions of a session, on either side. Missing combinations are invalid.
TRANSITIONS: Mapping[tuple[State, Input], State] = {
    (State.NEW, Input.STARTUP): State.RUNNING,
    (State.RUNNING, Input.REQUEST): State.RUNNING,
    (State.RUNNING, Input.TERMINAL): State.REPORTING,
    (State.REPORTING, Input.REQUEST): State.REPORTING,
    (State.REPORTING, Input.ACCEPT): State.REPORTED,
    (State.REPORTING, Input.REFUSE): State.RUNNING,
    (State.REPORTED, Input.REQUEST): State.REPORTED,
    **{(state, Input.VIOLATION): State.BROKEN for state in _OPEN_STATES},
    **{(state, Input.EOF): State.ENDED for state in _OPEN_STATES},
}


class SessionMisuse(WireError):
    """Raised when a call is not allowed in the current state. Nothing has been written."""


DEFAULT_LIMITS = Limits()


@dataclass(frozen=True)
class Violation:
    """
    A protocol violation by the peer.

    :param reason: A message for the task log that includes the stream offset.
    :param offset: The byte offset of the invalid frame in the comm channel.
    :param fatal: Whether the session stops reading. Always true if the stream is no longer synchronized.
    """

    reason: str
    offset: int
    fatal: bool = True


def get_next_state(state: State, event: Input) -> State:
    """
    Return the next state.

    :raises SessionMisuse: If the transition is not allowed.
    """
    next_state = TRANSITIONS.get((state, event))
    if next_state is None:
        raise SessionMisuse(f"{event.value}: not allowed while the session is {state.value}")
    return next_state


def to_body(value: Message | Mapping[str, Any]) -> dict[str, Any]:
    """Convert a message to a frame body."""
    if type(value) is dict:
        return value
    if isinstance(value, Message):
        return value.to_body()
    return dict(value)


def build_error_body(message: str, status_code: int) -> dict[str, Any]:
    """Return the body of a ``GENERIC_ERROR`` that carries a message and an HTTP-like status."""
    return ErrorResponse(detail={"status_code": status_code, "message": message}).to_body()
