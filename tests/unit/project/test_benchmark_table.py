"""The benchmark table reports ratios and missed targets correctly."""

import pytest
from scripts.benchmark_table import RESULTS, render_row, render_table


@pytest.mark.parametrize(
    ("value", "peer", "target", "cells"),
    [
        (3, ("C", 2), "<= 1.2", "3 s | 2 s (C) | 1.50 | ≤ 1.2 **missed**"),
        (3000, ("C", 2000), ">= 1.2", "3,000 s | 2,000 s (C) | 1.50 | ≥ 1.2"),
        (1, ("C", 0), "<= 0", "1 s | 0 s (C) |  | ≤ 0 **missed**"),
        (0.5, None, "<= 1", "0.5 s |  |  | ≤ 1 s"),
    ],
)
def test_row(value, peer, target, cells):
    """A target applies to the ratio, or to the value if there is no ratio."""
    assert render_row("Launch", "3.4", "s", value, peer, target) == f"| Launch | 3.4 | {cells} |"


def test_every_results_file_is_published():
    """A new benchmark must add its rows."""
    text = render_table()
    assert [path.name for path in RESULTS.iterdir() if f"{path.stem.replace('_', '-')}`" not in text] == []
