"""Run the recipes that need only one Dag run. ``tests/model/operations/test_recipes.py`` has the others."""

from __future__ import annotations

from datetime import datetime
from zoneinfo import ZoneInfo

import pandas as pd
import pytest
import time_machine
from tests.recipes import write_recipe

BERLIN = ZoneInfo("Europe/Berlin")


@pytest.fixture
def orders(tmp_path):
    """The Dag file of the pandera recipe."""
    pytest.importorskip("pandera", reason="Only the newest environment has it.")
    return write_recipe("orders.py", tmp_path)


def test_only_invalid_rows_are_repaired(human, orders):
    """The valid row is loaded with the corrected one."""
    human.will("repair", "Approve", changes={"A-2": {"amount": 3.25}}, exclude={"A-3": "Cancelled"})
    run = human.run(orders)
    problems = {row["order"]: row["problem"] for row in run.asked[0].rows}
    assert problems == {"A-2": "amount: greater_than(0)", "A-3": "amount: not_nullable"}
    assert (run.xcom("load"), run.findings) == (15.75, [])


def test_row_that_stays_invalid_is_not_loaded(human, orders):
    """The approver leaves a negative amount."""
    human.will("repair", "Approve", exclude={"A-3": "Cancelled"})
    assert "greater_than(0)" in str(human.run(orders).errors["load"])


def test_valid_rows_ask_nobody(human, orders):
    """The rule releases an empty table."""
    run = human.run(orders, instead={"extract": pd.DataFrame({"order": ["A-1"], "amount": [12.5]})})
    assert (run.asked, run.xcom("load")) == ([], 12.5)


@pytest.mark.parametrize("index", [[0, 1, 0, 1], list("wxyz")], ids=["repeated", "text"])
def test_index_does_not_select_the_rows(human, orders, index):
    """The amounts are whole numbers, and only one is invalid."""
    rows = pd.DataFrame({"order": list("ABCD"), "amount": [10, -1, 100, 1000]}, index=index)
    human.will("repair", "Approve", changes={"B": {"amount": 1}})
    run = human.run(orders, instead={"extract": rows})
    assert ([row["order"] for row in run.asked[0].rows], run.xcom("load")) == (["B"], 1111)


@pytest.mark.parametrize("columns", [{}, {"amount": ["n/a"]}], ids=["missing", "text"])
def test_unusable_column_fails_before_asking(human, orders, columns):
    """No correction of a row could repair it."""
    run = human.run(orders, instead={"extract": pd.DataFrame({"order": ["A-1"], **columns})})
    assert (run.asked, run.states["repair"]) == ([], "failed")


def test_only_the_manager_grants_access(human, tmp_path):
    """Another user's manager is refused."""
    human.will("review", "Approve", by="bob", refused=True)
    human.will("review", "Approve", by="ada")
    run = human.run(write_recipe("access.py", tmp_path), conf={"user": "rita"}, started_by="rita")
    assert (run.xcom("grant"), run.findings) == ("rita is now analyst", [])


def test_user_without_a_manager_gets_no_access(human, tmp_path):
    """An empty lookup does not mean anyone."""
    run = human.run(write_recipe("access.py", tmp_path), conf={"user": "eve"}, started_by="eve")
    assert (run.asked, run.states) == ([], {"review": "failed", "grant": "upstream_failed"})


@pytest.fixture
def monday_evening():
    """Five minutes before a change window. A date in the future keeps the Dag's tasks schedulable."""
    with time_machine.travel(datetime(2046, 1, 1, 19, 55, tzinfo=BERLIN).timestamp()):
        yield


@pytest.mark.usefixtures("monday_evening")
def test_change_waits_for_its_window(human, tmp_path):
    """The approval arrives before the window opens."""
    human.will("approve", "Approve")
    run = human.run(write_recipe("change.py", tmp_path))
    assert (run.states["deploy"], run.findings) == ("success", [])


@pytest.mark.usefixtures("monday_evening")
def test_change_does_not_start_outside_its_window(human, tmp_path):
    """The task checks the time itself."""
    human.will("approve", "Approve")
    run = human.run(write_recipe("change.py", tmp_path), instead={"wait_for_window": True})
    assert "window is closed" in str(run.errors["deploy"])
