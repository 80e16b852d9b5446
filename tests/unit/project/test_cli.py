"""The top-level ``handoff`` command."""

from __future__ import annotations

import errno
import importlib
import io
import subprocess
import sys
from pathlib import Path

import click
import pytest
from click.testing import CliRunner
from sqlalchemy.exc import OperationalError

from airflow_handoff import __version__, cli
from airflow_handoff._utils import output
from airflow_handoff.client.errors import NotOpen
from airflow_handoff.exceptions import HandoffError


def test_version_is_the_package_version():
    """``--version`` prints the version of the package."""
    done = CliRunner().invoke(cli.handoff, ["--version"])
    assert done.output.split()[-1] == __version__


def test_help_names_every_command_with_its_line():
    """``--help`` is generated from the command table."""
    shown = CliRunner().invoke(cli.handoff, ["--help"], terminal_width=200).output
    for name, (_, _, line) in cli.COMMANDS.items():
        assert name in shown
        assert line in shown


@pytest.mark.parametrize("group", ["links", "bundle", "capabilities", "wire", "conformance"])
def test_no_line_of_help_is_cut_off(group):
    """Each summary fits on one terminal line."""
    shown = CliRunner().invoke(cli.handoff, [group, "--help"], terminal_width=80).output
    assert "..." not in shown.split("Commands:")[1]


def test_missing_bundle_error(tmp_path):
    """It omits the errno and shows the path once."""
    done = CliRunner().invoke(cli.handoff, ["bundle", "inspect", str(tmp_path / "sales")])
    assert done.stderr == f"Error: {tmp_path / 'sales'}: No such file or directory\n"


def test_unknown_command_error():
    """A misspelt command exits 2 with one sentence and no traceback."""
    done = CliRunner().invoke(cli.handoff, ["aprove"])
    assert done.exit_code == 2
    assert "aprove" in done.output


@pytest.mark.parametrize("module", ["httpx", "rich"])
def test_a_missing_package_is_named(monkeypatch, module):
    """A command whose optional dependency is missing exits 2 and says what to install."""

    def without(name):
        raise ModuleNotFoundError(f"No module named {module!r}", name=module)

    monkeypatch.setattr(importlib, "import_module", without)
    done = CliRunner().invoke(cli.handoff, [next(iter(cli.COMMANDS))])
    assert done.exit_code == 2
    assert "`pip install httpx rich`" in done.output
    assert "Traceback" not in done.output


def test_mcp_error_names_all_missing_packages(monkeypatch):
    """One command installs both httpx and mcp."""

    def without(name):
        raise ModuleNotFoundError("No module named 'httpx'", name="httpx")

    monkeypatch.setattr(importlib, "import_module", without)
    done = CliRunner().invoke(cli.handoff, ["mcp"])
    assert "`pip install 'mcp>=2.0' httpx rich`" in done.output


def test_a_dag_is_not_tested_without_airflow(monkeypatch, tmp_path):
    """`handoff test` says what to install, as `handoff doctor` does."""
    monkeypatch.setattr("airflow_handoff.compat.versions.get_airflow_version", lambda: None)
    done = CliRunner().invoke(cli.handoff, ["test", str(tmp_path / "dag.py")])
    assert done.exit_code == 2
    assert "handoff test needs Apache Airflow 3.1 or later" in done.output


@pytest.mark.parametrize(
    ("error", "code", "reported"),
    [
        (NotOpen("somebody was faster"), 5, "Error: somebody was faster\n"),
        (HandoffError("a file is wrong"), 2, "Error: a file is wrong\n"),
        (
            PermissionError(errno.EACCES, "Permission denied", "out.json"),
            2,
            "Error: out.json: Permission denied\n",
        ),
        (
            OperationalError("SELECT", {}, Exception("no such table: dag")),
            2,
            "Error: Cannot read Airflow's database",
        ),
        (KeyboardInterrupt(), 130, "\nAborted!\n"),
        (BrokenPipeError(), 141, ""),
    ],
)
def test_errors_are_one_line(monkeypatch, error, code, reported):
    """A broken pipe prints nothing."""

    def stopped():
        raise error

    monkeypatch.setattr(output, "_discard_output", lambda: None)
    monkeypatch.setitem(cli.handoff.commands, "stopped", click.Command("stopped", callback=stopped))
    done = CliRunner().invoke(cli.handoff, ["stopped"])
    assert (done.exit_code, done.output[: len(reported) or None]) == (code, reported)
    assert done.output.strip().count("\n") == 0


def test_unencodable_characters_are_escaped(monkeypatch):
    """This happens with Windows code pages."""
    written = io.TextIOWrapper(io.BytesIO(), encoding="cp1252")
    monkeypatch.setattr("sys.stdout", written)
    monkeypatch.setitem(
        cli.handoff.commands,
        "reported",
        click.Command("reported", callback=lambda: click.echo("é \N{CHECK MARK}")),
    )
    with pytest.raises(SystemExit):
        cli.main(["reported"])
    assert written.buffer.getvalue().decode("cp1252").strip() == "é \\u2713"


def test_the_console_script_is_there():
    """The module runs as a program too."""
    command = [sys.executable, "-m", "airflow_handoff.cli", "--version"]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    assert done.stdout.strip().endswith(__version__)


@pytest.mark.skipif(not Path("/dev/full").exists(), reason="this system has no /dev/full")
def test_output_write_error():
    """A full disk behind the standard output exits 74 without a traceback."""
    command = [sys.executable, "-m", "airflow_handoff.cli", "--help"]
    with Path("/dev/full").open("w") as full:
        done = subprocess.run(command, stdout=full, stderr=subprocess.PIPE, text=True, check=False)
    assert (done.returncode, done.stderr) == (
        74,
        "Error: The output could not be written: No space left on device.\n",
    )
