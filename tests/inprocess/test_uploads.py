"""The ``human`` fixture and ``handoff test`` take a path for a file field, and need no setting."""

from __future__ import annotations

from pathlib import Path

import pytest

from airflow_handoff.testing.answers import read_answers
from airflow_handoff.testing.human import Human
from airflow_handoff.testing.script import AnswerNotAccepted

EXAMPLE = Path(__file__).resolve().parents[2] / "example_dags/corrected_rows.py"
ROWS = b"sku,price\nA-100,12.50\n"


def test_corrected_rows(human: Human, tmp_path: Path) -> None:
    """The form refuses another extension, and the validator another header."""
    for name, content in {"rows.txt": ROWS, "wrong.csv": b"id,price\n", "rows.csv": ROWS}.items():
        (tmp_path / name).write_bytes(content)
    answers = tmp_path / "answers.yaml"
    answers.write_text(f"- {{task: upload, choose: OK, form: {{rows: {tmp_path}/wrong.csv, reason: Typo}}}}")
    human.will("upload", "OK", form={"rows": tmp_path / "rows.txt", "reason": "Typo"}, refused=True)
    human.will("upload", "OK", form=read_answers(answers)[0].form, by="ada")
    human.will("upload", "OK", form={"rows": tmp_path / "rows.csv", "reason": "Typo"}, by="ada")
    human.will("review", "Approve", by="bob")
    run = human.run(EXAMPLE)
    assert "the first line must be sku,price" in str(run.xcom("upload", "handoff_refused"))
    assert run.asked_by("review")[0].attachments == {"rows.csv": ROWS}
    assert run.xcom("load") == "Loaded 1 rows from rows.csv"


@pytest.mark.full
def test_a_missing_file_is_named(human: Human, tmp_path: Path) -> None:
    """The answer is not sent."""
    human.will("upload", "OK", form={"rows": tmp_path / "missing.csv", "reason": "Typo"})
    with pytest.raises(AnswerNotAccepted, match=r"missing\.csv"):
        human.run(EXAMPLE)
    human._script.answers.clear()
