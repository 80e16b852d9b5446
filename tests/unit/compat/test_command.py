"""``airflow handoff`` on Airflow 3.2 and later."""

from __future__ import annotations

import subprocess
import sys

import airflow
import pytest

from airflow_handoff import __version__

#: Airflow starts slowly, so older versions run only the last case.
CASES = (
    ((), "pending"),
    (("--version",), __version__),
    (("help",), "answer"),
    (("pending", "--help"), "--json"),
)


@pytest.mark.skipif(
    airflow.__version__.startswith("3.1."), reason="Airflow 3.1 takes no commands from providers"
)
@pytest.mark.parametrize(
    ("arguments", "shown"), [*(pytest.param(*case, marks=pytest.mark.full) for case in CASES[:-1]), CASES[-1]]
)
@pytest.mark.slow
def test_airflow_handoff_forwards_arguments(arguments, shown, tmp_path):
    """Options are forwarded unchanged too."""
    program = "from airflow.__main__ import main; main()"
    arguments = ("--", *arguments) if arguments[:1] == ("--version",) else arguments
    done = subprocess.run(
        [sys.executable, "-c", program, "handoff", *arguments],
        capture_output=True,
        text=True,
        check=False,
        env={"AIRFLOW_HOME": str(tmp_path), "PATH": ""},
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert shown in done.stdout
