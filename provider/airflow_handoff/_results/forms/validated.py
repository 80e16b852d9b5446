"""Find where validation has changed a value that a user has seen or entered."""

from __future__ import annotations

import contextlib
import json
import math
import re
import unicodedata
from collections.abc import Callable
from datetime import datetime, time, timedelta
from decimal import Decimal
from typing import Any, NamedTuple

from airflow_handoff._results.values import ASTERISKS, build_adapter
from airflow_handoff._utils.text import shorten_text
from airflow_handoff.hitl.fields.base import Path

#: The old value of something that a user has added, or of which every part counts.
NOTHING: Any = object()
#: The first letters of the Unicode categories of punctuation, spaces and control characters.
_IGNORED_CATEGORIES = "PZC"
#: This punctuation belongs to a number.
_DECIMAL_MARK = re.compile(r"(?<=\d)[.,](?=\d)")
_MINUS_SIGN = re.compile(r"(?<!\S)-(?=\d)")
_MAX_VALUE_CHARS = 200


class ChangedValue(NamedTuple):
    """A place whose validated value is not the entered one."""

    path: Path

    @property
    def name(self) -> str:
        """The path as text."""
        return ".".join(map(str, self.path))

    def get_part(self, value: Any) -> Any:
        """Return that place of the whole value, or the mask that covers it."""
        for step in self.path:
            if isinstance(value, str):
                break
            value = value[step]
        return value


def find_change(old: Any, entered: Any, validated: Any, path: Path = ()) -> ChangedValue | None:
    """Return the first correction that validation has changed. All three are JSON values.

    Parts that equal *old* do not count, because a validator may calculate them from the corrected ones.
    """
    if entered in (old, validated) or validated == ASTERISKS:
        return None
    if isinstance(entered, dict) and isinstance(validated, dict):
        old_entries = old if isinstance(old, dict) else {}
        changes = (
            find_change(old_entries.get(key, NOTHING), item, validated[key], (*path, key))
            for key, item in entered.items()
            if key in validated  # A model does not write its excluded fields.
        )
        return next(filter(None, changes), None)
    if isinstance(entered, list) and isinstance(validated, list):
        return _find_changed_item(old if isinstance(old, list) else [], entered, validated, path)
    return None if _differs_only_in_notation(entered, validated) else ChangedValue(path)


def _find_changed_item(
    old: list[Any], entered: list[Any], validated: list[Any], path: Path
) -> ChangedValue | None:
    """A validator may sort the items, and a set also drops repeated ones."""
    if len(validated) > len(entered):
        return ChangedValue(path)
    has_same_length = len(validated) == len(entered)
    for index, item in enumerate(entered):
        old_item = old[index] if len(old) == len(entered) else NOTHING
        if has_same_length and (item in old or not find_change(old_item, item, validated[index])):
            continue
        if item in validated or not all(find_change(NOTHING, item, other) for other in validated):
            continue
        if has_same_length:
            return find_change(old_item, item, validated[index], (*path, index))
        return ChangedValue(path)
    return None


def _differs_only_in_notation(entered: object, validated: object) -> bool:
    if isinstance(entered, dict | list) or isinstance(validated, dict | list):
        return not entered and not validated
    comparisons: tuple[Callable[[Any, Any], bool], ...] = (_is_same_number, _is_same_time, _is_same_duration)
    for compare in comparisons:
        with contextlib.suppress(ValueError, ArithmeticError):  # One of them is of another type.
            return compare(entered, validated)
    return _strip_notation(entered) == _strip_notation(validated)


def _is_same_number(entered: object, validated: object) -> bool:
    first, second = (
        Decimal(int(value) if isinstance(value, bool) else str(value)) for value in (entered, validated)
    )
    if isinstance(entered, float) or isinstance(validated, float):
        return math.isclose(first, second, rel_tol=1e-15)
    return first == second


def _is_same_time(entered: object, validated: object) -> bool:
    first, second = (build_adapter(datetime | time).validate_python(value) for value in (entered, validated))
    if first.tzinfo is None or second.tzinfo is None:  # A validator may say which time zone is meant.
        return bool(first.replace(tzinfo=None) == second.replace(tzinfo=None))
    return bool(first == second)


def _is_same_duration(entered: object, validated: object) -> bool:
    first, second = map(build_adapter(timedelta).validate_python, (entered, validated))
    return bool(first == second)


def _strip_notation(value: object) -> str:
    text = unicodedata.normalize("NFKC", "" if value is None else str(value)).casefold()
    text = _DECIMAL_MARK.sub("<point>", _MINUS_SIGN.sub("<minus>", text))
    return "".join(char for char in text if unicodedata.category(char)[0] not in _IGNORED_CATEGORIES)


def format_value(value: object) -> str:
    """Return a JSON value for an error message."""
    return shorten_text(json.dumps(value, ensure_ascii=False), _MAX_VALUE_CHARS)


def describe_change(change: ChangedValue, masked_value: Any) -> str:
    """Describe how validation has changed a user's correction.

    :param masked_value: The whole validated value, with its secrets masked.
    """
    text = format_value(change.get_part(masked_value))
    return f"validation changes your correction to {text}. Enter that value, or another one."
