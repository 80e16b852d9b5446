"""A seeded selection of comparisons with the standard provider. ``make compare`` runs more."""

from __future__ import annotations

import functools
import itertools
from collections import Counter
from pathlib import Path

import pytest
from tests.model.reference import differences, search
from tests.model.reference.actions import ACTIONS
from tests.model.reference.plans import SHAPES
from tests.standard_provider import needs_current_standard_provider

SEED = 1
SELECTION = list(itertools.islice(search.plans_for(SEED, short=True), len(SHAPES)))
SHAPES_IN_CI = ("pipeline", "branch", "cleanup", "random")
PAGE = Path(__file__).parents[3] / "docs" / "reference" / "standard-differences.md"


@pytest.fixture(scope="module")
def result(airflow):
    """Returns the result of a history, which runs only once."""
    return functools.cache(lambda number: search.run(airflow, SELECTION[number]))


@pytest.mark.parametrize(
    "plan",
    [
        pytest.param(plan, id=plan.shape, marks=() if plan.shape in SHAPES_IN_CI else pytest.mark.full)
        for plan in SELECTION
    ],
)
@needs_current_standard_provider
def test_handoff_behaves_like_the_standard_provider(result, plan):
    if result(plan.number).failure:
        pytest.fail(result(plan.number).report, pytrace=False)


@pytest.mark.full
@needs_current_standard_provider
def test_the_selection_reaches_every_action_and_checks_items_by_value(result):
    reached = sum((result(plan.number).reached for plan in SELECTION), Counter())
    assert {*ACTIONS, "checked item", "checked rejection"} - reached.keys() == set()


@pytest.mark.parametrize("name", differences.ALLOWED)
def test_the_migration_page_shows_each_allowed_difference(name):
    entry = differences.ALLOWED[name]
    assert "| {situation} | {standard} | {handoff} | {reason} |".format(**entry) in PAGE.read_text()
