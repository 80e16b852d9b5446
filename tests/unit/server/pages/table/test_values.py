"""Test the order of a table's cells."""

from __future__ import annotations

import pytest

from airflow_handoff.server.pages.table.values import build_sort_key


@pytest.mark.parametrize(
    "cells",
    [
        [-10, "-2.5", 0.25, "0.5", 9, "10", "n/a"],
        ["PT45S", "PT9M", "PT2H", "P1D", "P10D"],
        ["-P1D", "-PT1H", "PT0S"],
        ["2027-01-01", "2027-01-01T12:00:00+09:00", "2027-01-01T08:00:00Z", "2027-01-01T08:00:00.5Z"],
        ["2027-01-01T08:00:00.25", "2027-01-01T08:00:00.5"],
        ["10:00:00+02:00", "09:00:00Z", "09:00:00.25Z", "09:00:00.5Z"],
        ["2027-13-45", "A-9", "a-10", "Ärger", "P9 plug", "Zeta"],
        [False, True],
    ],
)
def test_cells_are_sorted_by_value(cells: list[object]) -> None:
    """Most of these would have another order as text."""
    assert sorted(reversed(cells), key=build_sort_key) == cells
