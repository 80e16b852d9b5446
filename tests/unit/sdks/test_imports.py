"""Files of an SDK import in one direction."""

from __future__ import annotations

import re
from graphlib import TopologicalSorter
from pathlib import Path

import pytest

SDKS = Path(__file__).resolve().parents[3] / "sdks"


@pytest.mark.parametrize(
    ("files", "imported"),
    [
        ("python/src/airflow_handoff_sdk/*.py", r"from airflow_handoff_sdk(?:\.| import )(\w+)"),
        ("rust/src/*.rs", r"^(?!\s*//).*?\bcrate::(\w+)"),
    ],
    ids=["python", "rust"],
)
def test_no_import_cycles(files, imported):
    """This includes local and type-only imports. The package root only re-exports names."""
    paths = [path for path in SDKS.glob(files) if path.stem not in ("__init__", "lib")]
    graph = {path.stem: {*re.findall(imported, path.read_text(), re.M)} - {path.stem} for path in paths}
    assert len(graph) > 15
    TopologicalSorter(graph).prepare()  # a CycleError names the circle
