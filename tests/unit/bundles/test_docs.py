"""Test the examples in the bundle documentation."""

from __future__ import annotations

import re
import runpy
from pathlib import Path

import pytest

from airflow_handoff.bundles.metadata import parse_manifest

DOCS = Path(__file__).parents[3] / "docs"
PAGE = (DOCS / "reference/protocol.md").read_text()


def test_documented_examples(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The example's assertions hold."""
    monkeypatch.chdir(tmp_path)
    runpy.run_path(str(DOCS / "examples/bundle_index.py"))


def test_documented_manifest() -> None:
    """The manifest is valid, but not without its quotes."""
    (manifest,) = re.findall(r"^```yaml\n(.*?)^```", PAGE, re.M | re.S)
    metadata = parse_manifest(manifest.encode())
    assert metadata.execution_timeout("sales", "load") == 90
    assert metadata.schema_version == "2026-06-16"
    with pytest.raises(ValueError, match="in quotes"):
        parse_manifest(manifest.replace('"2026-06-16"', "2026-06-16").encode())
