"""
Parse messages and log lines as Airflow's supervisor does, which is stricter than Handoff's.

If Airflow 3.3 and 3.4 differ, the stricter behavior applies.
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import Any

import msgspec

from airflow_handoff._utils.timestamps import parse_timestamp
from airflow_handoff.wire.lines import Line
from airflow_handoff.wire.logs import LevelName, LogRecord
from airflow_handoff.wire.messages import InvalidMessage, parse_request
from airflow_handoff.wire.values import Request

#: The structlog level names, except ``notset``, which Airflow drops.
_LEVELS: Mapping[str, LevelName] = {
    "debug": "debug", "info": "info", "warn": "warning", "warning": "warning", "error": "error",
    "exception": "error", "critical": "critical",
}  # fmt: skip
#: Field names that collide with parameters of Airflow's logging functions.
_RESERVED_FIELDS = frozenset({"msg", "target", "self", "method_name", "positional_args"})
#: Airflow's models interpret larger numbers as milliseconds and smaller ones as seconds.
_MAX_EPOCH_SECONDS = 2e10


class DroppedLine(ValueError):
    """
    Raised for a line that would not reach the task log.

    :param fatal: Whether the line would also crash the supervisor and fail the task.
    """

    def __init__(self, reason: str, *, fatal: bool = False) -> None:
        super().__init__(reason)
        self.fatal = fatal


def parse_log_line(line: Line) -> LogRecord:
    """
    Parse a line from the log channel.

    :raises DroppedLine: If Airflow would drop the line.
    """
    if line.truncated_bytes:
        raise DroppedLine(f"the line exceeds the test suite's limit of {len(line.data)} bytes")
    try:
        fields = msgspec.json.decode(line.data)
    except (msgspec.DecodeError, RecursionError) as error:
        raise DroppedLine(f"each line must be one JSON object in UTF-8: {error}") from None
    if not isinstance(fields, dict):
        raise DroppedLine("each line must be a JSON object", fatal=True)
    if "level" not in fields:
        raise DroppedLine("the key `level` is missing", fatal=True)
    level = fields.pop("level")
    if not isinstance(level, str) or level not in _LEVELS:
        level_names = ", ".join(_LEVELS)
        fatal = isinstance(level, (list, dict))
        raise DroppedLine(f"`level` must be one of {level_names}, got {level!r}", fatal=fatal)
    reserved_names = _RESERVED_FIELDS & fields.keys()
    if reserved_names:
        raise DroppedLine(
            f"the field name {min(reserved_names)!r} is reserved; put the message in `event`", fatal=True
        )
    timestamp = _parse_timestamp(fields.pop("timestamp", None))
    event = fields.pop("event", None) or ""
    logger = fields.pop("logger", None)
    return LogRecord(event, _LEVELS[level], logger, timestamp, fields)


def _parse_timestamp(value: object) -> datetime | None:
    if not value:
        return None
    timestamp = parse_timestamp(value)
    if timestamp is None:
        reason = f"`timestamp` must be a string such as 2026-11-30T10:00:00Z, got {value!r}"
        raise DroppedLine(reason, fatal=True)
    return timestamp


class DagFileParsingResult(Request, frozen=True, kw_only=True):
    """The Dags that a program reports to the Dag processor. Tasks must not send this message."""

    fileloc: str
    serialized_dags: list[dict[str, Any]]
    import_errors: dict[str, str] | None = None


def parse_dag_parsing_result(body: Any) -> Request:
    """
    Parse a message to the Dag processor.

    :raises InvalidMessage: If it is not a ``DagFileParsingResult``.
    """
    try:
        return msgspec.convert(body, DagFileParsingResult)
    except msgspec.ValidationError as error:
        name = body.get("type") if isinstance(body, dict) else None
        raise InvalidMessage(name, f"expected DagFileParsingResult: {error}", 422) from error


def parse_task_request(body: Any) -> Request:
    """
    Parse a request, accepting numeric timestamps in seconds or milliseconds.

    :raises InvalidMessage: If Airflow would drop the request without replying.
    """
    if not isinstance(body, dict):
        return parse_request(body)
    body_in_seconds = dict(body)
    for key, value in body.items():
        is_numeric_date = str(key).endswith("_date") and type(value) in (int, float)
        if is_numeric_date and abs(value) > _MAX_EPOCH_SECONDS:
            body_in_seconds[key] = value / 1000
    return parse_request(body_in_seconds)


def coerce_request_body(body: Any) -> Any:
    """Coerce a request body as Airflow's models do, for example from "3" to 3."""
    try:
        message = parse_task_request(body)
    except InvalidMessage:
        return body
    coerced_fields = msgspec.to_builtins(message, builtin_types=(datetime, timedelta))
    if body["type"] == "SkipDownstreamTasks":  # A pair with the map index -1 names an unmapped task.
        tasks = coerced_fields["tasks"]
        coerced_fields["tasks"] = [task[0] if list(task[1:]) == [-1] else task for task in tasks]
    return {key: coerced_fields.get(key, value) for key, value in body.items()}
