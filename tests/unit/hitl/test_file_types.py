"""A file whose content contradicts its name."""

from __future__ import annotations

import io
import zipfile

import pytest

from airflow_handoff.hitl.fields.files import FileType
from airflow_handoff.hitl.file_types import find_other_type
from airflow_handoff.server.pages.request.media import detect_media_type

PDF = b"%PDF-1.7 signed\n%%EOF"
ZIP = b"PK\x03\x04"
PNG = b"\x89PNG\r\n\x1a\n"


@pytest.mark.parametrize(
    ("name", "content", "found"),
    [
        ("a.pdf", ZIP, "a ZIP archive or an Office document"),
        ("rows.CSV", ZIP, "a ZIP archive or an Office document"),
        ("a.png", PDF, "a PDF"),
        ("a.pdf", b"a.pdf".ljust(257, b"\0") + b"ustar\0", "an archive"),
        ("signed.pdf", b"<!doctype html><title>Session expired</title>", "not a PDF"),
        ("late.pdf", b" " * 1024 + PDF, "not a PDF"),
        ("a.pdf", PNG, "a PNG image"),
        ("receipt.jpg", b"<!doctype html>", None),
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


@pytest.mark.parametrize(
    ("content", "allowed", "found"),
    [
        (PNG, [".jpg", ".png"], None),
        (PNG, [], None),
        (PNG, [".jpg", ".pdf"], "a PNG image"),
        (PDF, [".jpg", ".pdf"], "a PDF"),
        (b"\0\0\0\x18ftypheic", [".jpg", ".png"], "a HEIC image"),
    ],
)
def test_a_picture_may_have_any_picture_type_that_the_field_allows(content, allowed, found):
    assert find_other_type("receipt.jpg", content, allowed) == found


def test_a_size_limit_has_one_unit():
    assert FileType({"maxBytes": 2 * 2**20}, False).size_problem == "the file exceeds the limit of 2.0 MB"


def test_an_archive_with_a_pdf_is_never_displayed_as_one():
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as archive:
        archive.writestr("a.pdf", PDF)
    assert detect_media_type(buffer.getvalue(), "a.pdf") is None


def test_the_refusal_of_a_name_lists_the_types():
    kind = FileType({"extensions": [".png", ".pdf", ".jpg"]}, False)
    assert kind.find_name_problem("IMG_1.HEIC") == "the field takes only PNG, PDF, JPG or JPEG files"
