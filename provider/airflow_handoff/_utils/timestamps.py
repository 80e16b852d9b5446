"""Read timestamps, which are in UTC unless they have an offset."""

from __future__ import annotations

from datetime import UTC, datetime

import msgspec


def assume_utc(timestamp: datetime) -> datetime:
    """Return a naive timestamp as UTC, and any other unchanged."""
    return timestamp.replace(tzinfo=UTC) if timestamp.tzinfo is None else timestamp


def parse_timestamp(text: object) -> datetime | None:
    """Parse an RFC 3339 timestamp, or return ``None`` if it is invalid."""
    try:
        return assume_utc(msgspec.convert(text, datetime))
    except msgspec.ValidationError:
        return None
