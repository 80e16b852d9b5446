"""Preview the attachments of a request. These functions block on the database."""

from __future__ import annotations

import base64
import codecs
import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl.files import MB, File
from airflow_handoff.hitl.presentation.text import visible
from airflow_handoff.server.services import request_files

_IMAGE_BYTES = 2 * MB
_TEXT_LINES = 200
_TEXT_CHARS = 40_000
_IMAGES = {
    "png": rb"\x89PNG\r\n\x1a\n",
    "jpeg": rb"\xff\xd8\xff",
    "gif": rb"GIF8[79]a",
    "webp": rb"RIFF....WEBP",
}
#: Formats whose source would tell an approver nothing.
_DOCUMENT = re.compile(r"%PDF|\s*(<\?xml[^>]*>\s*)?<(!doctype|html|svg)", re.IGNORECASE)
_DIFF_LINES = {"+": "added", "-": "removed", "@": "soft"}


class Preview(NamedTuple):
    """An attachment to render.

    :param image: A ``data:`` URL.
    :param lines: The first lines of a text, each with its CSS class.
    """

    file: File
    name: str
    is_missing: bool = False
    image: str = ""
    lines: Sequence[tuple[str, str]] = ()
    is_partial: bool = False


def previews(record: RequestRecord, attachments: Sequence[File]) -> Iterator[Preview]:
    """Yield each attachment, with a preview if it is an image or text."""
    budget = _IMAGE_BYTES
    for file in attachments:
        data = request_files.read(record, file)
        found = Preview(file, visible(file.name))
        kind = next(
            (kind for kind, start in _IMAGES.items() if re.match(start, data or b"", re.DOTALL)), None
        )
        if data is None:
            yield found._replace(is_missing=True)
        elif kind and file.size <= budget:
            budget -= file.size
            yield found._replace(image=f"data:image/{kind};base64,{base64.b64encode(data).decode()}")
        else:
            yield _with_text(found, data)


def _encoding(data: bytes) -> str:
    """Return the encoding that a byte order mark names, or else UTF-8."""
    if data.startswith((codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE)):
        return "utf-32"
    return "utf-16" if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8-sig"


def _with_text(found: Preview, data: bytes) -> Preview:
    name = found.file.name.lower()
    try:
        text = data.decode(_encoding(data))
    except ValueError:
        return found
    if not text or "\0" in text or _DOCUMENT.match(text) or name.endswith((".svg", ".html", ".htm")):
        return found
    is_diff = name.endswith((".diff", ".patch"))
    # In a diff, a line ending may be the only change.
    start = text[:_TEXT_CHARS] if is_diff else text[:_TEXT_CHARS].replace("\r\n", "\n")
    lines = start.removesuffix("\n").split("\n")
    shown = [
        (line[:1] + visible(line[1:], block=True), _DIFF_LINES.get(line[:1], ""))
        if is_diff and line[:1] in "+-@ "
        else (visible(line, block=True), "")
        for line in lines[:_TEXT_LINES]
    ]
    return found._replace(lines=shown, is_partial=len(lines) > _TEXT_LINES or len(text) > _TEXT_CHARS)
