"""The time in which a program must describe its native Dags."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from airflow_handoff._supervisor.native import get_import_timeout
from airflow_handoff.coordinators.launch import read_native_dags


@pytest.mark.parametrize(("setting", "expected"), [("30", 30), ("5", 10), ("0", None)])
def test_a_program_has_the_dag_import_timeout(monkeypatch, setting, expected):
    """A longer startup timeout still applies."""
    monkeypatch.setenv("AIRFLOW__CORE__DAGBAG_IMPORT_TIMEOUT", setting)
    assert get_import_timeout(Path("sales"), at_least=10) == expected


def test_a_timeout_names_its_setting():
    """The program never answers."""
    with pytest.raises(ValueError, match=r"0.1 seconds; increase \[core\] dagbag_import_timeout"):
        read_native_dags([sys.executable, "-c", "import time; time.sleep(60)"], {}, 0.1)
