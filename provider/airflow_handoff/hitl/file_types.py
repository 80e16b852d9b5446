"""Recognize a file whose content plainly has another type than its name says."""

from __future__ import annotations

import re
from collections.abc import Collection

PDF_HEADER = re.compile(rb"%PDF-[12]")
#: Viewers look this far for the header and for the end of a PDF.
PDF_MARGIN_BYTES = 1024
_OFFICE = (".doc", ".docx", ".xls", ".xlsx", ".ppt", ".pptx")
#: What each type is called, its first bytes, and the endings of a name that it fits.
_PICTURE_TYPES = (
    ("a PNG image", rb"\x89PNG\r\n\x1a\n", (".png",)),
    ("a JPEG image", rb"\xff\xd8\xff", (".jpg", ".jpeg")),
    ("a GIF image", rb"GIF8[79]a", (".gif",)),
    ("a WebP image", rb"RIFF....WEBP", (".webp",)),
    ("a TIFF image", rb"II\*\x00|MM\x00\*", (".tif", ".tiff")),
    ("a HEIC image", rb"\x00...ftyphei[cx]", (".heic",)),
)
_TYPES = (
    ("a PDF", PDF_HEADER.pattern, (".pdf",)),
    *_PICTURE_TYPES,
    # An encrypted document has the older format, whatever its name.
    ("a ZIP archive or an Office document", rb"PK\x03\x04", (".zip", *_OFFICE)),
    ("an Office document", rb"\xd0\xcf\x11\xe0", _OFFICE),
    ("an archive", rb"\x1f\x8b\x08|Rar!\x1a\x07|7z\xbc\xaf|.{257}ustar(\x00|  \x00)", ()),
    ("a program", rb"\x7fELF|MZ\x90\x00", ()),
)
_PICTURE_ENDINGS = tuple(ending for *_, endings in _PICTURE_TYPES for ending in endings)
#: Nothing is known about other endings.
_KNOWN_ENDINGS = (".txt", ".csv", ".json", *(ending for *_, endings in _TYPES for ending in endings))


def find_other_type(name: str, content: bytes, allowed_endings: Collection[str] = ()) -> str | None:
    """Return what the content is, such as ``a PNG image`` or ``not a PDF``, if that contradicts the name.

    :param allowed_endings: Those of the field, if it has any. Phones and scanners mix up the endings of
        pictures, so a picture may have any type that the field allows.
    """
    name = name.lower()
    if not name.endswith(_KNOWN_ENDINGS):
        return None
    for label, signature, endings in _TYPES:
        if re.match(signature, content, re.DOTALL):
            is_picture = name.endswith(_PICTURE_ENDINGS) and not set(endings).isdisjoint(_PICTURE_ENDINGS)
            is_allowed = not allowed_endings or not set(endings).isdisjoint(allowed_endings)
            return None if name.endswith(endings) or (is_picture and is_allowed) else label
    if name.endswith(".pdf") and not PDF_HEADER.search(content[:PDF_MARGIN_BYTES]):
        return "not a PDF"
    return None
