"""Builds test programs against the SDKs of this checkout."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Collection
from pathlib import Path

from tests.tools import require_tools, skip_or_fail

from airflow_handoff._scaffold.starter import write_starter
from airflow_handoff._utils.sdk_path import python_sdk_path, sdk_sources

SOURCES = Path(__file__).resolve().parents[2] / "languages"


def build(
    language: str, name: str, parent: Path, sdk: Path | None = None, omit: Collection[str] = ()
) -> list[str]:
    """Build the program in ``tests/languages/<name>`` and return its command.

    :param sdk: the folder of another version of the SDK.
    :param omit: the names of Go files to leave out.
    """
    if language == "python":
        path = sdk / "src" if sdk else python_sdk_path()
        runner = ["env", f"PYTHONPATH={path}", sys.executable, "-m", "airflow_handoff_sdk.run"]
        return [*runner, str(SOURCES / name / "main.py")]
    folder, current = parent / language / name, sdk_sources(language)
    write_starter(language, folder, sdk=str(sdk or current))
    if language == "go":
        for source in (SOURCES / name).glob("*.go"):
            if source.name not in omit:
                shutil.copy(source, folder)
        command, program = ["go", "build", "-mod=mod"], folder / name
    else:
        shutil.copy(SOURCES / name / "main.rs", folder / "src")
        with (folder / "Cargo.toml").open("a") as manifest:  # It ends with its dependencies.
            manifest.write('serde = { version = "1", features = ["derive"] }\nserde_json = "1"\n')
        target = Path(os.environ.get("CARGO_TARGET_DIR", current / "target"))
        command, program = ["cargo", "build", "-q", f"--target-dir={target}"], target / "debug" / name
    require_tools(command[0])
    subprocess.run(command, cwd=folder, env={**os.environ, "CGO_ENABLED": "0"}, check=True)
    return [str(program)]


def extract_sdk(language: str, commit: str, parent: Path) -> Path:
    """Write the SDK of an earlier commit, and return its folder."""
    root = SOURCES.parents[1]
    if not (root / ".git").exists():
        skip_or_fail("The earlier SDKs are in the Git history")
    archive = subprocess.check_output(["git", "archive", commit, f"sdks/{language}"], cwd=root)
    subprocess.run(["tar", "-xm"], input=archive, cwd=parent, check=True)
    return parent / "sdks" / language


def reporting(path: Path, *entries: dict) -> Path:
    """Write a program that only reports these serialized Dags."""
    path.write_text(f"#!/bin/sh\ncat <<'END'\n{json.dumps({'serialized_dags': entries})}\nEND\n")
    path.chmod(0o755)
    return path
