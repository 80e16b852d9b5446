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

from airflow_handoff.conformance.case import Misbehaviour
from airflow_handoff.conformance.match import short
from airflow_handoff.conformance.record import (
    MOST,
    SHOWN,
    Entry,
    Record,
    decoded_size,
    frame_text,
    log_fields,
)
from airflow_handoff.conformance.strict import DroppedLine, parse, parse_dags, taken_body, taken_line
from airflow_handoff.coordinators.launch import Launch, Prepared, RunSettings
from airflow_handoff.coordinators.run import Channel, Run, Stream
from airflow_handoff.process import Host
from airflow_handoff.wire.frames import FrameDecoder, FrameViolation, decode_payload, encode_frame
from airflow_handoff.wire.limits import Limits
from airflow_handoff.wire.lines import Line, LineDecoder
from airflow_handoff.wire.logs import LogRecord
from airflow_handoff.wire.session import RequestReceived, RequestRefused
from airflow_handoff.wire.states import Violation, error_response
from airflow_handoff.wire.values import Request

#: The number of leading bytes of a split reply to send individually, each after the previous one is read.
SPLIT_BYTES = 24
#: In seconds: the interval for polling whether a byte was read, the delay between bytes if polling is not
#: possible, and the timeout per byte.
SPLIT_POLL = 0.0005
SPLIT_PAUSE = 0.02
SPLIT_TIMEOUT = 15.0
#: Seconds between SIGTERM and SIGKILL.
GRACE = 0.2
#: A frame whose four-byte payload is invalid MessagePack.
GARBAGE = b"\x00\x00\x00\x04\xc1\xc1\xc1\xc1"
#: The maximum number of problems reported per run.
REASONS = 20
#: The ID of an unsolicited reply.
STRAY_ID = 987_654


class Answers(Protocol):
    """A source of replies to requests."""

    def answer(self, body: Mapping[str, Any]) -> dict[str, Any] | None:
        """Return the body of the reply to a request."""


class FakeSupervisor:
    """
    A simulated :class:`~airflow_handoff.coordinators.run.Supervisor` for one run.

    :param startup: The body of the first frame.
    :param answers: The source of replies.
    :param misbehaviours: The faults to inject. The first one that matches a request applies.
    :param watch: Called with each event as it occurs.
    :param max_frame: The maximum frame size in bytes. If set, the program is also terminated when the record
        is full.
    """

    def __init__(
        self,
        startup: dict[str, Any],
        answers: Answers,
        misbehaviours: Sequence[Misbehaviour] = (),
        *,
        watch: Callable[[Entry], None] = lambda _: None,
        max_frame: int | None = None,
    ) -> None:
        self.record = Record()
        self._watch = watch
        self._startup = startup
        self._answers = answers
        self._misbehaviours = misbehaviours
        self._began = time.monotonic()
        self._seen: Counter[str] = Counter()
        self._frames = FrameDecoder()
        self._lines = LineDecoder()
        self._max_frame = max_frame
        self._fatal = False
        #: By reply ID: the fault to inject, and whether the program may exit after the reply.
        self._due: dict[int, tuple[Misbehaviour | None, bool]] = {0: (self._rule("StartupDetails"), False)}
        self._delayed: list[tuple[list[Any], bytes, bool]] = []
        self._outbox: deque[tuple[float, Callable[[], None], bool]] = deque()
        self._sent_at = 0.0
        self._free_at = 0.0

    def run(
        self, command: list[str], environment: dict[str, str], directory: str | None, limit: float
    ) -> Record:
        """
        Run the program for at most ``limit`` seconds and return the record.

        :raises LaunchError: If the watchdog process cannot be started.
        """
        limits = Limits(max_frame=self._max_frame) if self._max_frame else Limits()
        settings = RunSettings(startup_timeout=limit, kill_grace=GRACE, slow_fix="", limits=limits)
        prepared = Prepared(Launch(command, directory=directory), environment=environment)
        self._limit = limit
        with Run() as run:
            self._run = run
            self._began = time.monotonic()
            run.launch(settings, prepared)
            result = run.serve(self, lambda: self._startup, float("inf"), float("inf"))
        record = self.record
        host = run.host
        record.exit_code = host.exit_code
        if host.exited_at is not None:
            record.exited_at = host.exited_at - self._began
        if host.failure is not None:
            record.startup_failed = str(host.failure)
        record.report = result.report.to_body() if result.report else None
        self._note("kit", f"the process exited with code {host.exit_code}")
        return record

    def _timed_out(self) -> None:
        self._add_problem(f"the program did not exit within {self._limit:g} s")
        self._terminate(f"timed out after {self._limit:g} s; terminating the process")

    def _terminate(self, reason: str) -> None:
        self._note("kit", reason)
        self.record.stopped = True
        self._run.stop(None)

    # Callbacks from the run loop

    def connected(self) -> None:
        """Start sending, and take over timeout enforcement from the host."""
        self._note("kit", "both channels are connected")
        self._run.at(self._began + self._limit, self._timed_out)
        self._send_due()

    def received(self, channel: Channel, data: bytes) -> None:
        """Record incoming frames, log lines and closed channels."""
        if channel == "logs":
            self._observe_logs(data)
        elif channel == "comm":
            self._observe_comm(data)
        if self.record.full and self._max_frame and not self.record.stopped:
            self._add_problem(f"the program exceeded the output limit of {MOST >> 20} MiB")
            self._terminate("too much output; terminating the process")

    def _observe_logs(self, data: bytes) -> None:
        if data:
            lines = self._lines.feed(data)
        else:
            self._note("kit", "the task closed the log channel")
            self.record.logs_ended_at = self._now()
            lines = self._lines.end()
        for line in lines:
            self._take(line)

    def _observe_comm(self, data: bytes) -> None:
        if not data:
            self._note("kit", "the task closed the comm channel")
        with contextlib.suppress(FrameViolation):  # The session reports the violation.
            for frame in self._frames.feed(data):
                content = decode_payload(frame)
                self._note("task", frame_text(content, third="carrier"), content, decoded_size(frame.payload))
                if not self.record.full:
                    self.record.requests.append(taken_body(content[1]))

    def _take(self, line: Line) -> None:
        try:
            self._log("logs", [taken_line(line)], decoded_size(line.data))
        except DroppedLine as error:
            reason = str(error)[:SHOWN]
            self._note("logs", f"(Airflow would drop this line: {reason})")
            self.record.dropped = self.record.dropped or reason
            if error.fatal and not self._fatal:
                self._fatal = True
                self._add_problem(f"a log line would crash Airflow's supervisor: {reason}")

    def parse(self, body: Any) -> Request:
        """Parse a message as either a task supervisor or a Dag processor would."""
        if self._startup["type"] == "StartupDetails":
            return parse(body)
        return parse_dags(body)

    def answer(self, request: RequestReceived) -> tuple[Mapping[str, Any] | None, Mapping[str, Any] | None]:
        """Return the reply that the case specifies."""
        rule = self._rule(type(request.message).__name__)
        self._due[request.id] = rule, request.terminal
        fault = rule.do if rule else None
        if fault in ("signal", "abort") and self._run.host.runtime_pid:
            self._note("kit", "sent SIGTERM to the runtime")
            os.kill(self._run.host.runtime_pid, signal.SIGTERM)
            self.record.settled_at = self._now()
        body = self._answers.answer(request.body)
        if rule is None:
            return body, None
        if fault == "error":
            return None, {
                **error_response("simulated supervisor error", rule.status_code),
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

    def on_invalid(self, event: RequestRefused | Violation) -> None:
        """Record an invalid request or a protocol violation."""
        if isinstance(event, RequestRefused):
            self._add_problem(f"{event.type_name or 'a message without a type'}: {event.reason}")
            return
        self._add_problem(event.reason)
        self.record.stopped = True
        self._note("kit", f"{event.reason}; terminating the process")

    def _add_problem(self, reason: str) -> None:
        if reason not in self.record.broken and len(self.record.broken) < REASONS:
            self.record.broken.append(reason)

    def log(self, stream: Stream, records: Sequence[LogRecord]) -> None:
        """Record stdout and stderr. The log channel is recorded in :meth:`received`."""
        if stream != "logs":
            self._log(stream, records)

    def _log(self, stream: Stream, records: Sequence[LogRecord], size: int = 0) -> None:
        for record in records:
            summary = f"{record.level}: {str(record.event)[:200]}"
            if record.fields:
                summary += f" {short(record.fields)}"
            self._note(stream, summary, log_fields(record, stream), size or len(record.event))

    def emit(self, level: int, event: str, fields: Mapping[str, Any]) -> None:
        """Record a message from the run loop."""
        self._note("kit", event)

    def _rule(self, name: str) -> Misbehaviour | None:
        self._seen[name] += 1
        matching_rules = (rule for rule in self._misbehaviours if rule.on in (name, "*"))
        return next((rule for rule in matching_rules if rule.nth in (None, self._seen[name])), None)

    # -- sending

    def send(self, host: Host, frame: bytes | bytearray) -> None:
        """Send a frame, injecting any fault that the case specifies."""
        data = bytes(frame)
        content = decode_payload(next(FrameDecoder().feed(data)))
        rule, is_final = self._due.pop(content[0], (None, False))
        if rule is None or rule.do != "reverse":
            self._deliver(rule, content, data, is_final)
            return
        self._delayed.append((content, data, is_final))
        if len(self._delayed) >= rule.count:
            replies = self._delayed[::-1]
            self._delayed = []
            for reply in replies:
                self._deliver(None, *reply)

    def _deliver(self, rule: Misbehaviour | None, content: list[Any], frame: bytes, is_final: bool) -> None:
        fault = rule.do if rule else None
        if fault in ("silence", "abort"):
            self._note("kit", f"no reply is sent to #{content[0]}")
            return
        if fault == "close":
            self._queue(self._hang_up)
            return
        if fault == "garbage":
            self._queue(lambda: self._write(GARBAGE, "four bytes of invalid MessagePack"))
            return
        if fault == "slow" and rule:
            self._free_at = max(self._free_at, self._now()) + rule.seconds
        if fault == "stray":
            stray_reply = [STRAY_ID, {"key": "stray", "value": "stray", "type": "VariableResult"}, None]
            self._queue(lambda: self._write(bytes(encode_frame(stray_reply)), frame_text(stray_reply)))
        if fault == "split":
            for index in range(min(len(frame), SPLIT_BYTES)):
                send_byte = functools.partial(self._write, frame[index : index + 1], "")
                self._queue(send_byte, wait_for_read=True)
            remainder = frame[SPLIT_BYTES:]
            summary = frame_text(content) + "  (byte by byte)"
            self._queue(lambda: self._write(remainder, summary, content, is_final), wait_for_read=True)
            return
        copies = 2 if fault == "twice" else 1
        for _ in range(copies):
            self._queue(lambda: self._write(frame, frame_text(content), content, is_final))

    def _queue(self, action: Callable[[], None], *, wait_for_read: bool = False) -> None:
        self._outbox.append((self._free_at, action, wait_for_read))
        self._send_due()

    def _is_read(self) -> bool:
        """Return whether the runtime has read all sent data, or the wait has timed out."""
        waited_seconds = self._now() - self._sent_at
        unread_bytes = self._run.host.unread()
        if unread_bytes is None:  # The kernel does not report unread bytes.
            return waited_seconds >= SPLIT_PAUSE
        return unread_bytes == 0 or waited_seconds >= SPLIT_TIMEOUT

    def _send_due(self) -> None:
        """Run the actions that are due and schedule the next one."""
        while self._outbox and self._run.started is not None:
            due_time, action, wait_for_read = self._outbox[0]
            if wait_for_read and due_time <= self._now() and not self._is_read():
                due_time = self._now() + SPLIT_POLL
            if due_time > self._now():
                self._run.at(self._began + due_time, self._send_due)
                return
            self._outbox.popleft()
            action()

    def _write(self, data: bytes, text: str, content: Any = None, is_final: bool = False) -> None:
        if data:
            self._run.host.send(data)
            self._sent_at = self._now()
        if text:
            self._note("supervisor", text, content)
        if is_final:
            self.record.settled_at = self._now()

    def _hang_up(self) -> None:
        self._note("kit", "the supervisor closes the comm channel")
        self._run.host.hang_up()

    def _note(self, source: str, text: str, content: Any = None, size: int = 0) -> None:
        self._watch(self.record.add(self._now(), source, text, content, size))

    def _now(self) -> float:
        return time.monotonic() - self._began
