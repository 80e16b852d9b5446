"""Test the examples in the bundle documentation."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from airflow_handoff.bundles.metadata import parse_manifest

PAGE = (Path(__file__).parents[3] / "docs" / "language-sdks/bundles.md").read_text()


def test_documented_examples(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The code blocks run in order and share state."""
    monkeypatch.chdir(tmp_path)
    names: dict[str, object] = {}
    for block in re.findall(r"^```python\n(.*?)^```", PAGE, re.M | re.S):
        exec(compile(block, "language-sdks/bundles.md", "exec"), names)


def test_documented_manifest() -> None:
    """The manifest is valid, but not without its quotes."""
    (manifest,) = re.findall(r"^```yaml\n(.*?)^```", PAGE, re.M | re.S)
    metadata = parse_manifest(manifest.encode())
    assert metadata.execution_timeout("sales", "load") == 90
    assert metadata.schema_version == "2026-06-16"
    with pytest.raises(ValueError, match="in quotes"):
        parse_manifest(manifest.replace('"2026-06-16"', "2026-06-16").encode())
