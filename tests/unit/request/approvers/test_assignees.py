"""A resolver that is stored in a Variable."""

from __future__ import annotations

import pytest

from airflow_handoff._request.approvers.assignees import ResolverFailed, load_resolver


def test_a_typo_is_reported_with_its_line(monkeypatch):
    """Airflow would report that the Variable is missing."""
    monkeypatch.setenv("AIRFLOW_VAR_PEOPLE", '{\n  "group:tax": ["bob"],\n  "group:finance": ["ada",]\n}')
    with pytest.raises(ResolverFailed, match="Variable 'people' is not valid JSON in line 3"):
        load_resolver("variable:people")
    monkeypatch.setenv("AIRFLOW_VAR_PEOPLE", '{"group:finance": ["ada"]}')
    assert load_resolver("variable:people")("group", "finance") == ["ada"]
