"""A seeded selection of histories that edit the Dag. ``make model-edits`` runs more."""

from __future__ import annotations

import itertools

import pytest
from tests.model.generated.edits import search
from tests.model.generated.edits.plans import SHAPES
from tests.standard_provider import needs_current_standard_provider

SEED = 1
SELECTION = list(itertools.islice(search.plans_for(SEED, short=True), len(SHAPES)))
SHAPES_IN_CI = ("threshold", "person")


@pytest.mark.parametrize(
    "plan",
    [
        pytest.param(plan, id=plan.shape, marks=() if plan.shape in SHAPES_IN_CI else pytest.mark.full)
        for plan in SELECTION
    ],
)
@needs_current_standard_provider
def test_edit_skips_no_chosen_work_and_opens_no_rejected_work(airflow, plan):
    result = search.run(airflow, plan)
    if result.failure:
        pytest.fail(result.report, pytrace=False)
