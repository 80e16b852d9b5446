"""Sends ``logging`` records to the task log."""

from __future__ import annotations

import json
import logging
import os
import sys
import threading
import time
import traceback

TYPE_CHECKING = False
if TYPE_CHECKING:
    import socket
    from types import FrameType
    from typing import Any

_MAX_FRAMES = 50
_LEVELS = ((50, "critical"), (40, "error"), (30, "warning"), (20, "info"))
_NUMBERS = {"critical": 50, "fatal": 50, "error": 40, "warning": 30, "warn": 30, "info": 20, "debug": 10}
_STANDARD = frozenset(
    [
        "name",
        "msg",
        "args",
        "levelname",
        "levelno",
        "pathname",
        "filename",
        "module",
        "exc_info",
        "exc_text",
        "stack_info",
        "lineno",
        "funcName",
        "created",
        "msecs",
        "relativeCreated",
        "thread",
        "threadName",
        "processName",
        "process",
        "taskName",
        "message",
        "asctime",
    ]
)
# Airflow 3.3's log reader uses these names itself, and the supervisor crashes if a field has one of them.
_RESERVED = frozenset(
    ("event", "level", "logger", "timestamp", "msg", "target", "self", "method_name", "positional_args")
)


def read_thresholds(environ: dict[str, str]) -> tuple[int, dict[str, int]]:
    """Return the global log level and the levels of individual loggers.

    :param environ: provides ``AIRFLOW__LOGGING__LOGGING_LEVEL`` and ``AIRFLOW__LOGGING__NAMESPACE_LEVELS``.
        Invalid entries are ignored.
    """
    root_level = parse_level(environ.get("AIRFLOW__LOGGING__LOGGING_LEVEL", ""))
    logger_levels = {}
    for item in environ.get("AIRFLOW__LOGGING__NAMESPACE_LEVELS", "").replace(",", " ").split():
        name, _, level = item.partition("=")
        number = parse_level(level)
        if name and number is not None:
            logger_levels[name] = number
    return logging.INFO if root_level is None else root_level, logger_levels


def parse_level(text: str) -> int | None:
    """Parse a level name or number. Return ``None`` if it is invalid."""
    text = text.strip().lower()
    if text.isdecimal():
        return int(text)
    return 0 if text == "notset" else _NUMBERS.get(text)


def get_level_name(number: int) -> str:
    """Return the nearest level that Airflow knows."""
    for minimum, name in _LEVELS:
        if number >= minimum:
            return name
    return "debug"


class WireHandler(logging.Handler):
    """Sends each record as a line of JSON, and buffers records until the socket is connected.

    A record that cannot be sent goes to stderr, which the supervisor also reads.
    """

    def __init__(self) -> None:
        super().__init__()
        self.root_level, self.logger_levels = read_thresholds(dict(os.environ))
        self._sock: socket.socket | None = None
        #: Pending lines, each with the number of bytes that each call sent.
        self._lines: list[tuple[bytes, list[int]]] = []
        self._sending = False
        self._ended = False
        self._pid = os.getpid()

    def connect(self, sock: socket.socket) -> None:
        """Flush the buffered records, and send later ones directly.

        :param sock: a connected stream socket, which the handler owns.
        """
        self.acquire()
        try:
            self._sock = sock
            self._send()
        finally:
            self.release()

    def is_enabled(self, record: logging.LogRecord) -> bool:
        """Return whether a record's level is enabled for its logger."""
        name = record.name
        while self.logger_levels:
            if name in self.logger_levels:
                return record.levelno >= self.logger_levels[name]
            name, dot, _ = name.rpartition(".")
            if not dot:
                break
        return record.levelno >= self.root_level

    def emit(self, record: logging.LogRecord) -> None:
        """Send or buffer one record."""
        try:
            if not self.is_enabled(record):
                return
            line = format_line(record)
            if os.getpid() != self._pid:
                # On the shared socket, a forked child's output could interleave with its parent's.
                _write_to_stderr(line)
                return
            self._lines.append((line, []))
            self._send()
        except Exception:  # a log record never fails the task
            self.handleError(record)

    def fall_back_to_stderr(self) -> None:
        """Write buffered and later records to stderr, because the socket is unavailable."""
        self._ended = True
        self.flush()

    def flush(self) -> None:
        """Send the remainder of an interrupted record."""
        if os.getpid() != self._pid:
            return
        self.acquire()
        try:
            self._sending = False
            self._send()
        finally:
            self.release()

    def _send(self) -> None:
        """Send the pending lines in order. A signal handler's line follows the one that it interrupted."""
        if self._sending or (self._sock is None and not self._ended):
            return
        self._sending = True
        try:
            while self._lines:
                self._send_line(*self._lines[0])
                del self._lines[0]
        finally:
            self._sending = False

    def _send_line(self, line: bytes, sent: list[int]) -> None:
        sock = self._sock
        while sock is not None and sum(sent) < len(line):
            try:
                # No signal handler runs during this single C call, so the sent bytes are always counted.
                sent.extend(map(sock.send, (memoryview(line)[sum(sent) :],)))
            except OSError:
                self._sock = sock = None
                self._ended = True
        if sock is None:
            _write_to_stderr(line)


def _write_to_stderr(data: bytes) -> None:
    """Write a JSON line after its level, which also works with a coordinator that does not parse it."""
    text = data.decode("utf-8", "replace")
    line = f"{json.loads(text)['level'].upper()} {text}"
    stream = getattr(sys.stderr, "buffer", None)
    if stream is None:
        sys.stderr.write(line)
        return
    # A pipe mixes the long lines of several processes, which would keep a secret from being masked.
    _set_file_lock(stream, is_locked=True)
    try:
        stream.write(line.encode())  # So would another encoding.
        stream.flush()
    finally:
        _set_file_lock(stream, is_locked=False)


def _set_file_lock(stream: Any, *, is_locked: bool) -> None:
    """Lock or unlock a stream for this process, if the system can."""
    try:
        import fcntl

        fcntl.lockf(stream, fcntl.LOCK_EX if is_locked else fcntl.LOCK_UN)
    except (ImportError, OSError, TypeError, ValueError):
        return


def format_line(record: logging.LogRecord) -> bytes:
    """Return the JSON line of a record, its newline included."""
    seconds = int(record.created)
    stamp = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(seconds))
    micros = int((record.created - seconds) * 1000000)
    fields: dict[str, Any] = {
        "timestamp": f"{stamp}.{micros:06d}Z",
        "level": get_level_name(record.levelno),
        "logger": record.name,
        "event": record.getMessage(),
        "filename": record.filename,
        "lineno": record.lineno,
    }
    for key, value in record.__dict__.items():
        if key not in _STANDARD:
            fields[f"{key}_" if key in _RESERVED else key] = value
    if record.exc_info and record.exc_info[0] is not None:
        fields["exception"] = build_exception_chain(record.exc_info[1])
    if record.stack_info:
        fields["stack"] = record.stack_info
    return _encode_fields(fields)


def _encode_fields(fields: dict[str, Any]) -> bytes:
    try:
        text = json.dumps(fields, ensure_ascii=False, allow_nan=False, default=repr)
    except (ValueError, TypeError, RecursionError):
        text = json.dumps({key: _to_json_value(value) for key, value in fields.items()}, ensure_ascii=False)
    # A lone surrogate would make the line unreadable for the supervisor.
    return text.encode("utf-8", "replace") + b"\n"


def _to_json_value(value: Any) -> Any:
    try:
        json.dumps(value, allow_nan=False)
    except (ValueError, TypeError, RecursionError):
        return repr(value)
    return value


def build_exception_chain(error: BaseException | None) -> list[dict[str, Any]]:
    """Return an exception and its causes in the shape that Airflow's log page shows."""
    chain: list[dict[str, Any]] = []
    is_cause = False
    while error is not None and len(chain) < 20:
        frames = []
        trace = error.__traceback__
        while trace is not None:
            code = trace.tb_frame.f_code
            frames.append({"filename": code.co_filename, "lineno": trace.tb_lineno, "name": code.co_name})
            trace = trace.tb_next
        chain.append(
            {
                "exc_type": type(error).__name__,
                "exc_value": str(error),
                "exc_notes": list(getattr(error, "__notes__", ())),
                "syntax_error": None,
                "is_cause": is_cause,
                "frames": frames[-_MAX_FRAMES:],
                "is_group": False,
                "exceptions": [],
            }
        )
        is_cause = error.__cause__ is not None
        error = error.__cause__ or (None if error.__suppress_context__ else error.__context__)
    return chain


def format_thread_stacks(current_frame: FrameType | None) -> str:
    """Return the traceback of each thread. That of the calling thread ends at *current_frame*."""
    frames = {**sys._current_frames(), threading.get_ident(): current_frame}
    lines = []
    for thread_id, last_frame in frames.items():
        name = "the task" if last_frame is current_frame else f"thread {thread_id}"
        lines.append(f"Traceback of {name} (most recent call last):")
        innermost_calls = list(traceback.walk_stack(last_frame))[:_MAX_FRAMES]
        for frame, number in reversed(innermost_calls):
            lines.append(f'  File "{frame.f_code.co_filename}", line {number}, in {frame.f_code.co_name}')
    return "\n".join(lines)


def flush_wire_handlers() -> None:
    """Send the records that are waiting behind one that a signal has interrupted."""
    for handler in logging.getLogger().handlers:
        if isinstance(handler, WireHandler):
            handler.flush()


def install() -> WireHandler:
    """Put the handler on the root logger, with Airflow's thresholds, and return it."""
    handler = WireHandler()
    root = logging.getLogger()
    root.addHandler(handler)
    root.setLevel(handler.root_level)
    for name, level in handler.logger_levels.items():
        logging.getLogger(name).setLevel(level)
    return handler
