"""
The runtime side of the protocol, and the counterpart of ``session.py``.

This is a public building block for SDK authors. It shows everything that a runtime must implement.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from airflow_handoff.wire.ending import TERMINAL_TYPE_NAMES
from airflow_handoff.wire.frames import FrameDecoder, FrameViolation, decode_payload, encode_frame
from airflow_handoff.wire.limits import Limits
from airflow_handoff.wire.messages import InvalidMessage, parse_response
from airflow_handoff.wire.responses import ErrorResponse, StartupDetails
from airflow_handoff.wire.states import (
    DEFAULT_LIMITS,
    Input,
    State,
    Violation,
    get_next_state,
    to_body,
)
from airflow_handoff.wire.values import Message, Request


@dataclass(frozen=True)
class Started:
    """
    The startup details were received.

    :param details: The typed message.
    :param body: The message as a dictionary, including unknown keys.
    """

    details: StartupDetails
    body: dict[str, Any]


@dataclass(frozen=True)
class ReplyReceived:
    """
    A reply from the supervisor.

    :param id: The ID that :meth:`TaskSession.request` returned.
    :param message: The typed reply, or ``None`` if it is empty or an error.
    :param error: The error from either the body or the third frame element.
    :param body: The reply as a dictionary.
    """

    id: int
    message: Message | None = None
    error: ErrorResponse | None = None
    body: dict[str, Any] | None = field(default=None, repr=False)


TaskEvent = Started | ReplyReceived | Violation


class TaskSession:
    """
    The runtime side of one task run.

    :param limits: The frame and line size limits.
    """

    def __init__(self, *, limits: Limits = DEFAULT_LIMITS) -> None:
        self.state = State.NEW
        self.limits = limits
        self.violation: Violation | None = None
        self._frame_decoder = FrameDecoder(limits.max_frame)
        self._next_request_id = 0
        self._is_terminal_by_request_id: dict[int, bool] = {}
        self._outgoing_frames: list[bytes | bytearray] = []

    @property
    def open_requests(self) -> tuple[int, ...]:
        """The IDs of unanswered requests, oldest first."""
        return tuple(self._is_terminal_by_request_id)

    def request(self, message: Request | Mapping[str, Any], carrier: Mapping[str, str] | None = None) -> int:
        """
        Send a request and return its ID.

        :param carrier: The W3C trace context of the caller's span.
        :raises SessionMisuse: If the session has not started or is closed, or this is a second terminal
            message.
        :raises UnencodableFrame: If the request cannot be encoded.
        """
        body = to_body(message)
        is_terminal = body.get("type") in TERMINAL_TYPE_NAMES
        event = Input.TERMINAL if is_terminal else Input.REQUEST
        next_state = get_next_state(self.state, event)
        content: list[Any] = [self._next_request_id, body]
        if carrier:
            content.append(dict(carrier))
        self._outgoing_frames.append(encode_frame(content, self.limits.max_frame))
        self.state = next_state
        request_id = self._next_request_id
        self._next_request_id += 1
        self._is_terminal_by_request_id[request_id] = is_terminal
        return request_id

    def receive_comm(self, data: bytes | bytearray | memoryview) -> list[TaskEvent]:
        """Consume bytes from the comm channel and return the resulting events. Empty data signals EOF."""
        if self.state in (State.BROKEN, State.ENDED):
            return []
        events: list[TaskEvent] = []
        try:
            if not data:
                self._frame_decoder.end()
                self.state = get_next_state(self.state, Input.EOF)
                return events
            for frame in self._frame_decoder.feed(data):
                events.append(self._handle_frame(decode_payload(frame), frame.offset))
        except FrameViolation as violation:
            self.violation = Violation(str(violation), violation.offset)
            self.state = State.BROKEN
            self._outgoing_frames.clear()
            events.append(self.violation)
        return events

    def data_to_send(self) -> list[bytes | bytearray]:
        """Return and clear the frames queued for the comm channel."""
        data = self._outgoing_frames
        self._outgoing_frames = []
        return data

    def _handle_frame(self, content: list[Any], offset: int) -> TaskEvent:
        request_id = content[0]
        body = content[1]
        error = content[2] if len(content) > 2 else None
        if self.state is State.NEW:
            return self._handle_startup(body, error, offset)
        if request_id not in self._is_terminal_by_request_id:
            raise FrameViolation(f"no open request has the id {request_id}", offset, in_sync=True)
        reply = _parse_reply(request_id, body, error)
        is_terminal = self._is_terminal_by_request_id.pop(request_id)
        if is_terminal:
            event = Input.REFUSE if reply.error else Input.ACCEPT
            self.state = get_next_state(self.state, event)
        return reply

    def _handle_startup(self, body: Any, error: Any, offset: int) -> Started:
        payload = body if error is None else error
        try:
            details = parse_response(payload)
        except InvalidMessage as parse_error:
            raise FrameViolation(str(parse_error), offset, in_sync=True) from parse_error
        if not isinstance(details, StartupDetails):
            actual = type(details).__name__
            raise FrameViolation(f"expected StartupDetails, got {actual}", offset, in_sync=True)
        self.state = get_next_state(self.state, Input.STARTUP)
        return Started(details, body)


def _parse_reply(request_id: int, body: Any, error: Any) -> ReplyReceived:
    try:
        message = None if body is None else parse_response(body)
        failure = None if error is None else parse_response(error)
    except InvalidMessage as parse_error:
        # A newer supervisor may have more reply types. Fail this request but keep the connection.
        error_reply = ErrorResponse(detail={"message": str(parse_error)})
        return ReplyReceived(request_id, error=error_reply, body=body)
    if isinstance(message, ErrorResponse):
        failure = message
        message = None
    elif failure is not None and not isinstance(failure, ErrorResponse):
        failure = ErrorResponse(detail={"message": f"expected an error, got {failure}"})
    return ReplyReceived(request_id, message, failure, body)
