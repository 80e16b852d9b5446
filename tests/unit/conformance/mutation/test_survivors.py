"""Every mutation fails a conformance case, or is listed with a reason. ``pytest -s`` prints the totals."""

from __future__ import annotations

import re
from collections import Counter
from pathlib import Path

import pytest
import yaml
from tests.unit.conformance.mutation.search import Outcome, run_mutations

from airflow_handoff.compat.versions import HAS_NATIVE_DAGS

pytestmark = [
    pytest.mark.full,
    pytest.mark.skipif(not HAS_NATIVE_DAGS, reason="once is enough: with the newest Airflow"),
]


def read_survivors() -> dict[str, str]:
    """Return the category of each pattern in ``survivors.yaml``."""
    document = yaml.safe_load(Path(__file__).with_name("survivors.yaml").read_text(encoding="utf-8"))
    categories = {}
    for category, reasons in document.items():
        for patterns in reasons.values():
            categories |= dict.fromkeys(patterns, category)
    return categories


def find_pattern(name: str, outcome: Outcome, patterns) -> str | None:
    """Return the first pattern that allows a mutation to survive."""
    if outcome is Outcome.UNNOTICED:
        return name if name in patterns else None
    return next((pattern for pattern in patterns if re.fullmatch(pattern, name)), None)


def test_only_the_listed_mutations_survive():
    """The list has no pattern that is no longer needed."""
    categories = read_survivors()
    outcomes = run_mutations()
    survivors = {
        name: find_pattern(name, outcome, categories)
        for name, outcome in outcomes.items()
        if outcome is not Outcome.CAUGHT
    }
    totals = Counter(categories.get(pattern, "unlisted") for pattern in survivors.values())
    print(f"{len(outcomes)} mutations, of which {len(survivors)} survive: {dict(totals)}")  # noqa: T201
    assert {name: outcomes[name].value for name, pattern in survivors.items() if pattern is None} == {}
    assert categories.keys() - set(survivors.values()) == set()
