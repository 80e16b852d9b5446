"""Read the JSON values of cells as text, numbers and dates, for searching, sorting, filtering and summing."""

from __future__ import annotations

import re
import unicodedata
from datetime import date, datetime, tzinfo
from decimal import Decimal
from typing import Any

from airflow_handoff.hitl.fields.base import to_text
from airflow_handoff.hitl.fields.numbers import to_decimal

_ACCENTS = re.compile("[\u0300-\u036f]")
#: Letters that Unicode does not split into a base letter and an accent.
_PLAIN_LETTERS = str.maketrans({"ø": "o", "ł": "l", "đ": "d", "\u0131": "i", "æ": "ae", "œ": "oe"})
_ISO_DATE = re.compile(r"\d{4}-\d\d-\d\d")


def folded(text: str) -> str:
    """Remove case and accents, so that ``muller`` finds ``Müller``."""
    if text.isascii():
        return text.lower()
    plain = _ACCENTS.sub("", unicodedata.normalize("NFKD", text).casefold())
    return unicodedata.normalize("NFC", plain).translate(_PLAIN_LETTERS)


def is_empty(value: Any) -> bool:
    """Return whether a cell is null, blank, or an empty list or object."""
    return not value.strip() if isinstance(value, str) else value in (None, [], {})


def is_nested(value: Any) -> bool:
    """Return whether a cell is a list or an object, which cannot be edited."""
    return isinstance(value, dict | list)


def number(value: Any) -> Decimal | None:
    """Return the exact number in a cell, or ``None`` if it has none."""
    try:
        return to_decimal(value)
    except ValueError:
        return None


def day(value: Any, zone: tzinfo) -> date | None:
    """Return the date in a cell, or ``None`` if it has none. An instant is converted to *zone*."""
    if not isinstance(value, str) or not _ISO_DATE.match(value):
        return None
    try:
        # Before Python 3.11, fromisoformat reads neither "Z" nor all fractions of a second.
        at = datetime.fromisoformat(re.sub(r"\.\d+", "", value).replace("Z", "+00:00"))
        return (at.astimezone(zone) if at.tzinfo else at).date()
    except (ValueError, OverflowError):
        return None


def text_rank(value: Any) -> str:
    """Order text without regard to case and accents, and so that ``A-9`` comes before ``A-10``."""
    return re.sub(r"\d+", lambda digits: digits[0].zfill(30), folded(to_text(value)))


def size(value: Any) -> int:
    """Return the length of a cell in bytes."""
    return len(to_text(value).encode(errors="replace"))
