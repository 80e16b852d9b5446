"""A seeded selection of histories that edit the Dag. ``make model-edits`` runs more."""

from __future__ import annotations

import itertools

import pytest
from tests.model.generated.edits import search
from tests.model.generated.edits.plans import SHAPES
from tests.standard_provider import needs_current_standard_provider

SEED = 1
#: In these histories, 0.7.0 skips the work that a plain branch and a user have chosen.
NUMBERS_IN_CI = (21, 36)
PLANS = list(itertools.islice(search.plans_for(SEED, short=True), max(NUMBERS_IN_CI) + 1))


@pytest.mark.parametrize(
    "number",
    [*NUMBERS_IN_CI, *(pytest.param(number, marks=pytest.mark.full) for number in range(len(SHAPES)))],
    ids=lambda number: f"{number}-{PLANS[number].shape}",
)
@needs_current_standard_provider
def test_edit_skips_no_chosen_work_and_opens_no_rejected_work(airflow, number):
    result = search.run(airflow, PLANS[number])
    if result.failure:
        pytest.fail(result.report, pytrace=False)
