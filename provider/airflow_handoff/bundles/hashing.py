"""Hash a region of a bundle without reading it into memory."""

from __future__ import annotations

import hashlib
from typing import BinaryIO

_CHUNK_BYTES = 1024 * 1024


def hash_range(stream: BinaryIO, start: int, end: int) -> str:
    """Return the SHA-256 hex digest of a byte range, or of the part of it that the file has."""
    digest = hashlib.sha256()
    stream.seek(start)
    remaining_bytes = end - start
    while remaining_bytes > 0:
        chunk = stream.read(min(_CHUNK_BYTES, remaining_bytes))
        if not chunk:
            break
        digest.update(chunk)
        remaining_bytes -= len(chunk)
    return digest.hexdigest()
