"""Test reading the secret key from a command or a secrets backend."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from airflow_handoff.compat.secrets import read_link_keys

BACKEND = """
from airflow.secrets import BaseSecretsBackend


class Vault(BaseSecretsBackend):
    def get_config(self, key):
        return {"handoff/links": "from-the-backend"}.get(key)
"""
READ = "from airflow_handoff.compat.secrets import read_link_keys; print(read_link_keys())"


@pytest.mark.parametrize(
    ("option", "expected"),
    [
        pytest.param({"SECRET_KEY_CMD": "printf from-a-command"}, "from-a-command", marks=pytest.mark.full),
        ({"SECRET_KEY_SECRET": "handoff/links"}, "from-the-backend"),
    ],
)
@pytest.mark.slow
def test_secret_key_sources(tmp_path: Path, option: dict[str, str], expected: str) -> None:
    """This runs in a subprocess, because Airflow reads its configuration once."""
    (tmp_path / "vault.py").write_text(BACKEND)
    kept = {name: value for name, value in os.environ.items() if not name.startswith("AIRFLOW__")}
    environment = {
        **kept,
        "AIRFLOW_HOME": str(tmp_path),
        "PYTHONPATH": str(tmp_path),
        "AIRFLOW__SECRETS__BACKEND": "vault.Vault",
        **{f"AIRFLOW__HANDOFF__{name}": value for name, value in option.items()},
    }
    done = subprocess.run(
        [sys.executable, "-c", READ], env=environment, capture_output=True, text=True, check=False
    )
    assert done.stdout.splitlines()[-1:] == [expected], done.stderr


def test_plain_secret_key(monkeypatch: pytest.MonkeyPatch) -> None:
    """The secret key has no default value."""
    monkeypatch.delenv("AIRFLOW__HANDOFF__SECRET_KEY", raising=False)
    assert read_link_keys() == ""
    monkeypatch.setenv("AIRFLOW__HANDOFF__SECRET_KEY", "written")
    assert read_link_keys() == "written"
