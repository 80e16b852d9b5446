"""Build the programs of the Go SDK."""

from __future__ import annotations

import functools
import shutil
import subprocess

from dev.stack import NEWEST, ROOT

from airflow_handoff._scaffold.starter import write_go_module
from tests.system.coordinator_settings import CACHE
from tests.system.languages import run, tool


@functools.cache  # Other tests may be running the binary.
def build() -> None:
    """Put the bundle of the Dag `sdks_go` where the coordinator looks for it."""
    work, root = CACHE / "go_sdk", CACHE / "go" / "root"
    shutil.rmtree(work, ignore_errors=True)
    work.mkdir(parents=True)
    root.mkdir(parents=True, exist_ok=True)
    source = shutil.copy(ROOT / "tests" / "languages" / "go_sdk" / "main.go", work)
    write_go_module(work, "numbers", ROOT / "sdks" / "go")
    run([tool("go"), "build", "-o", "program", "."], work, CGO_ENABLED="0")
    described = subprocess.run([work / "program", "--airflow-metadata"], capture_output=True, check=True)
    (work / "metadata.yaml").write_bytes(described.stdout)
    (root / "sdks_go").unlink(missing_ok=True)
    pack = [ROOT / f".venv-{NEWEST}" / "bin" / "handoff", "bundle", "pack", work / "program"]
    pack += ["--metadata", work / "metadata.yaml", "--source", source, "-o", root / "sdks_go"]
    subprocess.run(pack, check=True)
