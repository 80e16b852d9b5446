"""The summary of ``make test-full`` has the latest result of each part."""

from __future__ import annotations

import pytest
from scripts import record_parts


@pytest.mark.needs("make")
def test_summary_lists_passed_failed_and_missing_parts(tmp_path, monkeypatch, capsys):
    """A part that is repeated replaces only its own result."""
    monkeypatch.setattr(record_parts, "RESULTS", tmp_path / "parts")
    monkeypatch.chdir(tmp_path)
    (tmp_path / "Makefile").write_text("good:\n\t@true\nbad:\n\t@test -e fixed\n")
    assert [record_parts.run_part(part) for part in ("good", "bad")] == [True, False]
    assert not record_parts.print_summary(["good", "bad", "other"])
    lines = capsys.readouterr().out.splitlines()
    assert [line.split()[:2] for line in lines] == [["good", "passed"], ["bad", "failed"], ["other", "not"]]
    (tmp_path / "fixed").touch()
    assert record_parts.run_part("bad")
    assert record_parts.print_summary(["good", "bad"])
