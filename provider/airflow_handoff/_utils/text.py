"""String helpers that several packages share. This module imports only the standard library."""

from __future__ import annotations

import base64
import unicodedata
from collections.abc import Callable, Sequence
from datetime import UTC, datetime


def decode_unpadded_base64(text: str) -> bytes:
    """Decode URL-safe Base64 whose trailing ``=`` characters were removed.

    :raises ValueError: If the text is not valid Base64.
    """
    padding = "=" * (-len(text) % 4)
    return base64.urlsafe_b64decode(text + padding)


def capitalize_first(text: str) -> str:
    """Capitalize the first character. Unlike ``str.capitalize``, this leaves the others as they are."""
    return text[:1].upper() + text[1:]


def format_count_with_noun(count: int, noun: str) -> str:
    """Return a phrase such as ``1 error`` or ``2 errors``, without thousands separators."""
    if count == 1:
        return f"1 {noun}"
    return f"{count} {noun}s"


def format_time_distance(
    timestamp: datetime, now: datetime | None = None, *, rounding: Callable[[float], int] = int
) -> str:
    """Return ``in 3 hours`` or ``3 hours ago``, in the largest unit of which there are at least two.

    :param rounding: It rounds down by default, so that a deadline never seems later than it is.
    """
    seconds = (timestamp - (now or datetime.now(UTC))).total_seconds()
    for unit_seconds, unit in ((86_400, "days"), (3_600, "hours"), (60, "minutes")):
        if abs(seconds) >= 2 * unit_seconds:
            number = rounding(abs(seconds) / unit_seconds)
            return f"in {number} {unit}" if seconds > 0 else f"{number} {unit} ago"
    return "in a moment" if seconds > 0 else "just now"


def abbreviate_names(names: Sequence[str], limit: int) -> str:
    """List the first *limit* names and count the others, as in ``a, b and 1,200 more``."""
    text = ", ".join(names[:limit])
    if len(names) > limit:
        text += f" and {len(names) - limit:,} more"
    return text


def shorten_text(text: str, limit: int = 300) -> str:
    """Truncate untrusted text that is stored with the request."""
    return text if len(text) <= limit else f"{text[:limit]}..."


def format_actor(name: str | None, on_behalf_of: str | None, *, in_list: bool = False) -> str:
    """Return text such as ``carl for ada``. An unknown user is called ``somebody``.

    :param in_list: Whether other names may follow, for whom the user would seem to have acted too.
    """
    name = name or "somebody"
    if on_behalf_of and in_list:
        return f"{name} (for {on_behalf_of})"
    return f"{name} for {on_behalf_of}" if on_behalf_of else name


def measure_width(text: str) -> int:
    """Return the number of columns that the text takes in a monospaced font."""
    if text.isascii():
        return len(text)
    characters = [character for character in text if not unicodedata.combining(character)]
    return sum(2 if unicodedata.east_asian_width(character) in "WF" else 1 for character in characters)
