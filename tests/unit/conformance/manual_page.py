"""The manual's page on the conformance suite."""

from __future__ import annotations

from pathlib import Path

PAGE = (Path(__file__).parents[3] / "docs" / "language-sdks/conformance.md").read_text(encoding="utf-8")
