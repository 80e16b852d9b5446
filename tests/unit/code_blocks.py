"""Find the code blocks of the manual."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
PAGES = [
    *sorted(ROOT.glob("*.md")),
    *sorted(ROOT.glob("changelogs/*.md")),
    *(ROOT / name for name in ("benchmarks/README.md", "tests/README.md", "docs/index.md")),
    *sorted(ROOT.glob("docs/[!_]*/*.md")),
]
FENCE = re.compile(r"^```([\w-]+)[^\n]*\n(.*?)^```", re.MULTILINE | re.DOTALL)


def blocks(*languages: str) -> Iterator[pytest.param]:
    """Yield each code block of the languages, named by its page and line."""
    for page in PAGES:
        text = page.read_text()
        for found in FENCE.finditer(text):
            if found[1] in languages:
                line = text.count("\n", 0, found.start()) + 2
                yield pytest.param(found[2], id=f"{page.relative_to(ROOT)}:{line}")
