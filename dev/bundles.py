"""Packs compiled programs for tests and benchmarks."""

from __future__ import annotations

import subprocess
import sys
import tempfile
from pathlib import Path


def pack_program(program: Path, bundle: Path, source: Path | None = None) -> None:
    """Pack a program with the manifest that it prints, and replace the bundle atomically."""
    command = [sys.executable, "-m", "airflow_handoff.cli", "bundle", "pack", str(program), "--force"]
    if source is not None:
        command += ["--source", str(source)]
    with tempfile.TemporaryDirectory() as folder:
        manifest = Path(folder, "manifest.yaml")
        manifest.write_bytes(subprocess.check_output([program, "--airflow-metadata"]))
        subprocess.check_output([*command, "--metadata", manifest, "--output", bundle])
