"""Serve the attachments that a browser can display itself: images, PDFs, audio and video."""

from __future__ import annotations

import codecs
import re
from collections.abc import Mapping

from starlette.responses import Response

from airflow_handoff.hitl.file_types import PDF_HEADER, PDF_MARGIN_BYTES, find_other_type
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages.request import content
from airflow_handoff.server.services import request_files
from airflow_handoff.server.services.answers import own_uploads
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users.identity import AnyUser

PDF = "application/pdf"
#: The first bytes of each type. Never add one that can run scripts in Airflow's origin, such as SVG.
_SIGNATURES = {
    PDF: rb"%PDF-",
    "image/png": rb"\x89PNG\r\n\x1a\n",
    "image/jpeg": rb"\xff\xd8\xff",
    "image/gif": rb"GIF8[79]a",
    "image/webp": rb"RIFF....WEBP",
    "audio/wav": rb"RIFF....WAVE",
    # Only Layer III, because a frame of Layer I can start like UTF-16 text.
    "audio/mpeg": rb"ID3[\x02-\x04]|\xff[\xe2\xe3\xf2\xf3\xfa\xfb]",
    "audio/flac": rb"fLaC[\x00\x80]",
    "audio/ogg": rb"OggS\x00",
    "audio/mp4": rb"\x00...ftypM4A ",
    "video/mp4": rb"\x00...ftyp(iso[m2-6]|mp4[12]|avc1|dash|M4V |qt  )",
    "video/webm": rb"\x1a\x45\xdf\xa3.{,40}webm",
}
_BYTE_RANGE = re.compile(r"bytes=([0-9]{0,19})-([0-9]{0,19})")


def detect_media_type(data: bytes, name: str = "") -> str | None:
    """Return the type that a file's first bytes indicate, if a browser may display it."""
    for media_type, signature in _SIGNATURES.items():
        if re.match(signature, data, re.DOTALL):
            return media_type
    return PDF if _is_pdf_with_leading_bytes(data, name) else None


def needs_trailer(head: bytes) -> bool:
    """Return whether the type of a file that begins with *head* can depend on its end."""
    header = PDF_HEADER.search(head[:PDF_MARGIN_BYTES])
    return header is not None and header.start() > 0


def _is_pdf_with_leading_bytes(data: bytes, name: str) -> bool:
    """Require two of three signs, because a text can quote a header and an archive can contain a PDF."""
    header = PDF_HEADER.search(data[:PDF_MARGIN_BYTES])
    if header is None or find_other_type(".pdf", data):
        return False
    leading_bytes = data[: header.start()].removeprefix(codecs.BOM_UTF8)
    starts_blank = not leading_bytes.strip(b"\0\t\n\f\r ")
    has_extension = name.lower().endswith(".pdf")
    has_trailer = b"%%EOF" in data[-PDF_MARGIN_BYTES:]
    if starts_blank:
        return has_extension or has_trailer
    return has_extension and has_trailer


def serve_attachment(
    request: StoredRequest, sha256: str, request_headers: Mapping[str, str], user: AnyUser
) -> Response:
    """Return an attachment for display, or as a download if it has another type.

    This blocks. The caller must check that the user may read the request's page.

    :param user: Who may also open the files that they have uploaded, but not sent.
    """
    attachments = [*content.read_request_files(request).attachments, *request.list_replaced_uploads()]
    if all(file.sha256 != sha256 for file in attachments):
        attachments += own_uploads.read_openable_uploads(request, user)
    file = next((file for file in attachments if file.sha256 == sha256), None)
    if file is None:
        raise ApiError(404, "The request does not have this file. Reload the request.")
    data = request_files.read_file(request.record, file)
    if data is None:
        raise ApiError(404, "This file cannot be read. Have its store checked.")
    media_type = detect_media_type(data, file.name)
    if media_type is None:
        return request_files.build_download_response(file.name, data, is_attachment=True)
    headers = {
        "content-disposition": request_files.format_disposition("inline", file.name),
        "accept-ranges": "bytes",  # Players need ranges to seek.
    }
    # Otherwise Airflow compresses it, which breaks ranges. Firefox's player, which does not accept gzip,
    # cannot seek in a response that has this header.
    if "gzip" in request_headers.get("accept-encoding", ""):
        headers["content-encoding"] = "identity"
    part = _parse_range(request_headers.get("range", ""), len(data))
    if part is None:
        return Response(data, 200, headers, media_type)
    if not part:
        return Response(status_code=416, headers={"content-range": f"bytes */{len(data)}"})
    headers["content-range"] = f"bytes {part.start}-{part.stop - 1}/{len(data)}"
    return Response(data[part.start : part.stop], 206, headers, media_type)


def _parse_range(header: str, size: int) -> range | None:
    """Return the positions that a ``Range`` header asks for, or ``None`` unless it has a single range.

    Starlette supports ranges only for files on disk.
    """
    match = _BYTE_RANGE.fullmatch(header)
    if match is None:
        return None
    first, last = match.groups()
    if first and last:
        return range(int(first), min(int(last) + 1, size))
    if first:
        return range(int(first), size)
    if last:
        return range(max(size - int(last), 0), size)
    return None
