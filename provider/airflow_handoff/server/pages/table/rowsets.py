"""Encode a set of row positions for a form field. Even 20,000 rows need less than 4 KB."""

from __future__ import annotations

import base64
import zlib
from collections.abc import Collection


def encode_positions(positions: Collection[int]) -> str:
    """Return a compressed bitmap."""
    if not positions:
        return ""
    bitmap = bytearray(max(positions) // 8 + 1)
    for position in positions:
        bitmap[position // 8] |= 1 << (position % 8)
    return base64.urlsafe_b64encode(zlib.compress(bitmap)).decode()


def decode_positions(text: str, row_count: int) -> list[int]:
    """Return the positions in a table with this number of rows, or none if the text is invalid."""
    try:
        bitmap = zlib.decompressobj().decompress(base64.urlsafe_b64decode(text), row_count // 8 + 1)
    except (ValueError, zlib.error):
        return []
    positions = range(min(row_count, 8 * len(bitmap)))
    return [position for position in positions if bitmap[position // 8] & (1 << (position % 8))]
