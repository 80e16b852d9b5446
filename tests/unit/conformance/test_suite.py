"""The pytest integration of the conformance suite, and the documented CI snippet."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest
from tests.unit.conformance.manual_page import PAGE
from tests.unit.conformance.miniatures import MINIATURES, write_reference

from airflow_handoff.compat.versions import HAS_COORDINATORS

pytestmark = pytest.mark.skipif(not HAS_COORDINATORS, reason="once is enough: with the newest Airflow")

SKIP = next(each for each in MINIATURES if each.caught_by == "states/skipped-exits-with-zero")

#: The evidence before the suite has run.
EARLIER = "an earlier run"


def five_lines(folder: Path, only: str) -> subprocess.CompletedProcess[str]:
    """Run the class of the page in a folder whose target is there already."""
    source = re.search(r"^```python\n(from airflow_handoff.conformance.suite.*?)^```", PAGE, re.M | re.S)[1]
    assert len([line for line in source.splitlines() if line.strip()]) <= 5
    source = source.replace('["./target"]', f"[{sys.executable!r}, 'target.py']")
    source = source.replace('manifest = "capabilities.yaml"', f"only = {only.split()!r}")
    (folder / "test_it.py").write_text(source)
    run = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "test_it.py"]
    return subprocess.run(run, cwd=folder, capture_output=True, text=True, check=False)


@pytest.mark.slow
def test_each_case_becomes_a_test(tmp_path):
    """A correct target passes."""
    write_reference(tmp_path)
    done = five_lines(tmp_path, "skipped")
    assert done.returncode == 0, done.stdout
    assert re.search(r"\d{3} passed", done.stdout)


@pytest.mark.full
def test_failure_shows_the_trace(tmp_path):
    """A failure includes the name of the case and the protocol trace."""
    SKIP.write(tmp_path)
    done = five_lines(tmp_path, "skipped")
    assert done.returncode == 1
    assert "states/skipped-exits-with-zero" in done.stdout
    assert "TaskState" in done.stdout
