"""Preview the attachments of a request. These functions block on the database."""

from __future__ import annotations

import base64
import codecs
import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl.files import MB, File
from airflow_handoff.hitl.presentation.field_changes import BEFORE_FILE_NAME
from airflow_handoff.hitl.presentation.text import reveal_invisible
from airflow_handoff.hitl.presentation.unified_diff import DIFF_FILE_NAME, parse_hunks
from airflow_handoff.server.services import request_files

_MAX_IMAGE_BYTES = 2 * MB
_MAX_TEXT_LINES = 200
_MAX_TEXT_CHARS = 40_000
_MAX_COMPARED_CHARS = 400_000
_IMAGE_SIGNATURES = {
    "png": rb"\x89PNG\r\n\x1a\n",
    "jpeg": rb"\xff\xd8\xff",
    "gif": rb"GIF8[79]a",
    "webp": rb"RIFF....WEBP",
}
#: Formats whose source would tell an approver nothing.
_DOCUMENT_START = re.compile(r"%PDF|\s*(<\?xml[^>]*>\s*)?<(!doctype|html|svg)", re.IGNORECASE)
_DIFF_CSS_CLASSES = {"+": "added", "-": "removed", "@": "soft"}


class Preview(NamedTuple):
    """An attachment to render.

    :param image: A ``data:`` URL.
    :param lines: The first lines of a text, each with its CSS class.
    :param hunks: The old and the new passages, if it compares a text with its ``before``.
    """

    file: File
    name: str
    is_missing: bool = False
    image: str = ""
    lines: Sequence[tuple[str, str]] = ()
    is_partial: bool = False
    hunks: Sequence[tuple[str, str]] = ()

    @property
    def is_compared(self) -> bool:
        """Whether the page has a comparison that says as much."""
        return bool(self.hunks) or self.name == BEFORE_FILE_NAME


def iter_previews(record: RequestRecord, attachments: Sequence[File]) -> Iterator[Preview]:
    """Yield each attachment, with a preview if it is an image or text."""
    remaining_bytes = _MAX_IMAGE_BYTES
    for file in attachments:
        data = request_files.read_file(record, file)
        preview = Preview(file, reveal_invisible(file.name))
        image_type = _detect_image_type(data or b"")
        if data is None:
            yield preview._replace(is_missing=True)
        elif image_type and file.size <= remaining_bytes:
            remaining_bytes -= file.size
            yield preview._replace(image=f"data:image/{image_type};base64,{base64.b64encode(data).decode()}")
        else:
            yield _add_text_preview(preview, data)


def _detect_image_type(data: bytes) -> str | None:
    for image_type, signature in _IMAGE_SIGNATURES.items():
        if re.match(signature, data, re.DOTALL):
            return image_type
    return None


def _detect_encoding(data: bytes) -> str:
    """Return the encoding that a byte order mark names, or else UTF-8."""
    if data.startswith((codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE)):
        return "utf-32"
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return "utf-16"
    return "utf-8-sig"


def _drop_blank_lines(old: str, new: str) -> tuple[str, str]:
    """Remove the blank lines with which the context of a hunk begins, because they would be spelled out."""
    blank_lines = old.removesuffix(old.lstrip("\r\n"))
    if new.startswith(blank_lines):
        return old.removeprefix(blank_lines), new.removeprefix(blank_lines)
    return old, new


def _add_text_preview(preview: Preview, data: bytes) -> Preview:
    name = preview.file.name.lower()
    try:
        text = data.decode(_detect_encoding(data))
    except ValueError:
        return preview
    if not text or "\0" in text or _DOCUMENT_START.match(text) or name.endswith((".svg", ".html", ".htm")):
        return preview
    if name == DIFF_FILE_NAME and len(text) <= _MAX_COMPARED_CHARS:
        preview = preview._replace(hunks=[_drop_blank_lines(*hunk) for hunk in parse_hunks(text)])
    is_diff = name.endswith((".diff", ".patch"))
    excerpt = text[:_MAX_TEXT_CHARS]
    if not is_diff:  # In a diff, a line ending may be the only change.
        excerpt = excerpt.replace("\r\n", "\n")
    lines = excerpt.removesuffix("\n").split("\n")
    styled_lines = []
    for line in lines[:_MAX_TEXT_LINES]:
        marker = line[:1]
        if is_diff and marker in "+-@ ":
            styled_lines.append(
                (marker + reveal_invisible(line[1:], block=True), _DIFF_CSS_CLASSES.get(marker, ""))
            )
        else:
            styled_lines.append((reveal_invisible(line, block=True), ""))
    return preview._replace(
        lines=styled_lines, is_partial=len(lines) > _MAX_TEXT_LINES or len(text) > _MAX_TEXT_CHARS
    )
