"""The summary of ``make test-full`` has the latest result of each part."""

from __future__ import annotations

import sys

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


@pytest.mark.slow
@pytest.mark.needs("make")
def test_missing_tool_fails_a_part(tmp_path, monkeypatch, capfd):
    """Outside CI, such a test would be skipped."""
    monkeypatch.delenv("CI", raising=False)
    monkeypatch.setenv("PYTHONPATH", str(record_parts.ROOT))
    monkeypatch.setattr(record_parts, "RESULTS", tmp_path / "parts")
    monkeypatch.chdir(tmp_path)
    (tmp_path / "Makefile").write_text(f'part:\n\t@"{sys.executable}" -m pytest test_tool.py\n')
    (tmp_path / "test_tool.py").write_text(
        "from tests.tools import require_tools\n\ndef test_tool():\n    require_tools('missing-tool')\n"
    )
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    assert not record_parts.run_part("part")
    assert "Not installed: missing-tool" in capfd.readouterr().out
