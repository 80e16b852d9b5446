"""A seeded selection of histories with changing retries. ``make model-retries`` runs longer ones."""

from __future__ import annotations

import itertools
from collections import Counter

import pytest
from tests.model.retries import plans, search

SEED = 1
SELECTION = list(itertools.islice(search.plans_for(SEED, short=True), 250))
#: These fail with 0.7.0: a timeout and a rule override a user, and a withdrawal is forgotten.
NUMBERS_IN_CI = (42, 147, 126)
#: Few histories let a rule decide, because a user has usually responded before it becomes true.
NUMBERS_DECIDED_BY_RULE = (206, 249)


@pytest.mark.parametrize("number", NUMBERS_IN_CI)
def test_no_work_runs_against_a_user(airflow, number):
    result = search.run(airflow, SELECTION[number])
    assert not result.failure, result.report


@pytest.mark.full
def test_no_work_runs_against_a_user_in_any_shape(airflow):
    numbers = (*range(42), *NUMBERS_DECIDED_BY_RULE)
    results = [search.run(airflow, SELECTION[number]) for number in numbers]
    assert not any(result.failure for result in results), "\n".join(result.report for result in results)
    reached = sum((result.reached for result in results), Counter())
    changes = {name for names in plans.CHANGES.values() for name in names}
    assert {"work by person", "work by rule", "work by timeout", "killed", *changes} - reached.keys() == set()
    assert reached["replaced answer"]


@pytest.mark.full
def test_no_draft_of_a_model_is_lost(airflow):
    results = [search.run(airflow, plan) for plan in SELECTION[:170] if plan.features.get("model")]
    assert not any(result.failure for result in results), "\n".join(result.report for result in results)
    assert sum(result.reached["kept draft"] for result in results) > 0
