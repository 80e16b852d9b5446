"""Check whether a task's input is a value that a correction or a revision has replaced. All are JSON."""

from __future__ import annotations

from typing import Any

from airflow_handoff.hitl.tables.stated_totals import read_number


def is_replaced(value: Any, old: Any, new: Any) -> bool:
    """Return whether *value* is *old*, or one of its parts, and differs from what *new* has in that place."""
    if old == new or value in (None, "", [], {}):
        return False
    if _is_contained(value, old) and not _is_contained(value, new):
        return True
    if isinstance(old, dict):
        new_fields = new if isinstance(new, dict) else {}
        return any(is_replaced(value, item, new_fields.get(key)) for key, item in old.items())
    if isinstance(old, list) and isinstance(new, list):
        if len(old) == len(new):
            return any(map(is_replaced, [value] * len(old), old, new))
        return any(are_equal(value, item) for item in old) and not any(are_equal(value, item) for item in new)
    return all(isinstance(text, str) for text in (value, old, new)) and _is_replaced_text(value, old, new)


def are_equal(value: Any, other: Any) -> bool:
    """Compare two values. A number also equals its text, as which templates and ``Decimal`` write it."""
    return _is_contained(value, other) and _is_contained(other, value)


def is_derived(result: Any, value: Any) -> bool:
    """Return whether a task's *result* stands for the *value* that it took, as opposed to being an ID.

    That is so for a fraction, for an amount in cents or the reverse, and for a text that contains the value.
    """
    if isinstance(result, float) or are_equal(result, value):
        return True
    result_number = read_number(result)
    number = read_number(value)
    if result_number is not None and number is not None:
        return result_number in (number * 100, number / 100)
    return isinstance(result, str) and isinstance(value, str) and value.strip() in result


def _is_contained(value: Any, other: Any) -> bool:
    """Like :func:`are_equal`, but the records of *other* may have further fields."""
    if isinstance(value, dict) and isinstance(other, dict):
        return all(key in other and _is_contained(item, other[key]) for key, item in value.items())
    if isinstance(value, list) and isinstance(other, list):
        return len(value) == len(other) and all(map(_is_contained, value, other))
    if type(value) is type(other) and value == other:
        return True
    number = read_number(value)
    return number is not None and number == read_number(other)


def _is_replaced_text(text: str, old: str, new: str) -> bool:
    """Return whether *text* is most of *old*, or the only words of it that *new* has replaced."""
    text = text.strip()
    if not text or text not in old or text in new:
        return False
    before, _, after = old.partition(text)
    is_only_change = len(text.split()) > 1 and new.startswith(before) and new.endswith(after)
    return is_only_change or 2 * len(text) > len(old.strip())
