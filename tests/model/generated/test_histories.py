"""A seeded selection of generated histories. ``make model-long`` runs longer ones with a new seed."""

from __future__ import annotations

import functools
import itertools
from collections import Counter
from dataclasses import replace

import pytest
from tests.model.generated import endpoints, planner, plans, rules, search
from tests.model.generated.actions import ACTIONS
from tests.model.generated.channels import CHANNELS

SEED = 143
SELECTION = list(itertools.islice(search.plans_for(SEED, short=True), planner.ROUND))
#: CI runs the smallest Dag of each of these shapes. ``tests/unit/hitl/guards`` has the rules of all shapes.
SHAPES_IN_CI = ("chain", "branch", "summary", "mapped", "threshold")
PLANS_IN_CI = [
    min((plan for plan in SELECTION if plan.shape == shape), key=lambda plan: len(plan.nodes))
    for shape in SHAPES_IN_CI
]


@pytest.fixture(scope="module")
def result(airflow):
    """Returns the result of a history, which runs only once."""
    return functools.cache(lambda number: search.run(airflow, SELECTION[number]))


@pytest.fixture(scope="module")
def reached(result):
    return sum((result(plan.number).reached for plan in SELECTION), Counter())


@pytest.mark.parametrize(
    "plan",
    [pytest.param(plan, marks=() if plan in PLANS_IN_CI else pytest.mark.full) for plan in SELECTION],
    ids=lambda plan: f"{plan.number}-{plan.shape}",
)
def test_tasks_run_if_and_only_if_they_are_approved(result, plan):
    if result(plan.number).failure:
        pytest.fail(result(plan.number).report, pytrace=False)


@pytest.mark.full
def test_no_timeout_overrules_a_user_while_a_woken_task_waits(airflow):
    candidates = search.plans_for(SEED, short=True)
    timed = (
        plan
        for plan in candidates
        if any(node.asks and rules.continues_on_timeout(node) for node in plan.nodes.values())
    )
    reached = Counter()
    for count, plan in enumerate(itertools.islice(timed, 10), start=1):
        result = search.run(airflow, replace(plan, actions=("stall",) * 3))
        assert not result.failure, result.report
        reached += result.reached
        # Whether an answer meets a woken task depends on chance and on the Airflow version.
        if count >= 3 and reached["answer to a woken task"] and reached["withdrawal from a woken task"]:
            break
    assert reached["answer to a woken task"] > 0
    assert reached["withdrawal from a woken task"] > 0
    assert reached["turned away"] > 0


@pytest.mark.full
def test_the_start_check_alone_stops_unapproved_tasks(airflow):
    shapes = ("chain", "branch", "reject_branch", "summary", "mapped_group")
    with search.without_skipping():
        results = [search.run(airflow, plan) for plan in SELECTION if plan.shape in shapes]
    assert not any(one.failure for one in results), "\n".join(one.report for one in results)
    assert sum(one.reached["denied start"] for one in results) > 0


def test_the_selection_has_every_shape_operator_and_policy_argument():
    nodes = [node for plan in SELECTION for node in plan.nodes.values()]
    shapes = set(planner.SHAPES) - (set() if search.HAS_LOOPS else {"loop"})
    assert {plan.shape for plan in SELECTION} == shapes
    assert any(node.is_left_out for node in nodes)
    assert {node.kind for node in nodes} >= set(plans.OPERATORS)
    assert {node.rule for node in nodes} >= set(plans.TRIGGER_RULES)
    assert {node.mapping for node in nodes} >= {*plans.ALIGNED, *plans.UNMATCHED, "group", "result"}
    assert {name for node in nodes for name in node.arguments} >= {*plans.POLICY, *plans.APPROVAL_POLICY}


@pytest.mark.full
def test_the_selection_reaches_every_action_and_channel(airflow, reached):
    offered = endpoints.operations(airflow).keys()
    actions = {name for name, action in ACTIONS.items() if offered >= set(action.needs)}
    delays = ("delayed answer", "ordered answers", "late answer", "answer processed after the deadline")
    actions.remove("stall")  # It has a test of its own.
    assert {*actions, *CHANNELS, *delays, "undisturbed run"} - reached.keys() == set()


@pytest.mark.full
@pytest.mark.parametrize("auth_manager", plans.AUTH_MANAGERS)
def test_the_selection_reaches_every_endpoint_with_which_a_user_changes_state(airflow, reached, auth_manager):
    with airflow.use_auth_manager(auth_manager):
        offered = endpoints.offered_to_users(airflow)
    assert "patch_task_instance" in offered
    assert offered - reached.keys() == set()


def test_a_long_run_combines_every_operator_with_every_policy_argument():
    nodes = [node for plan in itertools.islice(search.plans_for(SEED), 1000) for node in plan.nodes.values()]
    expected = {(kind, name) for kind in plans.OPERATORS for name in plans.policy_of(kind)}
    assert expected - {(node.kind, name) for node in nodes for name in node.arguments} == set()


def test_the_generator_knows_every_policy_argument():
    from airflow_handoff.hitl.policy import FIELDS

    assert {*plans.POLICY, *plans.APPROVAL_POLICY} == set(FIELDS)
