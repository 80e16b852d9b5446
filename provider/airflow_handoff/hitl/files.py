"""The files of a request: attachments and the rows of a table. A file is identified by its SHA-256."""

from __future__ import annotations

import base64
import hashlib
import zlib
from typing import NamedTuple

from pydantic import BaseModel, ConfigDict

MB = 1024 * 1024
MAX_ATTACHMENTS = 10
#: The proposed rows of a table as JSON. Restored rows and corrections can make the released ones larger.
MAX_TABLE_BYTES = 20 * MB
#: The beginning of a file, from which a page takes its type and its preview.
HEAD_BYTES = 256 * 1024
_MAX_UNPACKED_BYTES = 3 * MAX_TABLE_BYTES


class SizeLimits(NamedTuple):
    """The size of the largest attachment, and of all attachments of a request."""

    file_bytes: int
    total_bytes: int


DATABASE_LIMITS = SizeLimits(5 * MB, 10 * MB)
#: With ``[handoff] files_path``. The API server loads a whole file to verify it, even to serve a range.
OBJECT_LIMITS = SizeLimits(25 * MB, 50 * MB)


class File(BaseModel):
    """What a request stores about a file. The content is stored separately."""

    model_config = ConfigDict(defer_build=True, frozen=True)

    name: str
    size: int
    sha256: str

    @classmethod
    def from_content(cls, name: str, content: bytes) -> File:
        """Describe *content*."""
        return cls(name=name, size=len(content), sha256=hashlib.sha256(content).hexdigest())

    @property
    def readable_size(self) -> str:
        """The size with a unit, such as ``212 KB``."""
        return format_size(self.size)


def format_size(size: int) -> str:
    """Add a unit to a number of bytes."""
    if size < 1024:
        return "1 byte" if size == 1 else f"{size:,} bytes"
    if size < MB:
        return f"{size / 1024:,.0f} KB"
    return f"{size / MB:.1f} MB"


def pack_content(content: bytes) -> str:
    """Compress *content* and encode it in Base64."""
    return base64.b64encode(zlib.compress(content)).decode()


def unpack_content(text: str, sha256: str) -> bytes | None:
    """Reverse :func:`pack_content`. Return ``None`` unless the content has the given hash."""
    try:
        content = zlib.decompressobj().decompress(base64.b64decode(text), _MAX_UNPACKED_BYTES)
    except (ValueError, zlib.error):
        return None
    if hashlib.sha256(content).hexdigest() != sha256:
        return None
    return content
