"""Read the files of the manual's recipes."""

from __future__ import annotations

import re
from pathlib import Path

PAGE = Path(__file__).parents[1] / "docs" / "hitl" / "recipes.md"


def write_recipe(name: str, folder: Path) -> Path:
    """Save the code block that starts with a file name, and return its path."""
    (source,) = re.findall(rf"^```python\n(# {re.escape(name)}\n.*?)^```", PAGE.read_text(), re.M | re.S)
    path = folder / name
    path.write_text(source)
    return path
