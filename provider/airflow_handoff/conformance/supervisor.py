"""A simulated supervisor that runs without Airflow and injects the faults that a case specifies."""

from __future__ import annotations

import contextlib
import functools
import os
import signal
import time
from collections import Counter, deque
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Protocol

from airflow_handoff._process import Host
from airflow_handoff.conformance.case import Misbehaviour
from airflow_handoff.conformance.record import (
    MAX_BODY_CHARS,
    MAX_RECORD_BYTES,
    Entry,
    RunRecord,
    dump_log_record,
    estimate_decoded_size,
    format_frame,
    summarize_log_record,
)
from airflow_handoff.conformance.strict import (
    DroppedLine,
    coerce_request_body,
    parse_dag_parsing_result,
    parse_log_line,
    parse_task_request,
)
from airflow_handoff.coordinators.launch import Launch, PreparedLaunch, RunSettings
from airflow_handoff.coordinators.run import Channel, Run, Stream
from airflow_handoff.wire.frames import FrameDecoder, FrameViolation, decode_payload, encode_frame
from airflow_handoff.wire.limits import Limits
from airflow_handoff.wire.lines import Line, LineDecoder
from airflow_handoff.wire.logs import LogRecord
from airflow_handoff.wire.session import RequestReceived, RequestRefused
from airflow_handoff.wire.states import Violation, build_error_body
from airflow_handoff.wire.values import Request

#: The number of leading bytes of a split reply to send individually, each after the previous one is read.
SPLIT_BYTES = 24
#: In seconds: the interval for polling whether a byte was read, the delay between bytes if polling is not
#: possible, and the timeout per byte.
SPLIT_POLL_SECONDS = 0.0005
SPLIT_PAUSE_SECONDS = 0.02
SPLIT_TIMEOUT_SECONDS = 15.0
#: Seconds between SIGTERM and SIGKILL.
KILL_GRACE_SECONDS = 0.2
#: A frame whose four-byte payload is invalid MessagePack.
GARBAGE_FRAME = b"\x00\x00\x00\x04\xc1\xc1\xc1\xc1"
#: The maximum number of problems reported per run.
MAX_PROBLEMS = 20
#: The ID of an unsolicited reply.
STRAY_ID = 987_654


class ReplySource(Protocol):
    """A source of replies to requests."""

    def answer_request(self, body: Mapping[str, Any]) -> dict[str, Any] | None:
        """Return the body of the reply to a request."""


class FakeSupervisor:
    """
    A simulated :class:`~airflow_handoff.coordinators.run.ProgramHandler` for one run.

    :param startup: The body of the first frame.
    :param answers: The source of replies.
    :param misbehaviours: The faults to inject. The first one that matches a request applies.
    :param on_entry: Called with each event as it occurs.
    :param max_frame: The maximum frame size in bytes. If set, the program is also terminated when the record
        is full.
    """

    def __init__(
        self,
        startup: dict[str, Any],
        answers: ReplySource,
        misbehaviours: Sequence[Misbehaviour] = (),
        *,
        on_entry: Callable[[Entry], None] = lambda _: None,
        max_frame: int | None = None,
    ) -> None:
        self.record = RunRecord()
        self._on_entry = on_entry
        self._startup = startup
        self._reply_source = answers
        self._misbehaviours = misbehaviours
        self._started_at = time.monotonic()
        self._request_counts: Counter[str] = Counter()
        self._frames = FrameDecoder()
        self._lines = LineDecoder()
        self._max_frame = max_frame
        self._has_fatal_log_line = False
        #: By reply ID: the fault to inject, and whether the program may exit after the reply.
        self._reply_plans: dict[int, tuple[Misbehaviour | None, bool]] = {
            0: (self._count_and_match_rule("StartupDetails"), False)
        }
        self._delayed_replies: list[tuple[list[Any], bytes, bool]] = []
        self._outbox: deque[tuple[float, Callable[[], None], bool]] = deque()
        self._sent_at = 0.0
        self._next_send_at = 0.0

    def run_program(
        self, command: list[str], environment: dict[str, str], directory: str | None, limit: float
    ) -> RunRecord:
        """
        Run the program for at most ``limit`` seconds and return the record.

        :raises LaunchError: If the watchdog process cannot be started.
        """
        limits = Limits(max_frame=self._max_frame) if self._max_frame else Limits()
        settings = RunSettings(
            startup_timeout=limit, kill_grace=KILL_GRACE_SECONDS, slow_fix="", limits=limits
        )
        prepared = PreparedLaunch(Launch(command, directory=directory), environment=environment)
        self._timeout_seconds = limit
        with Run() as run:
            self._run = run
            self._started_at = time.monotonic()
            run.launch(settings, prepared)
            result = run.serve(self, lambda: self._startup, float("inf"), float("inf"))
        record = self.record
        host = run.host
        record.exit_code = host.exit_code
        if host.exited_at is not None:
            record.exited_at = host.exited_at - self._started_at
        if host.failure is not None:
            record.startup_failure = str(host.failure)
        record.report = result.report.to_body() if result.report else None
        self._record_event("kit", f"the process exited with code {host.exit_code}")
        return record

    def _handle_timeout(self) -> None:
        self._add_problem(f"the program did not exit within {self._timeout_seconds:g} s")
        self._terminate_program(f"timed out after {self._timeout_seconds:g} s; terminating the process")

    def _terminate_program(self, reason: str) -> None:
        self._record_event("kit", reason)
        self.record.was_terminated = True
        self._run.stop(reason=None)

    # Callbacks from the run loop

    def handle_connect(self) -> None:
        """Start sending, and take over timeout enforcement from the host."""
        self._record_event("kit", "both channels are connected")
        self._run.call_at(self._started_at + self._timeout_seconds, self._handle_timeout)
        self._run_due_actions()

    def observe_data(self, channel: Channel, data: bytes) -> None:
        """Record incoming frames, log lines and closed channels."""
        if channel == "logs":
            self._observe_logs(data)
        elif channel == "comm":
            self._observe_comm(data)
        if self.record.is_full and self._max_frame and not self.record.was_terminated:
            self._add_problem(f"the program exceeded the output limit of {MAX_RECORD_BYTES >> 20} MiB")
            self._terminate_program("too much output; terminating the process")

    def _observe_logs(self, data: bytes) -> None:
        if data:
            lines = self._lines.feed(data)
        else:
            self._record_event("kit", "the task closed the log channel")
            self.record.logs_ended_at = self._get_elapsed_seconds()
            lines = self._lines.end()
        for line in lines:
            self._record_log_line(line)

    def _observe_comm(self, data: bytes) -> None:
        if not data:
            self._record_event("kit", "the task closed the comm channel")
        with contextlib.suppress(FrameViolation):  # The session reports the violation.
            for frame in self._frames.feed(data):
                content = decode_payload(frame)
                self._record_event(
                    "task",
                    format_frame(content, third_label="carrier"),
                    content,
                    estimate_decoded_size(frame.payload),
                )
                if not self.record.is_full:
                    self.record.requests.append(coerce_request_body(content[1]))

    def _record_log_line(self, line: Line) -> None:
        try:
            self._record_logs("logs", [parse_log_line(line)], estimate_decoded_size(line.data))
        except DroppedLine as error:
            reason = str(error)[:MAX_BODY_CHARS]
            self._record_event("logs", f"(Airflow would drop this line: {reason})")
            self.record.dropped_line_reason = self.record.dropped_line_reason or reason
            if error.fatal and not self._has_fatal_log_line:
                self._has_fatal_log_line = True
                self._add_problem(f"a log line would crash Airflow's supervisor: {reason}")

    def parse_request(self, body: Any) -> Request:
        """Parse a message as either a task supervisor or a Dag processor would."""
        if self._startup["type"] == "StartupDetails":
            return parse_task_request(body)
        return parse_dag_parsing_result(body)

    def answer_request(
        self, request: RequestReceived
    ) -> tuple[Mapping[str, Any] | None, Mapping[str, Any] | None]:
        """Return the reply that the case specifies."""
        rule = self._count_and_match_rule(type(request.message).__name__)
        self._reply_plans[request.id] = rule, request.terminal
        fault = rule.do if rule else None
        if fault in ("signal", "abort") and self._run.host.runtime_pid:
            self._record_event("kit", "sent SIGTERM to the runtime")
            os.kill(self._run.host.runtime_pid, signal.SIGTERM)
            self.record.settled_at = self._get_elapsed_seconds()
        body = self._reply_source.answer_request(request.body)
        if rule is None:
            return body, None
        if fault == "error":
            return None, {
                **build_error_body("simulated supervisor error", rule.status_code),
                "error": rule.error,
            }
        if fault == "error_body":
            detail = {"status_code": rule.status_code}
            return {"error": rule.error, "detail": detail, "type": "ErrorResponse"}, None
        if fault == "replace":
            return rule.body, None
        if fault == "extend":
            return {**(body or {}), **rule.body}, None
        return body, None

    def observe_invalid_input(self, event: RequestRefused | Violation) -> None:
        """Record an invalid request or a protocol violation."""
        if isinstance(event, RequestRefused):
            self._add_problem(f"{event.type_name or 'a message without a type'}: {event.reason}")
            return
        self._add_problem(event.reason)
        self.record.was_terminated = True
        self._record_event("kit", f"{event.reason}; terminating the process")

    def _add_problem(self, reason: str) -> None:
        if reason not in self.record.violations and len(self.record.violations) < MAX_PROBLEMS:
            self.record.violations.append(reason)

    def write_records(self, stream: Stream, records: Sequence[LogRecord]) -> None:
        """Record stdout and stderr. The log channel is recorded in :meth:`observe_data`."""
        if stream != "logs":
            self._record_logs(stream, records)

    def _record_logs(self, stream: Stream, records: Sequence[LogRecord], size: int = 0) -> None:
        for record in records:
            summary = summarize_log_record(record)
            self._record_event(stream, summary, dump_log_record(record, stream), size or len(record.event))

    def log_message(self, level: int, event: str, fields: Mapping[str, Any]) -> None:
        """Record a message from the run loop."""
        self._record_event("kit", event)

    def _count_and_match_rule(self, name: str) -> Misbehaviour | None:
        self._request_counts[name] += 1
        matching_rules = (rule for rule in self._misbehaviours if rule.on in (name, "*"))
        return next((rule for rule in matching_rules if rule.nth in (None, self._request_counts[name])), None)

    # -- sending

    def send_frame(self, host: Host, frame: bytes | bytearray) -> None:
        """Send a frame, injecting any fault that the case specifies."""
        data = bytes(frame)
        content = decode_payload(next(FrameDecoder().feed(data)))
        rule, is_final = self._reply_plans.pop(content[0], (None, False))
        if rule is None or rule.do != "reverse":
            self._schedule_reply(rule, content, data, is_final)
            return
        self._delayed_replies.append((content, data, is_final))
        if len(self._delayed_replies) >= rule.count:
            replies = self._delayed_replies[::-1]
            self._delayed_replies = []
            for reply in replies:
                self._schedule_reply(None, *reply)

    def _schedule_reply(
        self, rule: Misbehaviour | None, content: list[Any], frame: bytes, is_final: bool
    ) -> None:
        fault = rule.do if rule else None
        if fault in ("silence", "abort"):
            self._record_event("kit", f"no reply is sent to #{content[0]}")
            return
        if fault == "close":
            self._enqueue_action(self._close_comm)
            return
        if fault == "garbage":
            self._enqueue_action(
                lambda: self._send_and_record(GARBAGE_FRAME, "four bytes of invalid MessagePack")
            )
            return
        if fault == "slow" and rule:
            self._next_send_at = max(self._next_send_at, self._get_elapsed_seconds()) + rule.seconds
        if fault == "stray":
            stray_reply = [STRAY_ID, {"key": "stray", "value": "stray", "type": "VariableResult"}, None]
            stray_frame = bytes(encode_frame(stray_reply))
            self._enqueue_action(lambda: self._send_and_record(stray_frame, format_frame(stray_reply)))
        if fault == "split":
            for index in range(min(len(frame), SPLIT_BYTES)):
                send_byte = functools.partial(self._send_and_record, frame[index : index + 1], "")
                self._enqueue_action(send_byte, wait_for_read=True)
            remainder = frame[SPLIT_BYTES:]
            summary = format_frame(content) + "  (byte by byte)"
            self._enqueue_action(
                lambda: self._send_and_record(remainder, summary, content, is_final), wait_for_read=True
            )
            return
        copies = 2 if fault == "twice" else 1
        for _ in range(copies):
            self._enqueue_action(
                lambda: self._send_and_record(frame, format_frame(content), content, is_final)
            )

    def _enqueue_action(self, action: Callable[[], None], *, wait_for_read: bool = False) -> None:
        self._outbox.append((self._next_send_at, action, wait_for_read))
        self._run_due_actions()

    def _has_runtime_caught_up(self) -> bool:
        """Return whether the runtime has read all sent data, or the wait has timed out."""
        waited_seconds = self._get_elapsed_seconds() - self._sent_at
        unread_bytes = self._run.host.count_unread_bytes()
        if unread_bytes is None:  # The kernel does not report unread bytes.
            return waited_seconds >= SPLIT_PAUSE_SECONDS
        return unread_bytes == 0 or waited_seconds >= SPLIT_TIMEOUT_SECONDS

    def _run_due_actions(self) -> None:
        """Run the actions that are due and schedule the next one."""
        while self._outbox and self._run.connected_at is not None:
            due_time, action, wait_for_read = self._outbox[0]
            is_due = due_time <= self._get_elapsed_seconds()
            if is_due and wait_for_read and not self._has_runtime_caught_up():
                due_time = self._get_elapsed_seconds() + SPLIT_POLL_SECONDS
            if due_time > self._get_elapsed_seconds():
                self._run.call_at(self._started_at + due_time, self._run_due_actions)
                return
            self._outbox.popleft()
            action()

    def _send_and_record(self, data: bytes, text: str, content: Any = None, is_final: bool = False) -> None:
        if data:
            self._run.host.send(data)
            self._sent_at = self._get_elapsed_seconds()
        if text:
            self._record_event("supervisor", text, content)
        if is_final:
            self.record.settled_at = self._get_elapsed_seconds()

    def _close_comm(self) -> None:
        self._record_event("kit", "the supervisor closes the comm channel")
        self._run.host.close_comm()

    def _record_event(self, source: str, text: str, content: Any = None, size: int = 0) -> None:
        self._on_entry(self.record.add_entry(self._get_elapsed_seconds(), source, text, content, size))

    def _get_elapsed_seconds(self) -> float:
        return time.monotonic() - self._started_at
