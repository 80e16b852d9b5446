"""
The supervisor side of the protocol, which turns bytes into requests, log records and an outcome.

The caller handles sockets, clocks, processes, masking and Airflow's models. State transitions are defined in
:data:`airflow_handoff.wire.states.TRANSITIONS`. See ``task_session.py`` for the runtime side.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Literal, TypeGuard

from msgspec import Struct

from airflow_handoff.wire.ending import NO_RESULT_MESSAGE, Outcome, describe_exit, normalize_terminal
from airflow_handoff.wire.frames import (
    FrameDecoder,
    FrameViolation,
    UnencodableFrame,
    decode_payload,
    encode_frame,
)
from airflow_handoff.wire.limits import Limits
from airflow_handoff.wire.logs import LevelName, LogDecoder, LogRecord, OutputDecoder
from airflow_handoff.wire.messages import InvalidMessage, parse_request
from airflow_handoff.wire.requests import TERMINAL, Terminal
from airflow_handoff.wire.responses import ErrorResponse, StartupDetails
from airflow_handoff.wire.states import (
    DEFAULT_LIMITS,
    TRANSITIONS,
    Input,
    SessionMisuse,
    State,
    Violation,
    build_error_body,
    get_next_state,
    to_body,
)
from airflow_handoff.wire.values import Message, Request


class RequestReceived(Struct, frozen=True, eq=False):
    """
    A request that the caller must answer exactly once with :meth:`SupervisorSession.reply`.

    :param id: The ID that the task assigned. It is not necessarily unique.
    :param message: The typed message, with null lists replaced as the API server requires.
    :param body: The message as a dictionary, for use with Airflow's models.
    :param carrier: The W3C trace context, if the task sent one.
    :param terminal: Whether the message reports the task's outcome. The reply determines whether it is
        accepted.
    :param late: Whether the task had already reported its outcome.
    :param note: A message for the task log if the session changed the request.
    """

    id: int
    message: Request
    body: dict[str, Any]
    carrier: dict[str, str] | None = None
    terminal: bool = False
    late: bool = False
    note: str | None = None


class RequestRefused(Struct, frozen=True):
    """
    An invalid request that the session answered with an ``ErrorResponse``. The connection remains usable.

    :param id: The ID that the task assigned.
    :param type_name: The message type, if any.
    :param reason: A description of the problem.
    """

    id: int
    type_name: str | None
    reason: str


SupervisorEvent = RequestReceived | RequestRefused | Violation


class SupervisorSession:
    """
    The supervisor side of one task run.

    Pass in the data read from the sockets, handle the returned events, and write :meth:`data_to_send` after
    each call.

    :param should_retry: Whether Airflow would retry the task. If not, ``RetryTask`` becomes ``failed``.
    :param terminal: With ``"final"``, the caller replies to a terminal message, and an accepted message is
        final. With ``"provisional"``, the session acknowledges the message and discards it if a protocol
        violation follows.
    :param on_violation: ``"end"`` stops reading after a violation. ``"record"`` continues if the stream is
        still synchronized.
    :param limits: The frame and line size limits.
    :param parse: Parses a request body or raises :class:`InvalidMessage`. Override it to support another
        schema.
    """

    def __init__(
        self,
        *,
        should_retry: bool = False,
        terminal: Literal["final", "provisional"] = "final",
        on_violation: Literal["end", "record"] = "end",
        limits: Limits = DEFAULT_LIMITS,
        parse: Callable[[Any], Request] = parse_request,
    ) -> None:
        self.state = State.NEW
        self.should_retry = should_retry
        self.limits = limits
        self.violation: Violation | None = None
        self.report: Terminal | None = None
        self._terminal_is_final = terminal == "final"
        self._continue_reading = on_violation == "record"
        self._parse_request = parse
        self._frame_decoder = FrameDecoder(limits.max_frame)
        self._log_decoder = LogDecoder(limits.max_line)
        self._output_decoders: dict[str, OutputDecoder] = {}
        self._open_requests: list[RequestReceived] = []
        self._outgoing_frames: list[bytes | bytearray] = []

    @property
    def open_requests(self) -> tuple[RequestReceived, ...]:
        """Requests that have no reply yet, oldest first."""
        return tuple(self._open_requests)

    def start(self, details: StartupDetails | Mapping[str, Any]) -> None:
        """
        Send the startup details, and read ``should_retry`` from them if present.

        :raises SessionMisuse: If they were already sent.
        :raises UnencodableFrame: If they cannot be encoded.
        """
        body = to_body(details)
        frame = encode_frame([0, body, None], self.limits.max_frame)
        self._advance_state(Input.STARTUP)
        context = body.get("ti_context")
        if isinstance(context, Mapping):
            self.should_retry = bool(context.get("should_retry", self.should_retry))
        else:
            self.should_retry = bool(getattr(context, "should_retry", self.should_retry))
        self._outgoing_frames.append(frame)

    def receive_comm(self, data: bytes | bytearray | memoryview) -> list[SupervisorEvent]:
        """Consume bytes from the comm channel and return the resulting events. Empty data signals EOF."""
        if self.state is State.BROKEN or self.state is State.ENDED:
            return []
        events: list[SupervisorEvent] = []
        try:
            if not data:
                self._frame_decoder.end()
                self._advance_state(Input.EOF)
                return events
            for frame in self._frame_decoder.feed(data):
                try:
                    events.append(self._handle_request(decode_payload(frame), frame.offset))
                except FrameViolation as violation:
                    events.append(self._report_frame_violation(violation))
                if isinstance(events[-1], Violation) and events[-1].fatal:
                    break
        except FrameViolation as violation:
            events.append(self._report_frame_violation(violation))
        return events

    def reply(
        self,
        request: RequestReceived,
        body: Message | Mapping[str, Any] | None = None,
        error: ErrorResponse | Mapping[str, Any] | None = None,
    ) -> None:
        """
        Reply to a request. An error reply to a terminal message means that it was not accepted.

        A reply that cannot be encoded is replaced with an ``ErrorResponse``. Replies are dropped after a
        fatal violation, but not after EOF, because the peer may have only half-closed the connection.

        :param error: An error to send as the third frame element. An ``ErrorResponse`` passed as ``body`` is
            sent as the body.
        :raises SessionMisuse: If the request is not open.
        """
        if request not in self._open_requests:
            raise SessionMisuse(
                f"Request {request.id} ({type(request.message).__name__}) already has a reply"
            )
        self._open_requests.remove(request)
        if request.terminal:
            self._record_terminal(request, accepted=error is None and not _is_error(body))
        self._queue_reply(request.id, body, error)

    def receive_logs(self, data: bytes | bytearray | memoryview) -> list[LogRecord]:
        """Consume bytes from the log channel. Empty data signals EOF and flushes an incomplete line."""
        return self._log_decoder.feed(data) if data else self._log_decoder.end()

    def receive_output(
        self, stream: Literal["stdout", "stderr"], data: bytes | bytearray | memoryview
    ) -> list[LogRecord]:
        """Consume bytes from stdout or stderr. Empty data signals EOF."""
        decoder = self._output_decoders.get(stream)
        if decoder is None:
            level: LevelName = "info" if stream == "stdout" else "error"
            decoder = self._output_decoders[stream] = OutputDecoder(stream, level, self.limits.max_line)
        return decoder.feed(data) if data else decoder.end()

    def data_to_send(self) -> list[bytes | bytearray]:
        """Return and clear the frames queued for the comm channel."""
        data = self._outgoing_frames
        self._outgoing_frames = []
        return data

    def finish(self, exit_code: int | None = None) -> Outcome:
        """
        Return the outcome of the task after its process has exited.

        :param exit_code: The exit code, negative for a signal or ``None`` if unknown.
        """
        report = self.report
        has_fatal_violation = self.violation is not None and self.violation.fatal
        if has_fatal_violation and not self._terminal_is_final:
            report = None
        if report is not None:
            failure = None
        elif self.violation:
            failure = self.violation.reason
        else:
            failure = f"{NO_RESULT_MESSAGE} ({describe_exit(exit_code)})."
        return Outcome(report, failure)

    def _advance_state(self, event: Input) -> None:
        self.state = get_next_state(self.state, event)

    def _report_frame_violation(self, error: FrameViolation) -> Violation:
        can_continue = self._continue_reading and error.in_sync
        violation = Violation(str(error), error.offset, fatal=not can_continue)
        self._record_violation(violation)
        return violation

    def _record_violation(self, violation: Violation) -> None:
        if self.violation is None or (violation.fatal and not self.violation.fatal):
            self.violation = violation
        if violation.fatal and (self.state, Input.VIOLATION) in TRANSITIONS:
            self._advance_state(Input.VIOLATION)
            self._outgoing_frames.clear()

    def _handle_request(self, content: list[Any], offset: int) -> SupervisorEvent:
        request_id = content[0]
        body = content[1]
        if self.state is State.NEW:
            raise FrameViolation(
                "received a request before the startup details were sent", offset, in_sync=True
            )
        try:
            message = self._parse_request(body)
        except InvalidMessage as error:
            return self._reply_invalid(request_id, error.type_name, error.reason, error.status_code)
        carrier = _extract_trace_carrier(content)
        if not _is_terminal(message):
            late = self.state is State.REPORTED
            return self._track_request(RequestReceived(request_id, message, body, carrier, late=late))
        if (self.state, Input.TERMINAL) not in TRANSITIONS:
            return self._reply_invalid(
                request_id, type(message).__name__, "the task has already reported its outcome", 409
            )
        return self._handle_terminal_message(request_id, message, body, carrier)

    def _handle_terminal_message(
        self, request_id: int, message: Terminal, body: dict[str, Any], carrier: dict[str, str] | None
    ) -> SupervisorEvent:
        message, body, note = normalize_terminal(message, body, should_retry=self.should_retry)
        self._advance_state(Input.TERMINAL)
        request = self._track_request(
            RequestReceived(request_id, message, body, carrier, terminal=True, note=note)
        )
        if not self._terminal_is_final:
            self.reply(request)
        return request

    def _record_terminal(self, request: RequestReceived, *, accepted: bool) -> None:
        if self.state is State.REPORTING:
            self._advance_state(Input.ACCEPT if accepted else Input.REFUSE)
        if accepted and _is_terminal(request.message):
            self.report = request.message

    def _track_request(self, request: RequestReceived) -> RequestReceived:
        self._open_requests.append(request)
        return request

    def _reply_invalid(
        self, request_id: int, type_name: str | None, reason: str, status_code: int
    ) -> RequestRefused:
        error = build_error_body(f"{type_name or 'request'}: {reason}", status_code)
        self._queue_reply(request_id, body=None, error=error)
        return RequestRefused(request_id, type_name, reason)

    def _queue_reply(
        self,
        request_id: int,
        body: Message | Mapping[str, Any] | None,
        error: Message | Mapping[str, Any] | None,
    ) -> None:
        if self.state is State.BROKEN:
            return
        if body:
            body = to_body(body)
        if error:
            error = to_body(error)
        try:
            frame = encode_frame([request_id, body, error], self.limits.max_frame)
        except UnencodableFrame as encoding_error:
            reason = f"the reply cannot be sent: {encoding_error.reason}"
            frame = encode_frame([request_id, None, build_error_body(reason, 500)])
        self._outgoing_frames.append(frame)


def _is_terminal(message: Request) -> TypeGuard[Terminal]:
    return type(message) in TERMINAL  # This runs for every request, and isinstance is slow for structs.


def _is_error(body: object) -> bool:
    if isinstance(body, ErrorResponse):
        return True
    return isinstance(body, Mapping) and body.get("type") == "ErrorResponse"


def _extract_trace_carrier(content: list[Any]) -> dict[str, str] | None:
    carrier = content[2] if len(content) > 2 else None
    if not isinstance(carrier, dict):
        return None
    return {key: value for key, value in carrier.items() if isinstance(key, str) and isinstance(value, str)}
