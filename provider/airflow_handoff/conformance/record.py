"""Record the events of one program run with their timing."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timezone
from typing import Any

from airflow_handoff.wire.logs import LogRecord
from airflow_handoff.wire.readable import plain

#: The number of characters of a message body to show in a trace.
SHOWN = 300
#: The maximum size of a record and the fixed overhead of an entry, in bytes.
MOST = 64 * 1024 * 1024
ENTRY = 1000
#: The bytes that start a list or map in JSON and MessagePack, and the memory used by an empty one.
CONTAINERS = b"[{" + bytes([*range(0x80, 0xA0), *range(0xDC, 0xE0)])
CONTAINER = 64
#: The number of entries retained for reports after a case is evaluated.
REPORTED = 500


@dataclass(frozen=True)
class Entry:
    """
    A recorded event.

    :param at: Seconds since the launch.
    :param source: ``task``, ``supervisor``, ``logs``, ``stdout``, ``stderr`` or ``kit`` (the test suite).
    :param text: A one-line description.
    :param content: The content of a frame or the fields of a log record.
    """

    at: float
    source: str
    text: str
    content: Any = None


@dataclass
class Record:
    """
    Everything that a process sent and received, up to a size limit.

    :param entries: The events, in the order observed.
    :param requests: The request bodies, in order, as Airflow would parse them.
    :param dropped: The reason for the first log line that Airflow would drop.
    :param exit_code: The exit code, negative for a signal or ``None`` if unknown.
    :param exited_at: The exit time, in seconds since the launch.
    :param settled_at: When the terminal message was acknowledged or the signal was sent.
    :param logs_ended_at: When the log channel closed.
    :param broken: The protocol violations, in order.
    :param stopped: Whether the suite terminated the process, which makes the exit code meaningless.
    :param startup_failed: The reason that the program never connected.
    :param report: The body of the accepted terminal message, if any.
    :param created: A time just before the launch.
    """

    entries: list[Entry] = field(default_factory=list)
    exit_code: int | None = None
    exited_at: float | None = None
    settled_at: float | None = None
    logs_ended_at: float | None = None
    broken: list[str] = field(default_factory=list)
    stopped: bool = False
    startup_failed: str | None = None
    report: dict[str, Any] | None = None
    holdings: dict[str, Any] = field(default_factory=dict)
    requests: list[Any] = field(default_factory=list)
    dropped: str | None = None
    size: int = 0
    created: datetime = field(default_factory=lambda: datetime.now(timezone.utc))

    @property
    def full(self) -> bool:
        """Whether the size limit has been reached."""
        return self.size > MOST

    def add(
        self, elapsed_seconds: float, source: str, text: str, content: Any = None, size: int = 0
    ) -> Entry:
        """
        Create an entry, store it unless the record is full, and return it.

        :param size: The size of the content, in bytes.
        """
        entry = Entry(elapsed_seconds, source, text, content)
        if not self.full:
            self.entries.append(entry)
            self.size += ENTRY + len(text) + size
        return entry

    def shorten(self) -> None:
        """Discard the data that reports do not need."""
        self.entries = [replace(entry, content=None) for entry in self.entries[:REPORTED]]
        self.requests = []
        self.holdings = {}

    def logs(self, stream: str) -> list[dict[str, Any]]:
        """Return the records of ``logs``, ``stdout`` or ``stderr``."""
        return [entry.content for entry in self.entries if entry.source == stream and entry.content]

    def lines(self) -> Iterator[str]:
        """Yield the readable trace."""
        for entry in self.entries:
            yield f"{entry.at * 1000:8.1f} ms  {entry.source:>10}  {entry.text}"


def decoded_size(data: bytes | bytearray) -> int:
    """Estimate the memory that JSON or MessagePack data uses after decoding, in bytes."""
    container_count = len(data) - len(data.translate(None, CONTAINERS))
    return len(data) + CONTAINER * container_count


def frame_text(content: Any, *, third: str = "error") -> str:
    """
    Format the ID, type and fields of a frame on one line.

    :param third: The label for the third element: ``error`` for replies or ``carrier`` for requests.
    """
    if not isinstance(content, list) or len(content) < 2:
        return _shown(content)
    request_id, body, *extras = content
    if isinstance(body, Mapping):
        name = body.get("type", "(no type)")
        if name == "StartupDetails":
            body = _reorder_startup(body)
        fields = {key: value for key, value in body.items() if key != "type"}
        summary = f"{name} {_shown(fields)}"
    elif body is None:
        summary = "(empty)"
    else:
        summary = _shown(body)
    if extras and extras[0]:
        summary += f"  {third} {_shown(extras[0])}"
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


def log_fields(record: LogRecord, stream: str) -> dict[str, Any]:
    """Return a log record as the map that cases compare."""
    return {
        **record.fields,
        "event": record.event,
        "level": record.level,
        "logger": record.logger,
        "timestamp": record.timestamp,
        "stream": stream,
    }


def revived(value: Any) -> Any:
    """Restore the timestamps and binary data that ``to_json_value`` converted."""
    if isinstance(value, Mapping):
        if set(value) == {"$ts"}:
            return datetime.fromisoformat(value["$ts"])
        if set(value) == {"$bin"}:
            return bytes.fromhex(value["$bin"])
        return {key: revived(item) for key, item in value.items()}
    if isinstance(value, list):
        return [revived(item) for item in value]
    return value


def to_json(value: object) -> str:
    """Format frame content as one line of JSON."""
    return json.dumps(plain(value), ensure_ascii=False, default=str)


def _shown(value: object) -> str:
    """Format the start of a value as JSON, without encoding the rest."""
    text = ""
    try:
        for part in _encoder.iterencode(value):
            text += part[: SHOWN + 1]
            if len(text) > SHOWN:
                break
    except TypeError:  # A key is not a string.
        text = to_json(value)
    if len(text) <= SHOWN:
        return text
    return f"{text[:SHOWN]}..."


def _encodable(value: object) -> object:
    json_value = plain(value)
    if json_value is value:  # It has no JSON form.
        return str(value)
    return json_value


_encoder = json.JSONEncoder(ensure_ascii=False, default=_encodable)
