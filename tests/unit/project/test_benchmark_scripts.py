"""The benchmarks that Make runs as scripts find their imports."""

import re
import subprocess

import pytest
from dev.stack import NEWEST, ROOT

pytestmark = pytest.mark.full

#: The benchmarks run only in this environment.
PYTHON = ROOT / f".venv-{NEWEST}" / "bin" / "python"
#: A script has its own folder on the path, instead of the current one.
IMPORT_SCRIPT = "import runpy, sys; sys.path[0] = 'benchmarks'; runpy.run_path(sys.argv[1])"


def list_scripts():
    """Return the scripts in the Makefile's list of benchmarks."""
    makefile = (ROOT / "Makefile").read_text().replace("\\\n", " ")
    (targets,) = re.findall(r"^BENCHMARKS := (.+)", makefile, re.MULTILINE)
    return [target.removeprefix("bench-").replace("-", "_") for target in targets.split()]


@pytest.mark.parametrize("name", [*list_scripts(), "answers"])
def test_script_can_be_imported(name):
    """The script itself must add the project to the path."""
    command = [PYTHON, "-c", IMPORT_SCRIPT, f"benchmarks/{name}.py"]
    result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr
