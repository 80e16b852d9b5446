"""The installation commands of the quick start work as typed, with pip and this machine's package index."""

from __future__ import annotations

import os
import re
import subprocess

import pytest
from tests.unit.code_blocks import FENCE, ROOT

PAGE = (ROOT / "docs/getting-started/quickstart.md").read_text()
BLOCKS = FENCE.findall(PAGE)


def test_the_constraints_have_the_package_that_the_extra_requires():
    """A file has no ``apache-airflow`` if an index lacked that release when it was compiled."""
    commands = "".join(text for language, text in BLOCKS if language == "shell")
    (name,) = set(re.findall(r"--constraint (\S+)", commands))
    assert re.search("^apache-airflow==", (ROOT / name).read_text(), re.MULTILINE)


@pytest.mark.full
def test_the_commands_install_an_airflow_that_loads_the_dag(tmp_path):
    """The home directory is new, so only the variables and the system's settings configure pip."""
    (tmp_path / "expense.py").write_text(next(text for language, text in BLOCKS if language == "python"))
    later_installations = re.findall(r"^pip install '\.\[pandas.*\n", PAGE, re.MULTILINE)
    script = "".join([BLOCKS[0][1], *later_installations, "handoff check ~/expense.py"])
    variables = {
        name: text for name, text in os.environ.items() if not name.startswith(("AIRFLOW", "PYTHON"))
    }
    output = subprocess.check_output(
        ["bash", "-ec", script], cwd=ROOT, env=variables | {"HOME": str(tmp_path)}, text=True
    )
    assert "Checked 1 Dag with 1 request: no findings." in output
