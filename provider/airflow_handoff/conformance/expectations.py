"""Compares the record of a run with the expectations of a case."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from datetime import datetime, timedelta, timezone
from typing import Any

from airflow_handoff.conformance.case import Expected
from airflow_handoff.conformance.match import describe_change, mismatch, missing_from, short
from airflow_handoff.conformance.record import Record
from airflow_handoff.wire.requests import TERMINAL

_TERMINAL = frozenset(message.__name__ for message in TERMINAL)
_STREAMS = ("logs", "stdout", "stderr")
#: Allows for timestamps that are rounded to seconds, and for small adjustments of the clock.
_CLOCK_TOLERANCE = timedelta(seconds=5)


def problems(expected: Expected, record: Record) -> list[str]:
    """Return one line for each unmet expectation, most informative first."""
    return list(_problems(expected, record))


def _problems(expected: Expected, record: Record) -> Iterator[str]:
    if record.startup_failed:
        yield record.startup_failed
    yield from record.broken
    yield from _messages(expected, record)
    yield from _end(expected, record)
    for stream in _STREAMS:
        yield from _logs(expected, record, stream)
    if expected.logs_preserve:
        yield from _check_logged_text(expected.logs_preserve, record)
    for key, value in expected.holdings.items():
        wrong = mismatch(value, record.holdings.get(key), key)
        if wrong:
            yield f"after the run, {wrong}"
    yield from _exit(expected, record)


def _messages(expected: Expected, record: Record) -> Iterator[str]:
    requests = record.requests
    missing = missing_from(expected.messages, requests)
    if missing:
        index, reason = missing
        yield f"message {index + 1}, {short(expected.messages[index])}, was not received: {reason}"
    for unwanted in expected.never:
        found = next((body for body in requests if mismatch(unwanted, body) is None), None)
        if found:
            yield f"expected no message like {short(unwanted)}, got {short(found)}"
    counted = Counter(body.get("type") for body in requests if isinstance(body, dict))
    for name, times in expected.count.items():
        if counted[name] != times:
            yield f"expected {times} {name} messages, got {counted[name]}"


def _end(expected: Expected, record: Record) -> Iterator[str]:
    if expected.end == "any":
        return
    sent = [body for body in record.requests if isinstance(body, dict) and body.get("type") in _TERMINAL]
    if expected.end == "none":
        if sent:
            yield f"expected no terminal message, got {short(sent[-1])}"
    elif not sent:
        yield f"the task sent no terminal message; expected {short(expected.end)}"
    else:
        wrong = mismatch(expected.end, sent[-1])
        if wrong:
            yield f"wrong terminal message: {wrong}"
        else:
            yield from _check_end_times(expected, sent[-1], record.created)


def _check_end_times(expected: Expected, message: dict[str, Any], launched: datetime) -> Iterator[str]:
    for field, seconds in expected.end_times.items():
        earliest = launched + timedelta(seconds=seconds) - _CLOCK_TOLERANCE
        latest = datetime.now(timezone.utc) + timedelta(seconds=seconds) + _CLOCK_TOLERANCE
        value = message.get(field)
        if not isinstance(value, datetime) or not earliest <= value <= latest:
            yield f"wrong terminal message: {field}: expected a time from {earliest} to {latest}, got {value}"


def _check_logged_text(text: str, record: Record) -> Iterator[str]:
    first_word = text.split()[0]
    remaining: list[Any] = record.logs("logs")
    while remaining:
        value = remaining.pop()
        if isinstance(value, dict):
            remaining.extend(value.values())
        elif isinstance(value, list):
            remaining.extend(value)
        elif isinstance(value, str) and first_word in value and text not in value:
            yield f"in the log, {describe_change(text, value[value.index(first_word) :], 'the message')}"
            return


def _logs(expected: Expected, record: Record, stream: str) -> Iterator[str]:
    wanted = [entry for entry in expected.logs if entry.get("stream", "logs") == stream]
    found = record.logs(stream)
    missing = missing_from(wanted, found)
    if missing:
        index, reason = missing
        if stream == "logs" and record.dropped:
            yield f"Airflow would drop a log line: {record.dropped}"
        yield f"the record {short(wanted[index])} was not received on {stream}: {reason}"
    for unwanted in expected.never_logs:
        received = next((entry for entry in found if mismatch(unwanted, entry) is None), None)
        if received:
            yield f"expected no record like {short(unwanted)}, got {short(received['event'])}"


def _exit(expected: Expected, record: Record) -> Iterator[str]:
    code = record.exit_code
    if record.startup_failed:
        return
    if expected.exit == "zero" and code != 0 and not record.stopped:
        yield f"expected exit code 0, got {code}"
    if expected.exit == "nonzero" and code == 0 and not record.stopped:
        yield "expected a non-zero exit code, got 0"
    if record.settled_at is None or record.exited_at is None:
        return
    lingered = record.exited_at - record.settled_at
    if expected.exits_within is not None and lingered > expected.exits_within:
        yield f"the process must exit within {expected.exits_within:g} s, but took {lingered:.1f} s"
    if expected.logs_stay_open and (record.logs_ended_at or 0.0) < record.settled_at:
        yield "the log socket was closed before the reply to the last message"
