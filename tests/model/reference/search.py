"""Run comparisons, and describe the failures."""

from __future__ import annotations

import traceback

from tests.model.generated.rules import Violation
from tests.model.generated.search import Result
from tests.model.reference.actions import WEIGHTS, play
from tests.model.reference.comparison import Comparison
from tests.model.reference.plans import plans


def plans_for(seed, short=False):
    """Yield the plans of a seed."""
    names = [action.__name__ for action, weight in WEIGHTS.items() for _ in range(weight)]
    return plans(seed, names, short=short)


def run(airflow, plan):
    """Run one history with both providers."""
    return run_and_report(Comparison(airflow, plan), play, "compare")


def run_and_report(comparison, play, make_target):
    """Call *play* with a history of two runs, and return the result."""
    plan, failure, details = comparison.plan, None, ""
    try:
        play(comparison)
    except Violation as error:
        failure, details = error.kind, str(error)
    except Exception as error:
        failure, details = type(error).__name__, traceback.format_exc()
    steps = sum(not line.startswith(" ") for line in comparison.log)
    options = f"--seed {plan.seed} --only {plan.number}{' --short' * plan.short}"
    replay = f'Replay it with: make {make_target} ARGS="{options}"'
    report = "\n".join([str(plan), *comparison.log, details, replay]) if failure else ""
    return Result(plan, comparison.reached, steps, failure, report)
