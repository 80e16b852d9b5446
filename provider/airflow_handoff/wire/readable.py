"""Read frames from binary data, hex, test vectors or traces, and convert them for display."""

from __future__ import annotations

import binascii
import json
from collections.abc import Iterator, Mapping
from datetime import datetime, timedelta
from typing import Any
from uuid import UUID

from airflow_handoff.exceptions import WireError
from airflow_handoff.wire.frames import FrameDecoder, decode_payload


def read_frames(data: bytes) -> Iterator[tuple[str, list[Any]]]:
    """
    Yield the sender (if recorded) and the content of each frame.

    :param data: Binary frames, hex-encoded frames, or JSON or JSON Lines whose items have ``hex`` and either
        ``direction`` or ``source``.
    :raises WireError: If the format is not recognized or a frame is invalid.
    """
    for sender, stream in _extract_streams(data):
        decoder = FrameDecoder()
        for frame in decoder.feed(stream):
            yield sender, decode_payload(frame)
        decoder.end()


def _decode_frame(text: str) -> bytes:
    try:
        return bytes.fromhex(text)
    except (TypeError, ValueError):
        raise WireError('the key "hex" of a record is not hexadecimal') from None


def _extract_streams(data: bytes) -> Iterator[tuple[str, bytes]]:
    text = _decode_text(data)
    if text is not None and text[:1] in ("[", "{"):
        for record in _parse_json_records(text):
            if isinstance(record, dict) and record.get("hex"):
                sender = record.get("direction") or record.get("source") or ""
                yield str(sender), _decode_frame(record["hex"])
        return
    if text is not None:
        try:
            yield "", binascii.unhexlify("".join(text.split()))
            return
        except (binascii.Error, ValueError):
            pass
    yield "", data


def _decode_text(data: bytes) -> str | None:
    encoding = "utf-8" if data[:1] in (b"[", b"{") else "ascii"
    try:
        text = data.decode(encoding).strip()
    except UnicodeDecodeError:
        return None
    return text or None


def _parse_json_records(text: str) -> list[object]:
    try:
        document = json.loads(text)
        return document if isinstance(document, list) else [document]
    except ValueError:
        pass
    try:
        # splitlines() would also split at Unicode line separators inside JSON strings.
        return [json.loads(line) for line in text.split("\n") if line.strip()]
    except ValueError as error:
        raise WireError(
            f"expected binary frames, hex-encoded frames, or JSON with a `hex` key: {error}"
        ) from None


def to_json_value(value: Any) -> Any:
    """Convert frame content to JSON types, using ``$ts`` for timestamps and ``$bin`` for binary data."""
    if isinstance(value, Mapping):
        return {str(key): to_json_value(item) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [to_json_value(item) for item in value]
    if isinstance(value, datetime):
        return {"$ts": value.isoformat()}
    if isinstance(value, (bytes, bytearray)):
        return {"$bin": bytes(value).hex()}
    if isinstance(value, (UUID, timedelta)):
        return str(value)
    return value
