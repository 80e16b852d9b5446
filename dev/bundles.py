"""Packs compiled programs for tests and benchmarks."""

from __future__ import annotations

import subprocess
import sys
import tempfile
from pathlib import Path

import yaml


def pack_program(program: Path, bundle: Path, source: Path | None = None, schema: str | None = None) -> None:
    """Pack a program with the manifest that it prints, and replace the bundle atomically.

    :param schema: Replaces the supervisor schema that it declares.
    """
    command = [sys.executable, "-m", "airflow_handoff.cli", "bundle", "pack", str(program), "--force"]
    if source is not None:
        command += ["--source", str(source)]
    with tempfile.TemporaryDirectory() as folder:
        manifest = Path(folder, "manifest.yaml")
        metadata = yaml.safe_load(subprocess.check_output([program, "--airflow-metadata"]))
        if schema is not None:
            metadata["sdk"]["supervisor_schema_version"] = schema
        manifest.write_text(yaml.safe_dump(metadata))
        subprocess.check_output([*command, "--metadata", manifest, "--output", bundle])
