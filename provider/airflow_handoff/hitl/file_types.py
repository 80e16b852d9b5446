"""Recognize a file whose content plainly has another type than its name says."""

from __future__ import annotations

import re

_OFFICE = (".doc", ".docx", ".xls", ".xlsx", ".ppt", ".pptx")
#: What each type is called, its first bytes, and the endings of a name that it fits.
_TYPES = (
    ("a PDF", rb"%PDF-[12]", (".pdf",)),
    ("a PNG image", rb"\x89PNG\r\n\x1a\n", (".png",)),
    ("a JPEG image", rb"\xff\xd8\xff", (".jpg", ".jpeg")),
    ("a GIF image", rb"GIF8[79]a", (".gif",)),
    ("a WebP image", rb"RIFF....WEBP", (".webp",)),
    ("a TIFF image", rb"II\*\x00|MM\x00\*", (".tif", ".tiff")),
    ("a HEIC image", rb"\x00...ftyphei[cx]", (".heic",)),
    # An encrypted document has the older format, whatever its name.
    ("a ZIP archive or an Office document", rb"PK\x03\x04", (".zip", *_OFFICE)),
    ("an Office document", rb"\xd0\xcf\x11\xe0", _OFFICE),
    ("an archive", rb"\x1f\x8b\x08|Rar!\x1a\x07|7z\xbc\xaf|.{257}ustar(\x00|  \x00)", ()),
    ("a program", rb"\x7fELF|MZ\x90\x00", ()),
)
#: Nothing is known about other endings.
_KNOWN_ENDINGS = (".txt", ".csv", ".json", *(ending for *_, endings in _TYPES for ending in endings))


def find_other_type(name: str, content: bytes) -> str | None:
    """Return what the content is, such as ``a PDF``, if that contradicts the name."""
    name = name.lower()
    if not name.endswith(_KNOWN_ENDINGS):
        return None
    for label, signature, endings in _TYPES:
        if re.match(signature, content, re.DOTALL):
            return None if name.endswith(endings) else label
    return None
