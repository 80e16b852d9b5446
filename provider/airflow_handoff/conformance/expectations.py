"""Compares the record of a run with the expectations of a case."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from typing import Any

from airflow_handoff.conformance.case import Expected
from airflow_handoff.conformance.match import (
    abbreviate_value,
    describe_change,
    describe_mismatch,
    find_first_unmet,
)
from airflow_handoff.conformance.record import RunRecord
from airflow_handoff.wire.ending import TERMINAL_TYPE_NAMES

_STREAMS = ("logs", "stdout", "stderr")
#: Allows for timestamps that are rounded to seconds, and for small adjustments of the clock.
_CLOCK_TOLERANCE = timedelta(seconds=5)


def list_unmet_expectations(expected: Expected, record: RunRecord) -> list[str]:
    """Return one line for each unmet expectation, most informative first."""
    return list(_check_expectations(expected, record))


def _check_expectations(expected: Expected, record: RunRecord) -> Iterator[str]:
    if record.startup_failure:
        yield record.startup_failure
    yield from record.violations
    yield from _check_messages(expected, record)
    yield from _check_terminal_message(expected, record)
    for stream in _STREAMS:
        yield from _check_logs(expected, record, stream)
    if expected.logs_preserve:
        yield from _check_logged_text(expected.logs_preserve, record)
    for key, value in expected.holdings.items():
        difference = describe_mismatch(value, record.holdings.get(key), key)
        if difference:
            yield f"after the run, {difference}"
    yield from _check_exit(expected, record)


def _check_messages(expected: Expected, record: RunRecord) -> Iterator[str]:
    requests = record.requests
    first_unmet = find_first_unmet(expected.messages, requests)
    if first_unmet:
        index, reason = first_unmet
        yield f"message {index + 1}, {abbreviate_value(expected.messages[index])}, was not received: {reason}"
    for pattern in expected.never:
        forbidden_message = next(
            (body for body in requests if describe_mismatch(pattern, body) is None), None
        )
        if forbidden_message:
            actual = abbreviate_value(forbidden_message)
            yield f"expected no message like {abbreviate_value(pattern)}, got {actual}"
    counts = Counter(body.get("type") for body in requests if isinstance(body, dict))
    for name, expected_count in expected.count.items():
        if counts[name] != expected_count:
            yield f"expected {expected_count} {name} messages, got {counts[name]}"


def _check_terminal_message(expected: Expected, record: RunRecord) -> Iterator[str]:
    if expected.end == "any":
        return
    terminal_messages = [
        body for body in record.requests if isinstance(body, dict) and body.get("type") in TERMINAL_TYPE_NAMES
    ]
    if expected.end == "none":
        if terminal_messages:
            yield f"expected no terminal message, got {abbreviate_value(terminal_messages[-1])}"
    elif not terminal_messages:
        yield f"the task sent no terminal message; expected {abbreviate_value(expected.end)}"
    else:
        difference = describe_mismatch(expected.end, terminal_messages[-1])
        if difference:
            yield f"wrong terminal message: {difference}"
        else:
            yield from _check_end_times(expected, terminal_messages[-1], record.created_at)


def _check_end_times(expected: Expected, message: dict[str, Any], launched_at: datetime) -> Iterator[str]:
    for field, seconds in expected.end_times.items():
        earliest = launched_at + timedelta(seconds=seconds) - _CLOCK_TOLERANCE
        latest = datetime.now(UTC) + timedelta(seconds=seconds) + _CLOCK_TOLERANCE
        value = message.get(field)
        if not isinstance(value, datetime) or not earliest <= value <= latest:
            yield f"wrong terminal message: {field}: expected a time from {earliest} to {latest}, got {value}"


def _check_logged_text(text: str, record: RunRecord) -> Iterator[str]:
    first_word = text.split()[0]
    pending_values: list[Any] = record.list_log_records("logs")
    while pending_values:
        value = pending_values.pop()
        if isinstance(value, dict):
            pending_values.extend(value.values())
        elif isinstance(value, list):
            pending_values.extend(value)
        elif isinstance(value, str) and first_word in value and text not in value:
            yield f"in the log, {describe_change(text, value[value.index(first_word) :], 'the message')}"
            return


def _check_logs(expected: Expected, record: RunRecord, stream: str) -> Iterator[str]:
    printed_text = "\n".join(entry.text for entry in record.entries if entry.source in ("stdout", "stderr"))
    expected_records = [
        {key: value for key, value in entry.items() if key != "or_printed"}
        for entry in expected.logs
        if entry.get("stream", "logs") == stream
        and not (entry.get("or_printed") and entry["event"] in printed_text)
    ]
    log_records = record.list_log_records(stream)
    first_unmet = find_first_unmet(expected_records, log_records)
    if first_unmet:
        index, reason = first_unmet
        if stream == "logs" and record.dropped_line_reason:
            yield f"Airflow would drop a log line: {record.dropped_line_reason}"
        yield f"the record {abbreviate_value(expected_records[index])} was not received on {stream}: {reason}"
    for pattern in expected.never_logs:
        forbidden_record = next(
            (entry for entry in log_records if describe_mismatch(pattern, entry) is None), None
        )
        if forbidden_record:
            actual = abbreviate_value(forbidden_record["event"])
            yield f"expected no record like {abbreviate_value(pattern)}, got {actual}"


def _check_exit(expected: Expected, record: RunRecord) -> Iterator[str]:
    exit_code = record.exit_code
    if record.startup_failure:
        return
    if expected.exit == "zero" and exit_code != 0 and not record.was_terminated:
        yield f"expected exit code 0, got {exit_code}"
    if expected.exit == "nonzero" and exit_code == 0 and not record.was_terminated:
        yield "expected a non-zero exit code, got 0"
    if expected.exit == "failure" and exit_code == 0 and not (record.report or record.was_terminated):
        yield "expected a terminal message or a non-zero exit code, got neither"
    if record.settled_at is None or record.exited_at is None:
        return
    exit_delay = record.exited_at - record.settled_at
    if expected.exits_within is not None and exit_delay > expected.exits_within:
        yield f"the process must exit within {expected.exits_within:g} s, but took {exit_delay:.1f} s"
    if expected.logs_stay_open and (record.logs_ended_at or 0.0) < record.settled_at:
        yield "the log socket was closed before the reply to the last message"
