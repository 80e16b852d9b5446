"""Test that only the text between markers is generated."""

from __future__ import annotations

from pathlib import Path

import pytest

from airflow_handoff.capabilities.config import MatrixTarget
from airflow_handoff.capabilities.render.html import GENERATED_MARKER
from airflow_handoff.capabilities.targets import read_and_regenerate, rewrite_regions
from airflow_handoff.exceptions import CapabilitiesError

README = MatrixTarget(Path("README.md"), "md")


def section(what: str) -> str:
    """Render a region as its own name, in two lines."""
    return f"<{what}>\n."


def test_only_the_regions_change() -> None:
    """Any number of them in one file, each with what its marker asks for."""
    text = (
        "a\n<!-- handoff:begin matrix -->\nold\n<!-- handoff:end -->\nb\n"
        "<!--handoff:begin  sdk  rust-->\n<!-- handoff:end -->\nc"
    )
    once = rewrite_regions(text, README, section)
    assert once == (
        "a\n<!-- handoff:begin matrix -->\n\n<matrix>\n.\n\n<!-- handoff:end -->\nb\n"
        "<!--handoff:begin  sdk  rust-->\n\n<sdk rust>\n.\n\n<!-- handoff:end -->\nc"
    )
    assert rewrite_regions(once, README, section) == once


def test_other_formats_have_markers_too() -> None:
    """A comment of reStructuredText, and an indented one of HTML."""
    rst = rewrite_regions(
        ".. handoff:begin matrix\n.. handoff:end\n", MatrixTarget(Path("a.rst"), "rst"), section
    )
    assert rst == ".. handoff:begin matrix\n\n<matrix>\n.\n\n.. handoff:end\n"
    page = rewrite_regions(
        "  <!-- handoff:begin matrix -->\n  <!-- handoff:end -->\n", MatrixTarget(Path("a"), "html"), section
    )
    assert "<matrix>" in page


def test_markers_in_an_example_are_text() -> None:
    """Documentation shows them in a fence, also in a longer one around another."""
    example = "````md\n```\n<!-- handoff:begin matrix -->\n```\n<!-- handoff:begin matrix -->\n````\n"
    real = "<!-- handoff:begin matrix -->\n<!-- handoff:end -->\n"
    assert rewrite_regions(example + real, README, section).startswith(
        example + "<!-- handoff:begin matrix -->\n\n<matrix>"
    )
    with pytest.raises(CapabilitiesError, match="no markers"):
        rewrite_regions(example, README, section)


def test_line_endings_are_preserved(tmp_path: Path) -> None:
    """CRLF files do not get mixed line endings."""
    path = tmp_path / "README.md"
    path.write_bytes(b"\xef\xbb\xbfa\r\n<!-- handoff:begin matrix -->\r\n<!-- handoff:end -->\r\n")
    held, wanted = read_and_regenerate(MatrixTarget(path, "md"), section, None)
    assert held.startswith("\ufeffa\r\n")
    assert (
        wanted
        == "\ufeffa\r\n<!-- handoff:begin matrix -->\r\n\r\n<matrix>\r\n.\r\n\r\n<!-- handoff:end -->\r\n"
    )


@pytest.mark.parametrize(
    ("text", "line"),
    [
        ("<!-- handoff:begin matrix -->\n", 1),
        ("a\n<!-- handoff:end -->\n", 2),
        ("<!-- handoff:begin a -->\n<!-- handoff:begin b -->\n<!-- handoff:end -->\n", 2),
    ],
)
def test_unmatched_marker(text: str, line: int) -> None:
    """The error has the line number, and nothing is written."""
    with pytest.raises(CapabilitiesError, match="has no `handoff:") as raised:
        rewrite_regions(text, README, section)
    assert raised.value.line == line


def test_missing_markers() -> None:
    """The error shows the markers in the file's comment syntax."""
    with pytest.raises(CapabilitiesError, match=r"`\.\. handoff:begin matrix` and `\.\. handoff:end`"):
        rewrite_regions("text\n", MatrixTarget(Path("a.rst"), "rst"), section)


def test_full_page_generation(tmp_path: Path) -> None:
    """Only new files and previously generated pages are written in full."""
    new, page = MatrixTarget(tmp_path / "new.md", "md"), MatrixTarget(tmp_path / "page.html", "html")
    assert read_and_regenerate(new, section, None) == (
        "",
        "<!-- handoff:begin matrix -->\n\n<matrix>\n.\n\n<!-- handoff:end -->\n",
    )
    assert read_and_regenerate(page, section, lambda: "whole") == ("", "whole")
    page.path.write_text(f"<!doctype html>\n{GENERATED_MARKER}\nold")
    assert read_and_regenerate(page, section, lambda: "whole")[1] == "whole"
    page.path.write_text("<!doctype html>\nmine")
    with pytest.raises(CapabilitiesError, match="not generated"):
        read_and_regenerate(page, section, lambda: "whole")
    page.path.write_text("mine\n<!-- handoff:begin matrix -->\n<!-- handoff:end -->\n")
    assert read_and_regenerate(page, section, lambda: "whole")[1].startswith("mine\n")
