"""
Decode the log channel and process output into log records.

The log channel carries one JSON object per line. No line is dropped: invalid lines are logged as plain text,
and long lines are truncated with a marker that gives the number of missing bytes.
"""

from __future__ import annotations

import re
from datetime import datetime
from typing import Any, Literal

import msgspec

from airflow_handoff._utils.timestamps import parse_timestamp
from airflow_handoff.wire.limits import DEFAULT_MAX_LINE
from airflow_handoff.wire.lines import Line, LineDecoder

LevelName = Literal["debug", "info", "warning", "error", "critical"]

#: Airflow's log levels and their numeric values.
LEVELS: dict[LevelName, int] = {"debug": 10, "info": 20, "warning": 30, "error": 40, "critical": 50}

#: Keys reserved by logger methods and log processors. Fields with these names get a ``_`` suffix.
RESERVED = frozenset(
    {
        "_from_structlog", "_logger", "_name", "_record", "args", "event", "exc_info", "level", "logger",
        "method_name", "msg", "positional_args", "self", "stack_info", "target", "timestamp",
    }
)  # fmt: skip

_ALIASES_BY_LEVEL: dict[LevelName, str] = {
    "debug": "debug notset all trace verbose silly fine finer finest config dbg",
    "info": "info information informational notice log success http",
    "warning": "warning warn wrn",
    "error": "error err severe exception",
    "critical": "critical fatal crit alert emergency emerg panic dpanic",
}
_LEVEL_BY_ALIAS: dict[str, LevelName] = {
    alias: level for level, names in _ALIASES_BY_LEVEL.items() for alias in names.split()
}


class LogRecord(msgspec.Struct, frozen=True):
    """
    A decoded log line.

    :param event: The log message.
    :param level: The closest Airflow log level.
    :param logger: The logger name, if the program sent one.
    :param timestamp: A timezone-aware timestamp, or ``None`` if it was missing or invalid.
    :param fields: The remaining fields, safe to pass to a structlog logger as keyword arguments.
    """

    event: str
    level: LevelName = "info"
    logger: str | None = None
    timestamp: datetime | None = None
    fields: dict[str, Any] = {}  # msgspec copies it

    @property
    def number(self) -> int:
        """The level as a number, 10 to 50."""
        return LEVELS[self.level]


def nearest_level(value: Any) -> LevelName | None:
    """
    Return the closest Airflow log level for a name or number, or ``None`` if it is not recognized.

    A tie resolves to the more severe level.
    """
    if isinstance(value, str):
        name = _LEVEL_BY_ALIAS.get(value.strip().lower())
        if name is not None or not _INTEGER_PATTERN.fullmatch(value):
            return name
        value = int(value)
    if isinstance(value, (int, float)) and not isinstance(value, bool):
        return min(reversed(LEVELS), key=lambda name: abs(LEVELS[name] - value))
    return None


_INTEGER_PATTERN = re.compile(r"-?\d{1,9}")
_decode_json = msgspec.json.Decoder().decode
_encode_json = msgspec.json.Encoder(enc_hook=repr).encode
_LEVEL_FIELD_PATTERN = re.compile(rb'"level"\s*:\s*"?(\w{1,20})')


def parse_line(line: Line) -> LogRecord:
    """Parse a line from the log channel, falling back to plain text if it is invalid."""
    data, truncated_bytes = line
    if truncated_bytes:
        return _parse_truncated_line(line)
    try:
        fields = _decode_json(data)
    except (msgspec.MsgspecError, RecursionError, ValueError):
        return LogRecord(line.decode())
    if type(fields) is not dict:
        return LogRecord(line.decode())
    event = fields.pop("event", "")
    raw_level = fields.pop("level", None)
    raw_timestamp = fields.pop("timestamp", None)
    logger = fields.pop("logger", None)
    if fields and not RESERVED.isdisjoint(fields):
        for key in RESERVED & fields.keys():
            fields[_find_unused_name(key, fields)] = fields.pop(key)
    level: LevelName | None = _LEVEL_BY_ALIAS.get(raw_level) if type(raw_level) is str else None
    if level is None:
        level = _resolve_unknown_level(raw_level, fields)
    timestamp = None
    if raw_timestamp is not None:
        timestamp = parse_timestamp(raw_timestamp)
        if timestamp is None:
            _preserve_as_field(fields, "timestamp", raw_timestamp)
    if logger is not None and type(logger) is not str:
        _preserve_as_field(fields, "logger", logger)
        logger = None
    text = event if type(event) is str else _to_text(event)
    return LogRecord(text, level, logger, timestamp, fields)


def _resolve_unknown_level(value: object, fields: dict[str, Any]) -> LevelName:
    level = nearest_level(value)
    if level is None:
        _preserve_as_field(fields, "level", value)
    return level or "info"


def _parse_truncated_line(line: Line) -> LogRecord:
    match = _LEVEL_FIELD_PATTERN.search(line.data, 0, 4096)
    level = nearest_level(match[1].decode("ascii", "replace")) if match else None
    return LogRecord(line.decode(), level or "info")


def _find_unused_name(name: str, fields: dict[str, Any]) -> str:
    name += "_"
    while name in fields:
        name += "_"
    return name


def _preserve_as_field(fields: dict[str, Any], name: str, value: object) -> None:
    """Preserve an unrecognized value as a string field."""
    if value is not None:
        fields[_find_unused_name(name, fields)] = _to_text(value)


def _to_text(value: object) -> str:
    if isinstance(value, str):
        return value
    if value is None:
        return ""
    return _encode_json(value).decode()


class LogDecoder:
    """
    Decode the log channel into records.

    :param max_line: The length in bytes at which lines are truncated.
    """

    def __init__(self, max_line: int = DEFAULT_MAX_LINE) -> None:
        self._lines = LineDecoder(max_line)

    def feed(self, data: bytes | bytearray | memoryview) -> list[LogRecord]:
        """Consume bytes and return a record for each completed line."""
        return [parse_line(line) for line in self._lines.feed(data)]

    def end(self) -> list[LogRecord]:
        """Return a record for the last line if it has no trailing newline."""
        return [parse_line(line) for line in self._lines.end()]


# An uppercase level at the start of a line, optionally after a date, a time and a name in brackets. This
# covers SLF4J, java.util.logging, Go and most shell scripts.
_LEVEL_PREFIX_PATTERN = re.compile(
    r"(?:\d[\d:.,/TZ+-]{0,40}\s+){0,2}(?:\[[^\]]{1,80}\]\s+)?\[?"
    r"(TRACE|DEBUG|INFO|NOTICE|WARN|WARNING|ERROR|SEVERE|FATAL|CRITICAL|CONFIG|FINE|FINER|FINEST)\b[\]:]?(?=\s|$)"
)

# How the Python SDK writes a record that it cannot send, as in a forked child.
_SDK_RECORD_PATTERN = re.compile(
    rb"(?:DEBUG|INFO|WARNING|ERROR|CRITICAL) "
    rb'(\{"timestamp": "[^"]{27}", "level": "\w+", "logger": "[^"]*", "event": )'
)


class OutputDecoder:
    """
    Decode a program's stdout or stderr into log records.

    A line that starts with an uppercase level name is logged at that level. A record of the Python SDK is
    parsed, so that its fields are masked like those on the log channel.

    :param stream: ``stdout`` or ``stderr``. Records use the logger ``task.<stream>``.
    :param level: The level for all other lines.
    :param max_line: The length in bytes at which lines are truncated.
    """

    def __init__(self, stream: str, level: LevelName, max_line: int = DEFAULT_MAX_LINE) -> None:
        self._lines = LineDecoder(max_line)
        self._logger = f"task.{stream}"
        self._level = level

    def feed(self, data: bytes | bytearray | memoryview) -> list[LogRecord]:
        """Consume bytes and return a record for each completed line."""
        return [record for line in self._lines.feed(data) for record in self._parse_records(line)]

    def end(self) -> list[LogRecord]:
        """Return a record for the last line if it has no trailing newline."""
        return [record for line in self._lines.end() for record in self._parse_records(line)]

    def _parse_records(self, line: Line) -> list[LogRecord]:
        match = _SDK_RECORD_PATTERN.search(line.data) if b'{"timestamp": ' in line.data else None
        if match is None:
            return [self._build_record(line)]
        record = parse_line(Line(line.data[match.start(1) :], line.truncated_bytes))
        if unfinished_text := line.data[: match.start()]:  # For example, a progress bar.
            return [self._build_record(Line(unfinished_text, 0)), record]
        return [record]

    def _build_record(self, line: Line) -> LogRecord:
        text = line.decode()
        match = _LEVEL_PREFIX_PATTERN.match(text)
        level = nearest_level(match[1]) if match else None
        return LogRecord(text, level or self._level, self._logger)
