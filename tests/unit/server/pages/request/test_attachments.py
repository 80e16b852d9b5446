"""Which attachments a browser may display, and where the page puts them."""

from __future__ import annotations

import pytest

from airflow_handoff.hitl.files import File
from airflow_handoff.server.pages.request import attachments, media


@pytest.fixture
def preview(monkeypatch):
    """A function that returns the previews of files by name. A file without content is missing."""

    def build_previews(contents):
        reader = attachments.request_files.FileReader
        monkeypatch.setattr(reader, "read_file", lambda _self, _record, file, **_: contents[file.name])
        files = [File.from_content(name, data or b"") for name, data in contents.items()]
        return attachments.build_previews(None, files)

    return build_previews


@pytest.mark.parametrize(
    ("data", "media_type"),
    [
        (b"%PDF-1.7", "application/pdf"),
        (b"RIFF\n\0\0\0WEBP", "image/webp"),
        (b"RIFF\n\0\0\0WAVE", "audio/wav"),
        (b"ID3\x04\0", "audio/mpeg"),
        (b"\xff\xfb\x90", "audio/mpeg"),
        (b"\0\0\0\x1cftypM4A ", "audio/mp4"),
        (b"\0\0\0\x20ftypisom", "video/mp4"),
        (b"\0\0\0\x18ftypheic", None),
        ("\ufeffHello".encode("utf-16-le"), None),
        (b"ID3,name", None),
        (b"<svg/>", None),
        (b"<html>%PDF-1.7", None),
        (b"", None),
    ],
)
def test_the_first_bytes_decide_the_type(data, media_type):
    assert media.detect_media_type(data) == media_type


PDF = b"%PDF-1.7\n1 0 obj\n<<>>\nendobj\nstartxref\n9\n%%EOF\n"


@pytest.mark.parametrize(
    ("name", "data"),
    [
        ("a.pdf", b"\xef\xbb\xbf" + PDF),
        ("a.pdf", b"\xef\xbb\xbf%PDF-1.4"),
        ("scan", b"\r\n \0" + PDF),
        ("A.PDF", b"--boundary\r\nContent-Type: application/pdf\r\n\r\n" + PDF),
    ],
)
def test_a_pdf_with_leading_bytes_gets_the_viewer(preview, name, data):
    assert preview({name: data})[0].viewer == "pdf"


@pytest.mark.parametrize(
    ("name", "data"),
    [
        ("notes.txt", b"\xef\xbb\xbf%PDF-1.7 is how such a file begins."),
        ("notes.txt", b"The smallest example:\n" + PDF),
        ("notes.pdf", b"Expected a file that begins with %PDF-1.7."),
        ("late.pdf", b"x" * 1024 + PDF),
    ],
)
def test_a_text_that_quotes_a_pdf_stays_text(preview, name, data):
    (shown,) = preview({name: data})
    assert not shown.viewer
    assert "%PDF-1.7" in "".join(text for text, _ in shown.lines)


@pytest.mark.parametrize(
    ("contents", "has_table", "in_pane"),
    [
        ({"a.pdf": b"%PDF-", "b.zip": b"PK\0"}, False, ["a.pdf", "b.zip"]),
        ({"a.pdf": b"%PDF-"}, True, []),
        ({"b.zip": b"PK\0"}, False, []),
        ({"changes.diff": b"-a\n+b"}, False, []),
        ({"before-fields.json": b"{}", "lost.png": None, "a.txt": b"A"}, False, ["a.txt"]),
    ],
)
def test_each_file_is_either_in_the_pane_or_listed(preview, contents, has_table, in_pane):
    placed = attachments.place_files(preview(contents), has_table=has_table)
    assert [one.name for one in placed.in_pane] == in_pane
    assert [one.name for one in placed.listed] == [name for name in contents if name not in in_pane]


def test_only_a_txt_file_is_prose(preview):
    data = ("Thanks \u2764\ufe0f \r\n" * 300 + "a\u202eb\r\n").encode()
    prose, code = preview({"MAIL.TXT": data, "query.sql": data})
    assert prose.lines == [("Thanks \u2764\ufe0f \n" * 300 + "a[U+202E]b", "")]
    assert "[U+FE0F]" in code.lines[0][0]
    assert (prose.is_partial, code.is_partial) == (False, True)


def test_the_space_at_which_a_text_is_cut_is_not_spelled_out(preview):
    (prose,) = preview({"mail.txt": b"word " * 9000})
    assert prose.is_partial
    assert prose.lines[0][0].endswith("word")
