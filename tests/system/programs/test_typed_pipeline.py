"""Typed values, deferral, assets, logs and cancellation in Rust and Go, on a real Airflow."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest
from tests.system import languages
from tests.system.coordinator_settings import CACHE, SDKS
from tests.system.sdk_programs import build_rust

pytestmark = pytest.mark.since("3.4")


def build() -> None:
    """Build the ``invoices`` examples and pack them for their coordinators."""
    build_rust()  # its first call empties the coordinator's folder
    go, rust = CACHE / "invoices", SDKS / "rust" / "target" / "debug" / "examples" / "invoices"
    languages.run([languages.tool("cargo"), "build", "--all-features", "--example=invoices"], SDKS / "rust")
    languages.run(
        [languages.tool("go"), "build", "-o", go, "./examples/invoices"], SDKS / "go", CGO_ENABLED="0"
    )
    for program, queue in ((go, "go"), (rust, "sdk-rust")):
        metadata, bundle = CACHE / "invoices.yaml", CACHE / queue / "root" / "invoices"
        metadata.write_text(languages.run([program, "--airflow-metadata"], CACHE))
        bundle.unlink(missing_ok=True)
        handoff = Path(sys.executable).with_name("handoff")
        languages.run([handoff, "bundle", "pack", program, "--metadata", metadata, "-o", bundle], CACHE)


@pytest.mark.run("invoices", build=build, until={})
@pytest.mark.journey
def test_python_rust_go_python(run):
    """Dataclasses with dates and decimals come back equal, and tasks that time out clean up."""
    run.wait_run()
    others = {task: state for task, state in run.states().items() if state != "success"}
    assert others == {
        "refund": "skipped",  # a nil slice is an empty list
        "load_template": "skipped",
        "watch_go": "failed",
        "watch_rust": "failed",
    }, run.describe()
    assert run.xcom("compare") == []
    assert run.xcom("total") == 420 * 1100
    assert run.xcom("audit") == {"stored": 1100, "emitted": 1100}
    for task, message, field in (("sort", "sorting", "count"), ("book", "booking", "batch.count")):
        assert f"warning {message}" in run.task_log(task)
        assert f"{field}=1100" in run.task_log(task)
    assert "released the lock" in run.task_log("watch_go")
    assert "released the lock" in run.task_log("watch_rust")
