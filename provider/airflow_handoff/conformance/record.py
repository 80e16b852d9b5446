"""Record the events of one program run with their timing."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from typing import Any

from airflow_handoff.conformance.match import abbreviate_value
from airflow_handoff.wire.logs import LogRecord
from airflow_handoff.wire.readable import to_json_value

#: The number of characters of a message body to show in a trace.
MAX_BODY_CHARS = 300
#: The maximum size of a record and the fixed overhead of an entry, in bytes.
MAX_RECORD_BYTES = 64 * 1024 * 1024
ENTRY_OVERHEAD_BYTES = 1000
#: The bytes that start a list or map in JSON and MessagePack, and the memory used by an empty one.
CONTAINER_MARKERS = b"[{" + bytes([*range(0x80, 0xA0), *range(0xDC, 0xE0)])
EMPTY_CONTAINER_BYTES = 64
#: The number of entries retained for reports after a case is evaluated.
MAX_REPORTED_ENTRIES = 500
_MAX_EVENT_CHARS = 200


@dataclass(frozen=True)
class Entry:
    """
    A recorded event.

    :param elapsed_seconds: Seconds since the launch.
    :param source: ``task``, ``supervisor``, ``logs``, ``stdout``, ``stderr`` or ``kit`` (the test suite).
    :param text: A one-line description.
    :param content: The content of a frame or the fields of a log record.
    """

    elapsed_seconds: float
    source: str
    text: str
    content: Any = None


@dataclass
class RunRecord:
    """
    Everything that a process sent and received, up to a size limit.

    :param entries: The events, in the order observed.
    :param requests: The request bodies, in order, as Airflow would parse them.
    :param dropped_line_reason: The reason for the first log line that Airflow would drop.
    :param exit_code: The exit code, negative for a signal or ``None`` if unknown.
    :param exited_at: The exit time, in seconds since the launch.
    :param settled_at: When the terminal message was acknowledged or the signal was sent.
    :param logs_ended_at: When the log channel closed.
    :param violations: The protocol violations, in order.
    :param was_terminated: Whether the suite terminated the process, which makes the exit code meaningless.
    :param startup_failure: The reason that the program never connected.
    :param report: The body of the accepted terminal message, if any.
    :param created_at: A time just before the launch.
    """

    entries: list[Entry] = field(default_factory=list)
    exit_code: int | None = None
    exited_at: float | None = None
    settled_at: float | None = None
    logs_ended_at: float | None = None
    violations: list[str] = field(default_factory=list)
    was_terminated: bool = False
    startup_failure: str | None = None
    report: dict[str, Any] | None = None
    holdings: dict[str, Any] = field(default_factory=dict)
    requests: list[Any] = field(default_factory=list)
    dropped_line_reason: str | None = None
    size_bytes: int = 0
    created_at: datetime = field(default_factory=lambda: datetime.now(UTC))

    @property
    def is_full(self) -> bool:
        """Whether the size limit has been reached."""
        return self.size_bytes > MAX_RECORD_BYTES

    def add_entry(
        self, elapsed_seconds: float, source: str, text: str, content: Any = None, size: int = 0
    ) -> Entry:
        """
        Create an entry, store it unless the record is full, and return it.

        :param size: The size of the content, in bytes.
        """
        entry = Entry(elapsed_seconds, source, text, content)
        if not self.is_full:
            self.entries.append(entry)
            self.size_bytes += ENTRY_OVERHEAD_BYTES + len(text) + size
        return entry

    def discard_details(self) -> None:
        """Discard the data that reports do not need."""
        self.entries = [replace(entry, content=None) for entry in self.entries[:MAX_REPORTED_ENTRIES]]
        self.requests = []
        self.holdings = {}

    def list_log_records(self, stream: str) -> list[dict[str, Any]]:
        """Return the records of ``logs``, ``stdout`` or ``stderr``."""
        return [entry.content for entry in self.entries if entry.source == stream and entry.content]

    def format_trace(self) -> Iterator[str]:
        """Yield the readable trace."""
        for entry in self.entries:
            yield f"{entry.elapsed_seconds * 1000:8.1f} ms  {entry.source:>10}  {entry.text}"


def estimate_decoded_size(data: bytes | bytearray) -> int:
    """Estimate the memory that JSON or MessagePack data uses after decoding, in bytes."""
    container_count = len(data) - len(data.translate(None, CONTAINER_MARKERS))
    return len(data) + EMPTY_CONTAINER_BYTES * container_count


def format_frame(content: Any, *, third_label: str = "error") -> str:
    """
    Format the ID, type and fields of a frame on one line.

    :param third_label: The label for the third element: ``error`` for replies or ``carrier`` for requests.
    """
    if not isinstance(content, list) or len(content) < 2:
        return _format_json_prefix(content)
    request_id, body, *extras = content
    if isinstance(body, Mapping):
        name = body.get("type", "(no type)")
        if name == "StartupDetails":
            body = _reorder_startup(body)
        fields = {key: value for key, value in body.items() if key != "type"}
        summary = f"{name} {_format_json_prefix(fields)}"
    elif body is None:
        summary = "(empty)"
    else:
        summary = _format_json_prefix(body)
    if extras and extras[0]:
        summary += f"  {third_label} {_format_json_prefix(extras[0])}"
    return f"#{request_id} {summary}"


def _reorder_startup(details: Mapping[str, Any]) -> dict[str, Any]:
    """Move the startup details that vary between runs to the front, so that they survive truncation."""
    context = details.get("ti_context")
    if not isinstance(context, Mapping):
        return dict(details)
    varying_fields = (
        "next_method",
        "next_kwargs",
        "should_retry",
        "xcom_keys_to_clear",
        "task_reschedule_count",
    )
    summary = {name: context[name] for name in (*varying_fields, "arg_bindings") if context.get(name)}
    return {
        "ti_context": {**summary, "...": "..."},
        **{key: value for key, value in details.items() if key != "ti_context"},
    }


def summarize_log_record(record: LogRecord) -> str:
    """Return a log record for a trace. An error is complete, because its cause can be in any field."""
    is_error = record.level in ("error", "critical")
    event = str(record.event)
    summary = f"{record.level}: {event if is_error else event[:_MAX_EVENT_CHARS]}"
    if record.fields:
        format_fields = format_as_json if is_error else abbreviate_value
        summary += f" {format_fields(record.fields)}"
    return summary


def dump_log_record(record: LogRecord, stream: str) -> dict[str, Any]:
    """Return a log record as the map that cases compare."""
    return {
        **record.fields,
        "event": record.event,
        "level": record.level,
        "logger": record.logger,
        "timestamp": record.timestamp,
        "stream": stream,
    }


def from_json_value(value: Any) -> Any:
    """Restore the timestamps and binary data that ``to_json_value`` converted."""
    if isinstance(value, Mapping):
        if set(value) == {"$ts"}:
            return datetime.fromisoformat(value["$ts"])
        if set(value) == {"$bin"}:
            return bytes.fromhex(value["$bin"])
        return {key: from_json_value(item) for key, item in value.items()}
    if isinstance(value, list):
        return [from_json_value(item) for item in value]
    return value


def format_as_json(value: object) -> str:
    """Format frame content as one line of JSON."""
    return json.dumps(to_json_value(value), ensure_ascii=False, default=str)


def _format_json_prefix(value: object) -> str:
    """Format the start of a value as JSON, without encoding the rest."""
    text = ""
    try:
        for part in _encoder.iterencode(value):
            text += part[: MAX_BODY_CHARS + 1]
            if len(text) > MAX_BODY_CHARS:
                break
    except TypeError:  # A key is not a string.
        text = format_as_json(value)
    if len(text) <= MAX_BODY_CHARS:
        return text
    return f"{text[:MAX_BODY_CHARS]}..."


def _make_encodable(value: object) -> object:
    json_value = to_json_value(value)
    if json_value is value:  # It has no JSON form.
        return str(value)
    return json_value


_encoder = json.JSONEncoder(ensure_ascii=False, default=_make_encodable)
