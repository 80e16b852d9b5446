"""A Python starter that has grown, in ``handoff bundle build`` and ``handoff run``."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import venv
from pathlib import Path

import pytest
from click.testing import CliRunner

from airflow_handoff._scaffold.starter import write_starter
from airflow_handoff._utils.sdk_path import python_sdk_path
from airflow_handoff.cli import handoff

pytestmark = pytest.mark.slow

RATES = "from pathlib import Path\nRATE = int((Path(__file__).parent / 'rate.txt').read_text())\n"


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    """The starter with a data file, as the working directory."""
    write_starter("python", tmp_path / "shop")
    monkeypatch.chdir(tmp_path / "shop")
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / ".cache"))
    monkeypatch.delenv("AIRFLOW_HANDOFF_PYTHON", raising=False)
    Path("rate.txt").write_text("3")


def use_factor(expression, imports=""):
    """Let the starter multiply by something else."""
    source = Path("tasks.py").read_text().replace("2 * value", f"{expression} * value")
    Path("tasks.py").write_text(source.replace("import logging", f"import logging\n{imports}"))


def run_handoff(*arguments, env=None):
    """Run the command in this process."""
    return CliRunner().invoke(handoff, list(arguments), env=env)


def run_task(*options):
    """Run the command of the README."""
    return run_handoff("run", "--task", "shop.double", "--xcom", "values=[1]", *options, "--", "bundles/shop")


def test_modules_and_data_files_are_in_a_valid_executable():
    """It also starts by itself, as ``ExecutableCoordinator`` needs."""
    Path("rates.py").write_text(RATES)
    use_factor("rates.RATE", "import rates")
    assert run_handoff("bundle", "build").exit_code == 0
    assert run_handoff("bundle", "verify", "bundles/shop").exit_code == 0
    assert "XCom return_value: [3]" in run_task().output
    command = [
        "env",
        f"PYTHONPATH={python_sdk_path()}",
        Path("bundles/shop").absolute(),
        "--airflow-metadata",
    ]
    assert '"double"' in subprocess.check_output(command, cwd="/", text=True)


@pytest.mark.parametrize("path", ["'rate.txt'", "__file__.replace('bundles/shop', 'rate.txt')"])
def test_a_run_does_not_see_the_project(path):
    """A bundle with one module has no data files."""
    use_factor(f"int(open({path}).read())")
    assert run_handoff("bundle", "build").exit_code == 0
    assert "The task ended: failed" in run_task().output
    assert "XCom return_value: [3]" in run_task("--directory", ".").output


@pytest.mark.parametrize("options", [[], ["--dag"]])
def test_a_starter_builds_without_a_warning(capfd, options):
    """The second build also finds the first bundle."""
    run_handoff("init", "python", "new", *options)
    for _ in range(2):
        (line,) = run_handoff("bundle", "build", "new").output.splitlines()
        assert line.endswith(f"({os.path.getsize(line.partition(':')[0]):,} bytes)")
    assert not capfd.readouterr().err


@pytest.mark.parametrize(
    ("options", "names"),
    [([], ["tasks.py"]), (["--include=r*", "--exclude=*.csv"], ["rate.txt", "tasks.py"])],
)
def test_inspect_lists_the_files(options, names):
    """The source is longer than what a zip reader skips at the end of a file."""
    use_factor("2", "#" * 70_000)
    Path("rows.csv").touch()
    assert run_handoff("bundle", "build", *options).exit_code == 0
    document = json.loads(run_handoff("bundle", "inspect", "bundles/shop", "--json").output)
    assert document["files"] == {name: os.path.getsize(name) for name in names}
    assert f"file {names[0]} (" in run_handoff("bundle", "inspect", "bundles/shop").output


@pytest.mark.full
@pytest.mark.parametrize(
    "command", ["handoff bundle build --include data", "python -m airflow_handoff_sdk.pack . -o shop.pyz"]
)
def test_packing_needs_less_memory_than_the_data(command):
    """300 MB that cannot be compressed are packed within 150 MB."""
    with open("data", "wb") as file:
        file.writelines(os.urandom(10**6) for _ in range(300))
    script = f"ulimit -d 146000; PYTHONPATH={python_sdk_path()} {Path(sys.executable).parent}/{command}"
    subprocess.run(["bash", "-ec", script], check=True)


def test_a_run_uses_the_interpreter_of_the_build(capfd):
    """The variable is set only for the build."""
    venv.create(".venv", symlinks=True)
    (packages,) = Path(".venv").glob("lib/*/site-packages")
    (packages / "vendor_rates.py").write_text("RATE = 7")
    use_factor("vendor_rates.RATE", "import vendor_rates")
    assert "could not be packed" in run_handoff("bundle", "build").output
    assert re.search("tasks.py:4: ModuleNotFoundError.*AIRFLOW_HANDOFF_PYTHON", capfd.readouterr().err)

    assert run_handoff("bundle", "build", env={"AIRFLOW_HANDOFF_PYTHON": ".venv/bin/python"}).exit_code == 0
    assert "XCom return_value: [7]" in run_task().output
    assert "ModuleNotFoundError" in run_task("--env", "AIRFLOW_HANDOFF_PYTHON=python3").output
