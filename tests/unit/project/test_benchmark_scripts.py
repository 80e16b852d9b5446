"""Each benchmark that its guide names exists, and finds its imports."""

import re
import subprocess

import pytest
from dev.stack import NEWEST, ROOT

pytestmark = pytest.mark.full

NAMES = set(re.findall(r"make bench-([a-z-]+)", (ROOT / "benchmarks" / "README.md").read_text()))


@pytest.mark.parametrize("name", sorted(NAMES))
def test_benchmark_can_be_imported(name):
    """Make runs it as a module."""
    environment = f"{NEWEST}-fab" if name in ("start-check", "batch-shapes") else NEWEST
    python = ROOT / f".venv-{environment}" / "bin" / "python"
    command = [python, "-c", f"import benchmarks.{name.replace('-', '_')}"]
    result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr
