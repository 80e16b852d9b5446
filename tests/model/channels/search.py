"""Run the histories of ``test_channels.py`` with more seeds and steps."""

from __future__ import annotations

import itertools
import traceback
from collections import Counter
from random import Random
from typing import NamedTuple
from unittest import mock

import pytest
from tests.model.channels.history import play_history
from tests.model.channels.story import Plan
from tests.model.generated.search import Result
from tests.model.terminal import connect_cli


class NumberedPlan(NamedTuple):
    """A plan, with the source of its steps."""

    number: int
    shape: str
    arguments: Plan
    random: Random
    step_count: int


def plans_for(seed, short=False):
    """Yield the plans of a seed."""
    for number in itertools.count():
        random = Random(f"{seed}/{number}")
        plan = Plan.choose(random)
        yield NumberedPlan(number, plan.shape, plan, random, 6 if short else 10)


def run(airflow, plan):
    """Run one history."""
    airflow.delete_user_settings()
    with (
        pytest.MonkeyPatch.context() as patch,
        mock.patch.object(airflow, "execute", wraps=airflow.execute) as execute,
    ):
        cli = connect_cli(airflow, patch)
        try:
            history = play_history(airflow, cli, plan.arguments, plan.random, plan.step_count)
        except Exception as error:
            return Result(plan, Counter(), 0, type(error).__name__, traceback.format_exc())
    failure = "disagreement" if history.disagreements else None
    reached = Counter(worker=execute.call_count)
    return Result(plan, reached, len(history.steps), failure, history.describe_failure())
