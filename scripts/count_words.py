"""Print the written words of each page beside its budget. Generated blocks are not counted."""

from __future__ import annotations

import re
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
GENERATED = re.compile(r"^<!-- (\w+):begin[^\n]*-->$.*?^<!-- \1:end -->$", re.MULTILINE | re.DOTALL)


def read_budgets() -> dict[str, int]:
    """Return the budget of each page, by its path in the repository."""
    return tomllib.loads((ROOT / "docs" / "budgets.toml").read_text(encoding="utf-8"))


def count_written_words(text: str) -> int:
    """Count as ``wc -w`` does, including code and tables."""
    return len(GENERATED.sub("", text).split())


def main() -> None:
    """Print a line for each page, and the total of the manual."""
    total = 0
    for page, budget in read_budgets().items():
        words = count_written_words((ROOT / page).read_text(encoding="utf-8"))
        print(f"{words:6} {budget:6} {page}")
        if page.startswith("docs/"):
            total += words
    print(f"{total:6} written words in docs/")


if __name__ == "__main__":
    main()
