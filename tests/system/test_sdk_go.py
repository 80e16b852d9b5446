"""A Go task on a real Airflow."""

from __future__ import annotations

import functools
import shutil
import subprocess

import pytest
from dev.stack import NEWEST, ROOT

from airflow_handoff._scaffold.starter import write_go_module
from tests.system.coordinator_settings import CACHE
from tests.system.languages import available, run, tool

pytestmark = pytest.mark.since("3.3")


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


def test_a_task_in_go(stack):
    """The run succeeds, its XCom is doubled, and the program's own record is in the task log."""
    available(build)
    stack.wait_dag("sdks_go")
    run_id = stack.trigger("sdks_go")
    state = stack.wait_run("sdks_go", run_id, timeout=300)
    assert state == "success", stack.describe("sdks_go", run_id)
    assert stack.xcom("sdks_go", run_id, "double") == [2, 4, 6]
    assert "doubling in go" in stack.task_log("sdks_go", run_id, "double")
