"""Each page keeps to its budget in ``docs/budgets.toml``."""

from __future__ import annotations

import pytest
from scripts.count_words import GENERATED, ROOT, count_written_words, read_budgets

BUDGETS = read_budgets()
MANUAL = {page.relative_to(ROOT).as_posix() for page in ROOT.glob("docs/[!_]*/*.md")} | {"docs/index.md"}


@pytest.mark.parametrize("page", BUDGETS)
def test_page_keeps_to_its_budget(page):
    """Move a fact to its reference page, or lower another budget. Do not compress the sentences."""
    assert count_written_words((ROOT / page).read_text(encoding="utf-8")) <= BUDGETS[page]


def test_every_page_has_a_budget():
    """The exception is a guide that ``handoff new-language`` has just added."""
    assert [page for page in MANUAL - BUDGETS.keys() if "/language-sdks/sdk-" not in page] == []


def test_budgets_add_up_to_at_most_60000_words():
    """The README and the changelog are not part of the manual."""
    assert sum(BUDGETS[page] for page in MANUAL & BUDGETS.keys()) <= 60_000


def test_generated_blocks_have_at_most_20000_words():
    """Prose cannot move there without a limit."""
    texts = ((ROOT / page).read_text(encoding="utf-8") for page in MANUAL)
    assert sum(len(block[0].split()) for text in texts for block in GENERATED.finditer(text)) <= 20_000


def test_only_generated_blocks_are_left_out():
    """Both kinds of markers count as generated."""
    table = "<!-- table:begin -->\nb\n<!-- table:end -->"
    matrix = "<!-- handoff:begin matrix -->\ne\n<!-- handoff:end -->"
    assert count_written_words(f"a\n{table}\nc d\n{matrix}\n") == 3
