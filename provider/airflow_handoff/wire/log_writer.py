"""Filter and encode log records on the runtime side of the log channel."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

import msgspec

from airflow_handoff.wire.logs import LEVELS, LevelName, nearest_level

_RESERVED_KEYS = frozenset({"event", "level", "logger", "timestamp"})
_encode_json = msgspec.json.Encoder(enc_hook=repr, decimal_format="string").encode


def encode_record(
    event: str,
    level: LevelName = "info",
    *,
    logger: str | None = None,
    timestamp: datetime | None = None,
    fields: Mapping[str, Any] | None = None,
) -> bytes:
    """
    Encode a log record as one line, including the newline.

    Values that are not JSON serializable are sent as their ``repr``.

    :param timestamp: A timezone-aware timestamp, omitted if ``None``.
    :param fields: Additional fields. Reserved keys get a ``_`` suffix.
    """
    record: dict[str, Any] = {"event": event, "level": level}
    if logger is not None:
        record["logger"] = logger
    if timestamp is not None:
        record["timestamp"] = timestamp
    for key, value in (fields or {}).items():
        name = f"{key}_" if key in _RESERVED_KEYS else str(key)
        record[name] = value
    try:
        return _encode_json(record) + b"\n"
    except (TypeError, ValueError, OverflowError, RecursionError):
        return _encode_json({key: _to_encodable_text(value) for key, value in record.items()}) + b"\n"


def _to_encodable_text(value: object) -> str:
    text = value if isinstance(value, str) else repr(value)
    return text.encode("utf-8", "backslashreplace").decode()


@dataclass(frozen=True)
class Threshold:
    """
    The log levels that determine which records a runtime sends.

    :param level: The minimum numeric level.
    :param loggers: Minimum levels by logger name. The most specific name applies.
    """

    level: int = LEVELS["info"]
    loggers: Mapping[str, int] = field(default_factory=dict)

    @classmethod
    def from_environ(cls, environ: Mapping[str, str]) -> Threshold:
        """
        Read ``AIRFLOW__LOGGING__LOGGING_LEVEL`` and ``AIRFLOW__LOGGING__NAMESPACE_LEVELS``.

        Invalid values are ignored.
        """
        root_level = _parse_level(environ.get("AIRFLOW__LOGGING__LOGGING_LEVEL", ""))
        if root_level is None:
            root_level = LEVELS["info"]
        loggers = {}
        for assignment in re.split(r"[\s,]+", environ.get("AIRFLOW__LOGGING__NAMESPACE_LEVELS", "")):
            name, equals, level = assignment.partition("=")
            level_number = _parse_level(level)
            if name and equals and level_number is not None:
                loggers[name] = level_number
        return cls(root_level, loggers)

    def sends(self, level: LevelName | int, logger: str | None = None) -> bool:
        """Return whether a record with this level and logger should be sent."""
        level_number = level if isinstance(level, int) else LEVELS[level]
        name = logger or ""
        while name:
            if name in self.loggers:
                return level_number >= self.loggers[name]
            name = name.rpartition(".")[0]
        return level_number >= self.level


def _parse_level(text: str) -> int | None:
    if text.strip().lower() == "notset":
        return 0
    name = nearest_level(text)
    return None if name is None else LEVELS[name]
