"""The pytest plugin is loaded in every environment that has Handoff, whatever its pytest version."""

from __future__ import annotations

import pytest
from scripts.installer import ROOT, run_uv


@pytest.mark.slow
def test_plugin_does_not_break_unrelated_tests_under_pytest_6(tmp_path, monkeypatch):
    """pytest 6 lacks APIs such as ``StashKey``, so the plugin must load without them."""
    (tmp_path / "test_unrelated.py").write_text("def test_sum():\n    assert 1 + 1 == 2\n")
    monkeypatch.setenv("PYTHONPATH", str(ROOT / "provider"))
    old_pytest = ("tool", "run", "pytest@6.2.5")
    output = run_uv(*old_pytest, "-p", "airflow_handoff.testing.plugin", tmp_path)
    assert "1 passed" in output
