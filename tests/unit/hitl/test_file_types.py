"""A file whose content contradicts its name."""

# ruff: noqa: D103 - the test names state the expected behavior

from __future__ import annotations

import io
import zipfile

import pytest

from airflow_handoff.hitl.fields.files import FileType
from airflow_handoff.hitl.file_types import find_other_type
from airflow_handoff.server.pages.request.media import detect_media_type

PDF = b"%PDF-1.7 signed\n%%EOF"
ZIP = b"PK\x03\x04"


@pytest.mark.parametrize(
    ("name", "content", "found"),
    [
        ("a.pdf", ZIP, "a ZIP archive or an Office document"),
        ("rows.CSV", ZIP, "a ZIP archive or an Office document"),
        ("renamed.jpg", b"\0\0\0\x18ftypheic", "a HEIC image"),
        ("a.png", PDF, "a PDF"),
        ("a.pdf", b"a.pdf".ljust(257, b"\0") + b"ustar\0", "an archive"),
        ("a.PDF", PDF, None),
        ("a.pdf", b"\n" + PDF, None),
        ("a.xlsx", ZIP, None),
        ("encrypted.xlsx", b"\xd0\xcf\x11\xe0", None),
        ("countries.csv", b"MZ,Mozambique", None),
        ("drawing.ai", PDF, None),
    ],
)
def test_only_a_plain_contradiction_counts(name, content, found):
    assert find_other_type(name, content) == found


def test_an_archive_with_a_pdf_is_never_displayed_as_one():
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as archive:
        archive.writestr("a.pdf", PDF)
    assert detect_media_type(buffer.getvalue(), "a.pdf") is None


def test_the_refusal_of_a_name_lists_the_types():
    kind = FileType({"extensions": [".png", ".pdf", ".jpg"]}, False)
    assert kind.find_name_problem("IMG_1.HEIC") == "the field takes only PNG, PDF, JPG or JPEG files"
