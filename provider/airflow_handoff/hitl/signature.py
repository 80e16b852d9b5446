"""Sign and verify webhook notifications."""

from __future__ import annotations

import hashlib
import hmac
from datetime import datetime, timedelta

TIMESTAMP = "Handoff-Timestamp"
SIGNATURE = "Handoff-Signature"
#: The maximum age of a message at verification.
MAX_AGE = timedelta(minutes=5)


def sign(secret: str, timestamp: int, body: bytes) -> str:
    """Return the ``Handoff-Signature`` header value, an HMAC-SHA256 of ``<timestamp>.<body>``.

    :param timestamp: Unix time in seconds, as sent in ``Handoff-Timestamp``.
    """
    digest = hmac.new(secret.encode(), f"{timestamp}.".encode() + body, hashlib.sha256).hexdigest()
    return f"sha256={digest}"


def is_genuine(secret: str, timestamp: str, signature: str, body: bytes, now: datetime) -> bool:
    """Return whether a message was signed with *secret* within the last five minutes.

    :param timestamp: The ``Handoff-Timestamp`` header value.
    :param signature: The ``Handoff-Signature`` header value.
    :param now: The current time, timezone-aware.
    """
    if not timestamp.isascii() or not timestamp.isdecimal() or len(timestamp) > 12:
        return False
    if abs(now.timestamp() - int(timestamp)) > MAX_AGE.total_seconds():
        return False
    return hmac.compare_digest(sign(secret, int(timestamp), body).encode(), signature.encode())
