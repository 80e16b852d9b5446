"""In the XLSX export, text stays text."""

from __future__ import annotations

import csv
import io
import os
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Any

import pytest
from tests.unit.spreadsheets import read_sheets

from airflow_handoff import workbook

TEXTS = [
    *("0018", "1/2", "1e5", "TRUE", "12345678901234567890", "Müller 😀", " padded ", "two\nlines"),
    *("=1+1", "+1", "-1", "@SUM(A1)", "{=1+1}", "https://example.org", "&amp; <b>"),
    *("<r>&</r>", "<r></r></is><f>1+1</f><is><r></r>"),
]
COMMENT = list(workbook.COLUMNS).index("comment")


def written(texts: list[str]) -> io.BytesIO:
    """Return a workbook with one comment per row."""
    with workbook.writing(file := io.BytesIO()) as book:
        book.add({"when": "2027-01-31T09:30:15.900+01:00", "comment": text} for text in texts)
    return file


def comments(file: io.BytesIO, sheet: str = "Decisions") -> list[Any]:
    """Read the comments back."""
    return [row[COMMENT] for row in read_sheets(file)[sheet][1:]]


def test_text_is_stored_exactly() -> None:
    """This includes characters that XML cannot hold, and strings that look like their escapes."""
    texts = [*TEXTS, "a\x01\rb", "_x0041_", "\uffff"]
    assert comments(written(texts)) == texts


@pytest.mark.skipif(
    not shutil.which("ssconvert") and os.environ.get("CI") != "true", reason="Requires Gnumeric"
)
def test_spreadsheet_program_shows_the_same_text(tmp_path: Path) -> None:
    """Gnumeric recalculates the file, and converts no text to a number, date or formula."""
    (tmp_path / "in.xlsx").write_bytes(written(TEXTS).getvalue())
    subprocess.run(["ssconvert", "--recalc", "in.xlsx", "out.csv"], cwd=tmp_path, check=True)
    with (tmp_path / "out.csv").open(newline="", encoding="utf-8") as file:
        rows = list(csv.DictReader(file))
    assert [row["Comment"] for row in rows] == TEXTS
    assert rows[0]["Time (UTC)"].replace("/", "-") == "2027-01-31 08:30:15"


@pytest.mark.parametrize(
    "text", ["x" * 40_000, "😀" * 20_000, f"<r>{'&' * 9000}</r>"], ids=["ascii", "emoji", "xml"]
)
def test_oversized_cell_is_marked(text: str) -> None:
    """Excel would refuse to open the file."""
    (cell,) = comments(written([text]))
    assert len(cell.encode("utf-16-le")) <= 2 * workbook.MAX_CELL
    assert (cell[:100], "Truncated" in cell) == (text[:100], True)


def test_rows_continue_on_another_sheet(monkeypatch: pytest.MonkeyPatch) -> None:
    """XlsxWriter would drop the rows beyond Excel's limit."""
    monkeypatch.setattr(workbook, "MAX_ROWS", 2)
    file = written(["a", "b", "c"])
    assert (comments(file), comments(file, "Decisions 2")) == (["a", "b"], ["c"])


def test_failure_leaves_no_output_and_no_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A partial export must not look complete."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    with pytest.raises(KeyError), workbook.writing(file := io.BytesIO()):
        raise KeyError
    assert (file.getvalue(), list(tmp_path.iterdir())) == (b"", [])
