"""Preview the attachments of a request. These functions block on the database, and on the store."""

from __future__ import annotations

import codecs
import re
from collections.abc import Sequence
from typing import NamedTuple

from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl.approvers import join_with_and
from airflow_handoff.hitl.files import HEAD_BYTES, File
from airflow_handoff.hitl.presentation.field_changes import BEFORE_FILE_NAME
from airflow_handoff.hitl.presentation.prose import Prose, describe_whitespace
from airflow_handoff.hitl.presentation.text import reveal_invisible
from airflow_handoff.hitl.presentation.unified_diff import DIFF_FILE_NAME, parse_hunks
from airflow_handoff.hitl.question import APPROVE
from airflow_handoff.hitl.uploads import Upload
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages.request import media
from airflow_handoff.server.services import request_files
from airflow_handoff.server.services.answers import own_uploads
from airflow_handoff.server.services.object_reads import StoreOutage
from airflow_handoff.server.services.users.display_names import DisplayNames

_MAX_TEXT_LINES = 200
_MAX_TEXT_CHARS = 40_000
_MAX_COMPARED_CHARS = 400_000
_MAX_BYTES_PER_CHAR = 4
#: Formats whose source would tell an approver nothing.
_DOCUMENT_START = re.compile(r"\s*(<\?xml[^>]*>\s*)?<(!doctype|html|svg)", re.IGNORECASE)
_BINARY_BYTE = re.compile(rb"[\x00-\x08\x0e-\x19]")
_DIFF_CSS_CLASSES = {"+": "added", "-": "removed", "@": "soft"}


class Preview(NamedTuple):
    """An attachment to render.

    :param position: Its index among the request's attachments.
    :param uploader: The full name of the user who has uploaded it, if that was in the same run.
    :param is_unavailable: Whether its store does not work at the moment.
    :param is_unsent: Whether the user has chosen it, and no answer has named it yet.
    :param has_other_encoding: Whether it looks like text, but is not UTF-8.
    :param viewer: ``image``, ``pdf``, ``audio`` or ``video``, if the browser displays it.
    :param lines: The first lines of a text, each with its CSS class. Prose is one item.
    :param whitespace: The note on unusual whitespace in prose.
    :param hunks: The old and the new passages, if it compares a text with its ``before``.
    """

    file: File
    name: str
    position: int
    uploader: str = ""
    is_missing: bool = False
    is_unavailable: bool = False
    is_unsent: bool = False
    has_other_encoding: bool = False
    viewer: str = ""
    lines: Sequence[tuple[str, str]] = ()
    is_partial: bool = False
    is_prose: bool = False
    whitespace: str = ""
    hunks: Sequence[tuple[str, str]] = ()

    @property
    def is_compared(self) -> bool:
        """Whether the page has a comparison that says as much."""
        return bool(self.hunks) or _has_reserved_name(self.file, BEFORE_FILE_NAME)

    @property
    def is_uploaded(self) -> bool:
        """Whether it comes from a user, and not from the Dag."""
        return isinstance(self.file, Upload)


def _has_reserved_name(file: File, *names: str) -> bool:
    """Return whether the task has made a file for a comparison. A user can give any name to an upload."""
    return file.name.lower() in names and not isinstance(file, Upload)


class PlacedFiles(NamedTuple):
    """The attachments in the pane, and those that are listed after the description."""

    in_pane: Sequence[Preview]
    listed: Sequence[Preview]


def find_file_problem(previews: Sequence[Preview], options: Sequence[str], *, lacks_rows: bool) -> str | None:
    """Return what to say beside the buttons if the table or an attachment cannot be read."""
    names = [f"“{preview.name}”" for preview in previews if preview.is_missing]
    if lacks_rows:
        names.append("its table")
    if not names and any(preview.is_unavailable for preview in previews):
        names.append("the attachments")
    if not names:
        return None
    action = "approve" if APPROVE in options else "answer"
    return (
        f"You cannot {action} now, because {join_with_and(names)} cannot be opened. "
        "If this lasts, tell an administrator."
    )


def build_previews(
    record: RequestRecord, attachments: Sequence[File], error: ApiError | None = None
) -> list[Preview]:
    """Return each attachment, with its viewer or the beginning of its text.

    :param error: Why the user's answer was not accepted.
    """
    reader = request_files.FileReader(has_outage=isinstance(error, StoreOutage))
    # The refused answer has verified whole files, so the page must agree with it.
    reads_all = error is not None and error.code == "file_missing"
    has_uploads = any(isinstance(file, Upload) for file in attachments)
    logins = own_uploads.read_uploaders(record) if has_uploads else {}
    names = DisplayNames()
    previews = []
    for position, file in enumerate(attachments):
        uploader = names[logins[file]] if isinstance(file, Upload) and file in logins else ""
        preview = Preview(file, reveal_invisible(file.name), position, uploader)
        try:
            previews.append(_add_content(preview, _read_shown_part(reader, record, file, reads_all)))
        except StoreOutage:
            previews.append(preview._replace(is_unavailable=True))
    return previews


def _read_shown_part(
    reader: request_files.FileReader, record: RequestRecord, file: File, reads_all: bool
) -> bytes | None:
    """Return at least as much of a file as its preview needs."""
    if reads_all or _may_be_compared(file):
        return reader.read_file(record, file)
    head = reader.read_file(record, file, needs_only_head=True)
    if head is not None and len(head) < file.size and media.needs_trailer(head):
        return reader.read_file(record, file)
    return head


def _may_be_compared(file: File) -> bool:
    return _has_reserved_name(file, DIFF_FILE_NAME) and file.size <= _MAX_BYTES_PER_CHAR * _MAX_COMPARED_CHARS


def _add_content(preview: Preview, data: bytes | None) -> Preview:
    if data is None:
        return preview._replace(is_missing=True)
    media_type = media.detect_media_type(data, preview.file.name)
    if media_type is None:
        shown_data = data if _may_be_compared(preview.file) else data[:HEAD_BYTES]
        return _add_text_preview(preview._replace(is_partial=len(shown_data) < preview.file.size), shown_data)
    if media_type == media.PDF:
        return preview._replace(viewer="pdf")
    return preview._replace(viewer=media_type.partition("/")[0])


def place_files(previews: Sequence[Preview], *, has_table: bool) -> PlacedFiles:
    """Decide which attachments are in the pane. It opens only if it has something to show."""
    in_pane = []
    listed = []
    for preview in previews:
        is_comparison = _has_reserved_name(preview.file, BEFORE_FILE_NAME, DIFF_FILE_NAME)
        if preview.is_missing or preview.is_unavailable or is_comparison:
            listed.append(preview)
        else:
            in_pane.append(preview)
    if has_table or not any(preview.viewer or preview.lines for preview in in_pane):
        return PlacedFiles(in_pane=(), listed=previews)
    return PlacedFiles(in_pane, listed)


def _detect_encoding(data: bytes) -> str:
    """Return the encoding that a byte order mark names, or else UTF-8."""
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return "utf-16"
    return "utf-8-sig"


def _drop_blank_lines(old: str, new: str) -> tuple[str, str]:
    """Remove the blank lines with which the context of a hunk begins, because they would be spelled out."""
    blank_lines = old.removesuffix(old.lstrip("\r\n"))
    if new.startswith(blank_lines):
        return old.removeprefix(blank_lines), new.removeprefix(blank_lines)
    return old, new


def _add_prose_preview(preview: Preview, text: str) -> Preview:
    text = text.replace("\r\n", "\n").strip("\n")  # Outer line breaks would be spelled out.
    is_partial = preview.is_partial or len(text) > _MAX_TEXT_CHARS
    excerpt = text[:_MAX_TEXT_CHARS].rstrip() if is_partial else text
    lines = [(Prose(excerpt).reveal_hidden(), "")]
    return preview._replace(
        lines=lines,
        is_prose=True,
        is_partial=is_partial,
        whitespace=describe_whitespace([excerpt]),
    )


def _add_text_preview(preview: Preview, data: bytes) -> Preview:
    name = preview.file.name.lower()
    if name.endswith((".svg", ".html", ".htm")):
        return preview
    has_text_name = name.endswith((".txt", ".csv"))
    try:
        text = codecs.getincrementaldecoder(_detect_encoding(data))().decode(data, not preview.is_partial)
    except ValueError:
        return preview._replace(has_other_encoding=has_text_name or not _BINARY_BYTE.search(data))
    if "\0" in text:  # UTF-16 without a byte order mark can be valid UTF-8.
        return preview._replace(has_other_encoding=has_text_name)
    if not text or _DOCUMENT_START.match(text):
        return preview
    if name.endswith(".txt"):
        return _add_prose_preview(preview, text)
    if _may_be_compared(preview.file) and not preview.is_partial and len(text) <= _MAX_COMPARED_CHARS:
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
    is_partial = preview.is_partial or len(lines) > _MAX_TEXT_LINES or len(text) > _MAX_TEXT_CHARS
    return preview._replace(lines=styled_lines, is_partial=is_partial)
