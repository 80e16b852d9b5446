"""Compare actual values with the expectations of a conformance case."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from itertools import takewhile
from typing import Any

import msgspec

_MAX_VALUE_CHARS = 200
#: Tolerance for ``$moment``. It is smaller than any difference between time zones.
TIMESTAMP_TOLERANCE = timedelta(minutes=14)


def describe_mismatch(expected: Any, actual: Any, path: str = "") -> str | None:
    """
    Describe the first difference between ``actual`` and ``expected``, or return ``None``.

    Maps are compared on the expected keys only, and a missing key equals null. Lists must match completely.
    A map with a single ``$`` key is a matcher: ``$any``, ``$absent``, ``$matches`` (regular expression
    search), ``$in``, ``$seconds`` (a duration), ``$moment`` (a timezone-aware timestamp close to now),
    ``$length``, ``$has`` or ``$lacks`` (list items), ``$contains`` (a substring), ``$keys`` (of a map),
    ``$either`` (a list of expectations), ``$includes`` (expectations for items in any order), or
    ``$sent`` (exactly this value, with the same keys). 5.0 does not
    match 5, because Python does not accept a float as a length.
    """
    if isinstance(expected, Mapping) and "$sent" in expected:
        return describe_change(expected["$sent"], actual, path or "value")
    if isinstance(expected, Mapping) and "$includes" in expected:
        return _describe_missing_item(expected["$includes"], actual, path)
    if isinstance(expected, list) and isinstance(actual, (list, tuple)):
        return _describe_list_mismatch(expected, actual, path)
    if not isinstance(expected, Mapping):
        needs_same_type = isinstance(expected, int) or isinstance(actual, bool)
        is_match = expected == actual and (type(actual) is type(expected) or not needs_same_type)
    elif len(expected) == 1 and (name := next(iter(expected))).startswith("$"):
        is_match = _MATCHERS[name](expected[name], actual)
    else:
        return _describe_map_mismatch(expected, actual, path)
    if is_match:
        return None
    return f"{path or 'value'}: expected {abbreviate_value(expected)}, got {abbreviate_value(actual)}"


def describe_change(sent: object, received: object, path: str) -> str | None:
    """Describe the first part of a value that did not come back unchanged, or return ``None``."""
    if isinstance(sent, dict) and isinstance(received, dict) and sent.keys() == received.keys():
        changes = (describe_change(sent[key], received[key], f"{path}.{key}") for key in sent)
        return next(filter(None, changes), None)
    if isinstance(sent, list) and isinstance(received, list) and len(sent) == len(received):
        changes = (
            describe_change(item, received[index], f"{path}[{index}]") for index, item in enumerate(sent)
        )
        return next(filter(None, changes), None)
    if not isinstance(sent, (dict, list)) and describe_mismatch(sent, received) is None:
        return None
    if isinstance(sent, str) and isinstance(received, str):
        equal_pairs = takewhile(lambda pair: pair[0] == pair[1], zip(sent, received, strict=False))
        prefix_length = len(list(equal_pairs))
        sent_tail = sent[prefix_length:]
        received_tail = received[prefix_length:]
        location = f"{path}, after {prefix_length} characters"
        if not (sent_tail[:1] + received_tail[:1]).isascii():  # They may look alike.
            return f"{location}: sent {sent_tail[:10]!a}, got {received_tail[:10]!a}"
        if prefix_length > _MAX_VALUE_CHARS // 2:  # The difference would be cut off.
            return f"{location}: sent {abbreviate_value(sent_tail)}, got {abbreviate_value(received_tail)}"
    return f"{path}: sent {abbreviate_value(sent)}, got {abbreviate_value(received)}"


def _describe_map_mismatch(expected: Mapping[str, Any], actual: Any, path: str) -> str | None:
    if not isinstance(actual, Mapping):
        return f"{path or 'value'}: expected a map, got {abbreviate_value(actual)}"
    for key, value in expected.items():
        if isinstance(value, Mapping) and "$absent" in value and actual.get(key) is None:
            continue
        key_path = f"{path}.{key}" if path else str(key)
        if problem := describe_mismatch(value, actual.get(key), key_path):
            return problem
    return None


def _describe_list_mismatch(expected: Sequence[Any], actual: Sequence[Any], path: str) -> str | None:
    if len(expected) != len(actual):
        location = path or "value"
        return f"{location}: expected {len(expected)} items, got {len(actual)}: {abbreviate_value(actual)}"
    for index, (expected_item, item) in enumerate(zip(expected, actual, strict=True)):
        if problem := describe_mismatch(expected_item, item, f"{path}[{index}]"):
            return problem
    return None


def _describe_missing_item(expected: Sequence[Any], actual: Any, path: str) -> str | None:
    if not isinstance(actual, list) or not actual:
        return f"{path}: expected a list with items, got {abbreviate_value(actual)}"
    for pattern in expected:
        reasons = [describe_mismatch(pattern, item, f"{path}[{index}]") for index, item in enumerate(actual)]
        if all(reasons):  # The item with the right ID is the closest.
            return min(map(str, reasons), key=lambda reason: "_id: " in reason)
    return None


def find_first_unmet(expected: Sequence[Any], actual: Sequence[Any]) -> tuple[int, str] | None:
    """Match expectations in order, and return the index and closest mismatch of the first unmet one."""
    position = 0
    for index, expected_item in enumerate(expected):
        reasons = []
        for offset, item in enumerate(actual[position:]):
            reason = describe_mismatch(expected_item, item)
            if reason is None:
                position += offset + 1
                break
            reasons.append(reason)
        else:
            return index, _choose_closest_mismatch(reasons)
    return None


def _choose_closest_mismatch(reasons: Sequence[str]) -> str:
    """Prefer an item with the right type or event, and among those one with the right key."""
    near_misses = [reason for reason in reasons if not reason.startswith(("type:", "event:"))]
    if near_misses:
        return min(near_misses, key=lambda reason: reason.startswith("key:"))
    event_mismatches = [reason for reason in reasons if reason.startswith("event:")]
    if event_mismatches:
        return event_mismatches[-1]
    return "nothing similar was received"


def abbreviate_value(value: object) -> str:
    """Format a value as one line of JSON, truncated if it is long."""
    text = json.dumps(value, ensure_ascii=False, default=str).replace('{"$any": 1}', "(anything)")
    if len(text) <= _MAX_VALUE_CHARS:
        return text
    return f"{text[:_MAX_VALUE_CHARS]}... ({len(text)} characters)"


def _parse_seconds(value: object) -> float | None:
    if isinstance(value, bool):
        return None
    if isinstance(value, (int, float)):
        return float(value)
    try:
        return msgspec.convert(value, timedelta).total_seconds()
    except msgspec.ValidationError:
        return None


def _is_recent(value: object) -> bool:
    if not isinstance(value, datetime) or value.tzinfo is None:
        return False
    return abs(datetime.now(UTC) - value) < TIMESTAMP_TOLERANCE


_MATCHERS: Mapping[str, Callable[[Any, Any], bool]] = {
    "$any": lambda _, actual: actual is not None,
    "$absent": lambda _, actual: actual is None,
    "$matches": lambda pattern, actual: isinstance(actual, str) and re.search(pattern, actual) is not None,
    "$contains": lambda text, actual: isinstance(actual, str) and text in actual,
    "$either": lambda patterns, actual: any(
        describe_mismatch(pattern, actual) is None for pattern in patterns
    ),
    "$keys": lambda keys, actual: isinstance(actual, dict) and all(key in actual for key in keys),
    "$in": lambda choices, actual: actual in choices,
    "$seconds": lambda seconds, actual: _parse_seconds(actual) == seconds,
    "$moment": lambda _, actual: _is_recent(actual),
    "$has": lambda items, actual: isinstance(actual, list) and all(item in actual for item in items),
    "$lacks": lambda items, actual: isinstance(actual, list) and not any(item in actual for item in items),
    "$length": lambda length, actual: isinstance(actual, (list, str, dict)) and len(actual) == length,
}
