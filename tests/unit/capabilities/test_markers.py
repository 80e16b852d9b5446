"""Text that resembles a marker."""

from __future__ import annotations

from types import SimpleNamespace

from airflow_handoff.capabilities.markers import find_regions, parse_lines


def test_heading_with_a_hyphenated_word_is_no_marker():
    """A marker may still touch the end of its comment."""
    lines = ["# Handoff: end-to-end tests", "<!--handoff:begin matrix-->", "<!--handoff:end-->"]
    regions = find_regions(parse_lines(lines, "md"), SimpleNamespace(format="md", path="README.md"))
    assert [region.name for region in regions] == ["matrix"]
