"""Compare actual values with the expectations of a conformance case."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime, timedelta, timezone
from os.path import commonprefix
from typing import Any

import msgspec

_LONGEST = 200
#: Tolerance for ``$moment``. It is smaller than any difference between time zones.
NOW = timedelta(minutes=14)


def mismatch(expected: Any, found: Any, path: str = "") -> str | None:
    """
    Describe the first difference between ``found`` and ``expected``, or return ``None``.

    Maps are compared on the expected keys only, and a missing key equals null. Lists must match completely.
    A map with a single ``$`` key is a matcher: ``$any``, ``$absent``, ``$matches`` (regular expression
    search), ``$in``, ``$seconds`` (a duration), ``$moment`` (a timezone-aware timestamp close to now),
    ``$length``, ``$has`` or ``$lacks`` (list items), ``$contains`` (a substring), ``$keys`` (of a map),
    ``$either`` (a list of expectations), or ``$sent`` (exactly this value, with the same keys). 5.0 does not
    match 5, because Python does not accept a float as a length.
    """
    if isinstance(expected, Mapping) and "$sent" in expected:
        return describe_change(expected["$sent"], found, path or "value")
    if isinstance(expected, list) and isinstance(found, (list, tuple)):
        return _list_mismatch(expected, found, path)
    if not isinstance(expected, Mapping):
        exact = isinstance(expected, int) or isinstance(found, bool)
        same = expected == found and (type(found) is type(expected) or not exact)
    elif len(expected) == 1 and (name := next(iter(expected))).startswith("$"):
        same = _MATCHERS[name](expected[name], found)
    else:
        return _map_mismatch(expected, found, path)
    return None if same else f"{path or 'value'}: expected {short(expected)}, got {short(found)}"


def describe_change(sent: Any, received: Any, path: str) -> str | None:
    """Describe the first part of a value that did not come back unchanged, or return ``None``."""
    if isinstance(sent, dict) and isinstance(received, dict) and sent.keys() == received.keys():
        changes = (describe_change(sent[key], received[key], f"{path}.{key}") for key in sent)
        return next(filter(None, changes), None)
    if isinstance(sent, list) and isinstance(received, list) and len(sent) == len(received):
        changes = (describe_change(item, received[n], f"{path}[{n}]") for n, item in enumerate(sent))
        return next(filter(None, changes), None)
    if not isinstance(sent, (dict, list)) and mismatch(sent, received) is None:
        return None
    if isinstance(sent, str) and isinstance(received, str):
        same = len(commonprefix([sent, received]))  # noqa: RUF071  # These are not paths.
        if not (sent[same : same + 1] + received[same : same + 1]).isascii():  # They may look alike.
            part = slice(same, same + 10)
            return f"{path}, after {same} characters: sent {sent[part]!a}, got {received[part]!a}"
        if same > _LONGEST // 2:  # The difference would be cut off.
            return f"{path}, after {same} characters: sent {short(sent[same:])}, got {short(received[same:])}"
    return f"{path}: sent {short(sent)}, got {short(received)}"


def _map_mismatch(expected: Mapping[str, Any], found: Any, path: str) -> str | None:
    if not isinstance(found, Mapping):
        return f"{path or 'value'}: expected a map, got {short(found)}"
    for key, value in expected.items():
        if isinstance(value, Mapping) and "$absent" in value and found.get(key) is None:
            continue
        if problem := mismatch(value, found.get(key), f"{path}.{key}" if path else str(key)):
            return problem
    return None


def _list_mismatch(expected: Sequence[Any], found: Sequence[Any], path: str) -> str | None:
    if len(expected) != len(found):
        return f"{path or 'value'}: expected {len(expected)} items, got {len(found)}: {short(found)}"
    for index, (wanted, item) in enumerate(zip(expected, found, strict=True)):
        if problem := mismatch(wanted, item, f"{path}[{index}]"):
            return problem
    return None


def missing_from(
    expected: Sequence[Any], found: Sequence[Any], differs: Callable[[Any, Any], str | None] = mismatch
) -> tuple[int, str] | None:
    """
    Match expectations in order, and return the index and closest mismatch of the first unmet one.

    :param differs: Compares one expectation with one item.
    """
    position = 0
    for index, wanted in enumerate(expected):
        reasons = []
        for offset, item in enumerate(found[position:]):
            reason = differs(wanted, item)
            if reason is None:
                position += offset + 1
                break
            reasons.append(reason)
        else:
            like = [r for r in reasons if not r.startswith(("type:", "event:"))]
            like.sort(key=lambda text: text.startswith("key:"))  # Prefer a message with the right key.
            named = [r for r in reasons if r.startswith("event:")]
            return index, (like or named[-1:] or ["nothing similar was received"])[0]
    return None


def short(value: Any) -> str:
    """Format a value as one line of JSON, truncated if it is long."""
    text = json.dumps(value, ensure_ascii=False, default=str).replace('{"$any": 1}', "(anything)")
    return text if len(text) <= _LONGEST else f"{text[:_LONGEST]}... ({len(text)} characters)"


def _seconds(value: Any) -> float | None:
    if isinstance(value, bool):
        return None
    if isinstance(value, (int, float)):
        return float(value)
    try:
        return msgspec.convert(value, timedelta).total_seconds()
    except msgspec.ValidationError:
        return None


def _is_recent(value: Any) -> bool:
    if not isinstance(value, datetime) or value.tzinfo is None:
        return False
    return abs(datetime.now(timezone.utc) - value) < NOW


_MATCHERS: Mapping[str, Callable[[Any, Any], bool]] = {
    "$any": lambda _, found: found is not None,
    "$absent": lambda _, found: found is None,
    "$matches": lambda pattern, found: isinstance(found, str) and re.search(pattern, found) is not None,
    "$contains": lambda text, found: isinstance(found, str) and text in found,
    "$either": lambda patterns, found: any(mismatch(pattern, found) is None for pattern in patterns),
    "$keys": lambda keys, found: isinstance(found, dict) and all(key in found for key in keys),
    "$in": lambda choices, found: found in choices,
    "$seconds": lambda seconds, found: _seconds(found) == seconds,
    "$moment": lambda _, found: _is_recent(found),
    "$has": lambda items, found: isinstance(found, list) and all(item in found for item in items),
    "$lacks": lambda items, found: isinstance(found, list) and not any(item in found for item in items),
    "$length": lambda length, found: isinstance(found, (list, str, dict)) and len(found) == length,
}
