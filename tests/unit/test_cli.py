"""The ``handoff`` command itself; what its sub-commands do is tested in their rooms."""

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

from airflow_handoff import __version__, cli, output
from airflow_handoff.client.errors import NotOpen
from airflow_handoff.exceptions import HandoffError


def test_version_is_the_package_version():
    """``--version`` prints the version of the package."""
    done = CliRunner().invoke(cli.handoff, ["--version"])
    assert done.output.split()[-1] == __version__


def test_help_names_every_command_with_its_line():
    """``--help`` is written out of the table."""
    shown = CliRunner().invoke(cli.handoff, ["--help"], terminal_width=200).output
    for name, (_, _, line) in cli.COMMANDS.items():
        assert name in shown
        assert line in shown


@pytest.mark.parametrize("group", ["links", "bundle", "capabilities", "wire", "conformance"])
def test_no_line_of_help_is_cut_off(group):
    """Each sub-command is told in a line that fits a terminal."""
    shown = CliRunner().invoke(cli.handoff, [group, "--help"], terminal_width=80).output
    assert "..." not in shown.split("Commands:")[1]


def test_a_bundle_that_is_not_there_is_told_in_words(tmp_path):
    """Without the number of the system's error, and without its path twice."""
    done = CliRunner().invoke(cli.handoff, ["bundle", "inspect", str(tmp_path / "sales")])
    assert done.stderr == f"Error: {tmp_path / 'sales'}: No such file or directory\n"


def test_an_unknown_command_is_told_so():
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


def test_the_agents_command_names_all_that_it_needs(monkeypatch):
    """Where httpx and mcp are both missing, one installation is enough."""

    def without(name):
        raise ModuleNotFoundError("No module named 'httpx'", name="httpx")

    monkeypatch.setattr(importlib, "import_module", without)
    done = CliRunner().invoke(cli.handoff, ["mcp"])
    assert "`pip install 'mcp>=2.0' httpx rich`" in done.output


def test_a_dag_is_not_tested_without_airflow(monkeypatch, tmp_path):
    """`handoff test` says what to install, as `handoff doctor` does."""
    monkeypatch.setattr("airflow_handoff.compat.versions.installed_airflow", lambda: None)
    done = CliRunner().invoke(cli.handoff, ["test", str(tmp_path / "dag.py")])
    assert done.exit_code == 2
    assert "handoff test needs Apache Airflow 3.1 or later" in done.output


@pytest.mark.parametrize(
    ("error", "code", "told"),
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
def test_what_stops_a_command_is_one_line(monkeypatch, error, code, told):
    """Whichever command it is; one whose reader has gone (`| head`) says nothing."""

    def stopped():
        raise error

    monkeypatch.setattr(output, "_discard_output", lambda: None)
    monkeypatch.setitem(cli.handoff.commands, "stopped", click.Command("stopped", callback=stopped))
    done = CliRunner().invoke(cli.handoff, ["stopped"])
    assert (done.exit_code, done.output[: len(told) or None]) == (code, told)
    assert done.output.strip().count("\n") == 0


def test_a_terminal_that_does_not_know_a_sign_gets_its_number(monkeypatch):
    """No traceback in the middle of a list, as under Windows' code pages."""
    written = io.TextIOWrapper(io.BytesIO(), encoding="cp1252")
    monkeypatch.setattr("sys.stdout", written)
    monkeypatch.setitem(
        cli.handoff.commands, "told", click.Command("told", callback=lambda: click.echo("é \N{CHECK MARK}"))
    )
    with pytest.raises(SystemExit):
        cli.main(["told"])
    assert written.buffer.getvalue().decode("cp1252").strip() == "é \\u2713"


def test_the_console_script_is_there():
    """The module runs as a program too."""
    command = [sys.executable, "-m", "airflow_handoff.cli", "--version"]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    assert done.stdout.strip().endswith(__version__)


@pytest.mark.skipif(not Path("/dev/full").exists(), reason="this system has no /dev/full")
def test_output_that_cannot_be_written_is_one_sentence():
    """A full disk behind the standard output exits 74 without a traceback."""
    command = [sys.executable, "-m", "airflow_handoff.cli", "--help"]
    with Path("/dev/full").open("w") as full:
        done = subprocess.run(command, stdout=full, stderr=subprocess.PIPE, text=True, check=False)
    assert (done.returncode, done.stderr) == (
        74,
        "Error: The output could not be written: No space left on device.\n",
    )
