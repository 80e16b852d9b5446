"""The Makefile's targets."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from scripts import environment
from tests.system import conftest as campaign

ROOT = Path(__file__).resolve().parents[2]


@pytest.mark.slow  # `make test` creates only two of them.
@pytest.mark.parametrize("version", environment.SEVERAL["all"])
def test_environments_are_complete(version):
    """Each has its Airflow, a supported Python and the test tools."""
    python = ROOT / f".venv-{version}" / "bin" / "python"
    if not python.exists() and os.environ.get("CI") != "true":
        pytest.skip(f"there is no .venv-{version}: `make venv AIRFLOW={version}`")
    ask = (
        "import sys, pytest, hypothesis, httpx, airflow_handoff, importlib.metadata as m; "
        "print(*sys.version_info[:2], m.version('apache-airflow-core'), airflow_handoff.__file__)"
    )
    done = subprocess.run([str(python), "-c", ask], capture_output=True, text=True, check=True)
    major, minor, airflow, ours = done.stdout.split()
    assert (int(major), int(minor)) < ((3, 14) if version == "3.1" else (3, 15))
    assert airflow.startswith(f"{version}.")
    assert Path(ours).is_relative_to(ROOT / "provider")
    newest = (ROOT / ".venv").resolve() == python.parents[1].resolve()
    assert newest == (version == environment.NEWEST)


def test_two_makes_at_once_take_turns(tmp_path):
    """`make demo` beside `make test` in a fresh clone: the second waits and says so."""
    program = (
        "import pathlib, sys\nfrom scripts import environment\n"
        "environment.TOOLS = pathlib.Path(sys.argv[1])\n"
        "with environment.alone():\n    print('making', flush=True)\n    sys.stdin.readline()"
    )
    command = [sys.executable, "-c", program, str(tmp_path)]
    pipes: Any = {"cwd": ROOT, "stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(command, **pipes) as first:
        assert first.stdout.readline() == "making\n"
        with subprocess.Popen(command, **pipes) as second:
            assert "waiting for it" in second.stdout.readline()
            assert first.communicate("go on\n")[0] == ""
            assert second.communicate("go on\n")[0] == "making\n"


# -- what checks cost


@pytest.mark.parametrize(
    ("budget", "ci", "exits", "code"),
    [("60", "true", 0, 0), ("60", "true", 3, 3), ("0", "", 0, 0), ("0", "true", 0, 0), ("0", "true", 3, 3)],
)
def test_exceeded_budget_warns_and_keeps_the_exit_code(budget, ci, exits, code):
    """CPU time includes child processes."""
    work = "import subprocess, sys\nsubprocess.run([sys.executable, '-c', 'sum(range(10**6))'])\n"
    done = subprocess.run(
        [
            sys.executable,
            "scripts/budget.py",
            "make it",
            budget,
            sys.executable,
            "-c",
            f"{work}sys.exit({exits})",
        ],
        cwd=ROOT,
        env={**os.environ, "CI": ci},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == code
    assert f"of {budget} CPU seconds" in done.stdout
    assert ("WARNING" in done.stdout) == (budget == "0")


# -- optional tools


@pytest.fixture
def bare_path(tmp_path):
    """A PATH with nothing on it but what the script itself needs: no tool, no apt-get."""
    for name in ("sh", "ls", "id"):
        (tmp_path / name).symlink_to(shutil.which(name))
    return str(tmp_path)


@pytest.mark.parametrize(("ci", "code"), [("", 0), ("true", 1)])
def test_a_missing_tool_is_one_line_and_in_ci_a_failure(bare_path, ci, code):
    """``scripts/install-tools.sh`` where the tools cannot be installed."""
    done = subprocess.run(
        [f"{bare_path}/sh", str(ROOT / "scripts" / "install-tools.sh")],
        env={"PATH": bare_path, "CI": ci},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == code
    assert done.stdout == ""
    (line,) = done.stderr.splitlines()
    assert "chromium" in line
    assert "redis-server" in line
    assert "skipped" in line


@pytest.mark.parametrize(("ci", "outcome"), [("", pytest.skip.Exception), ("true", pytest.fail.Exception)])
def test_a_test_that_needs_a_missing_tool_is_skipped_and_fails_in_ci(monkeypatch, ci, outcome):
    """The mark ``needs`` names the tool and the script that installs it."""
    monkeypatch.setattr(campaign, "has_tool", lambda name: name != "chromium")
    monkeypatch.setenv("CI", ci)
    mark = SimpleNamespace(args=("postgresql", "chromium"))
    item: Any = SimpleNamespace(iter_markers=lambda name: [mark])
    with pytest.raises(outcome, match=r"missing: chromium \(scripts/install-tools.sh"):
        campaign.pytest_runtest_setup(item)
    monkeypatch.setattr(campaign, "has_tool", lambda name: True)
    campaign.pytest_runtest_setup(item)


def test_ci_runs_unit_and_system_tests():
    """CI requires all tools to be installed."""
    lines = (ROOT / ".ci" / "run").read_text().splitlines()
    assert lines[-3:] == ["export CI=true", "make test", "make test-system"]
    assert "set -euo pipefail" in lines
    assert os.access(ROOT / ".ci" / "run", os.X_OK)
