"""In the XLSX export, text stays text."""

from __future__ import annotations

import csv
import io
import subprocess
import tempfile
from pathlib import Path
from typing import Any

import pytest
from dev.samples import invoices
from tests.unit.spreadsheets import read_sheets, records

from airflow_handoff import _workbook
from airflow_handoff._workbook import sheets
from airflow_handoff.hitl.export import COLUMNS, AuditSum
from airflow_handoff.hitl.tables.sums import AmountColumn, SumGroup, sum_column

TEXTS = [
    *("0018", "1/2", "1e5", "TRUE", "12345678901234567890", "Müller 😀", " padded ", "two\nlines"),
    *("=1+1", "+1", "-1", "@SUM(A1)", "{=1+1}", "https://example.org", "&amp; <b>"),
    *("<r>&</r>", "<r></r></is><f>1+1</f><is><r></r>"),
]
COMMENT = list(COLUMNS).index("comment")


def written(texts: list[str]) -> io.BytesIO:
    """Return a workbook with one comment per row."""
    with _workbook.open_audit_workbook(file := io.BytesIO()) as book:
        book.add_decisions({"when": "2027-01-31T09:30:15.900+01:00", "comment": text} for text in texts)
    return file


def comments(file: io.BytesIO, sheet: str = "Decisions") -> list[Any]:
    """Read the comments back."""
    return [row[COMMENT] for row in read_sheets(file)[sheet][1:]]


def test_text_is_stored_exactly() -> None:
    """This includes characters that XML cannot hold, and strings that look like their escapes."""
    texts = [*TEXTS, "a\x01\rb", "_x0041_", "\uffff"]
    assert comments(written(texts)) == texts


@pytest.mark.slow
@pytest.mark.needs("ssconvert")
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
    assert len(cell.encode("utf-16-le")) <= 2 * sheets.MAX_CELL_CODE_UNITS
    assert (cell[:100], "Truncated" in cell) == (text[:100], True)


def test_rows_continue_on_another_sheet(monkeypatch: pytest.MonkeyPatch) -> None:
    """XlsxWriter would drop the rows beyond Excel's limit."""
    monkeypatch.setattr(sheets, "MAX_ROWS", 2)
    file = written(["a", "b", "c"])
    assert (comments(file), comments(file, "Decisions 2")) == (["a", "b"], ["c"])


def test_failure_leaves_no_output_and_no_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A partial export must not look complete."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    with pytest.raises(KeyError), _workbook.open_audit_workbook(file := io.BytesIO()):
        raise KeyError
    assert (file.getvalue(), list(tmp_path.iterdir())) == (b"", [])


def released(columns: dict[str, str | None], rows: list[dict[str, Any]], sums: dict[str, str]) -> io.BytesIO:
    """Return a workbook with one decision that released *rows*."""
    totals = [AuditSum(column=name, sum=total).model_dump() for name, total in sums.items()]
    table = {"field": "invoices", "columns": columns, "rows": rows, "sums": totals}
    with _workbook.open_audit_workbook(file := io.BytesIO()) as book:
        book.add_decisions([{"id": 1, "subject": "Pay?", "outcome": "approved", "tables": [table]}])
        book.add_about_sheet({}, [])
    return file


@pytest.mark.parametrize(("total", "cell"), [("0.30", 0.3), ("1000000000000001", "1000000000000001")])
def test_control_total_keeps_its_digits(total: str, cell: Any) -> None:
    """The About sheet repeats it, because the sheet has only this release."""
    book = read_sheets(released({"n": "decimal"}, [{"n": total}], {"n": total}))
    assert records(book["Releases"])[0]["Sum"] == dict(book["About"])["Released rows: sum of n"] == cell


def test_a_signed_number_is_not_a_formula_in_csv() -> None:
    """An apostrophe would keep it out of a spreadsheet's sum."""
    assert [_workbook.escape_formulas(text) for text in ("-12.50", "+5", "-1+1")] == ["-12.50", "+5", "'-1+1"]


def test_rows_keep_their_types_in_a_plain_workbook() -> None:
    """A nested value becomes JSON text, and so does a date that spreadsheets lack."""
    columns = {"amount": "decimal", "due": "date", "born": "date", "tags": None, "code": None}
    row = {"amount": "12.50", "due": "2027-01-31", "born": "1899-12-31", "tags": ["ä", 1], "code": "0018"}
    assert read_sheets(io.BytesIO(_workbook.render_xlsx(columns, [row]))) == {
        "Rows": [list(columns), [12.5, 46418, "1899-12-31", '["ä", 1]', "0018"]]
    }


@pytest.mark.full
@pytest.mark.needs("soffice")
def test_sums_of_libreoffice_equal_the_control_totals(tmp_path: Path) -> None:
    """LibreOffice converts the export to its own format, in which formulas are easy to add."""
    rows = invoices.build_payment_run(2_000).model_dump(mode="json")["invoices"]
    sums = {
        name: str(sum_column(AmountColumn(name), rows).by_group[SumGroup()]) for name in ("amount", "vat")
    }
    formats = {"amount": "decimal", "vat": "decimal", "due": "date"}
    file = released({name: formats.get(name) for name in rows[0]}, rows, sums)
    (tmp_path / "export.xlsx").write_bytes(file.getvalue())

    def convert(name: str, target: str) -> None:
        profile = f"-env:UserInstallation={(tmp_path / 'profile').as_uri()}"
        command = ["soffice", profile, "--headless", "--convert-to", target, name]
        subprocess.run(command, cwd=tmp_path, check=True, capture_output=True)

    convert("export.xlsx", "fods")
    sheets = read_sheets(file)
    letters = {name: chr(ord("A") + index) for index, name in enumerate(sheets["Released rows"][0])}
    formulas = [("SUM", "amount"), ("SUM", "vat"), ("COUNT", "due")]
    ranges = {name: f"[$'Released rows'.{letter}2:.{letter}9999]" for name, letter in letters.items()}
    cells = "".join(
        f'<table:table-cell table:formula="of:={one}({ranges[name]})"/>' for one, name in formulas
    )
    document = (tmp_path / "export.fods").read_text(encoding="utf-8")
    sheet = f'<table:table table:name="Check"><table:table-row>{cells}</table:table-row></table:table>'
    (tmp_path / "check.fods").write_text(
        document.replace("<table:table ", f"{sheet}<table:table ", 1), encoding="utf-8"
    )
    convert("check.fods", "csv")
    amount, vat, count = map(float, (tmp_path / "check.csv").read_text().split(","))
    about = {label.removeprefix("Released rows: "): value for label, value in sheets["About"]}
    assert (amount, vat, count) == (about["sum of amount"], about["sum of vat"], about["rows"])
