"""Builds test programs against the SDKs of this checkout."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from airflow_handoff._scaffold.starter import write_starter
from airflow_handoff.sdk_path import python_sdk_path, sdk_sources

SOURCES = Path(__file__).resolve().parents[2] / "languages"


def build(language: str, name: str, parent: Path) -> list[str]:
    """Build the program in ``tests/languages/<name>`` and return its command."""
    if language == "python":
        runner = ["env", f"PYTHONPATH={python_sdk_path()}", sys.executable, "-m", "airflow_handoff_sdk.run"]
        return [*runner, str(SOURCES / name / "main.py")]
    folder, sdk = parent / language / name, sdk_sources(language)
    write_starter(language, folder, sdk=str(sdk))
    if language == "go":
        shutil.copy(SOURCES / name / "main.go", folder)
        command, program = ["go", "build"], folder / name
    else:
        shutil.copy(SOURCES / name / "main.rs", folder / "src")
        target = Path(os.environ.get("CARGO_TARGET_DIR", sdk / "target"))
        command, program = ["cargo", "build", "-q", f"--target-dir={target}"], target / "debug" / name
    if shutil.which(command[0]) is None:
        (pytest.fail if os.environ.get("CI") == "true" else pytest.skip)(f"{command[0]} is not installed")
    subprocess.run(command, cwd=folder, env={**os.environ, "CGO_ENABLED": "0"}, check=True)
    return [str(program)]
