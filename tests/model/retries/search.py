"""Run generated histories with retries, and describe the failures."""

from __future__ import annotations

import traceback

from tests.model.generated.rules import Violation
from tests.model.generated.search import Result
from tests.model.retries.history import History
from tests.model.retries.plans import generate_plans


def plans_for(seed, short=False):
    """Yield the plans of a seed."""
    return generate_plans(seed, short)


def run(airflow, plan):
    """Run one history."""
    history = History(airflow, plan)
    try:
        history.play()
    except Violation as error:
        failure, details = error.kind, str(error)
    except Exception as error:
        failure, details = type(error).__name__, traceback.format_exc()
    else:
        return Result(plan, history.reached, len(plan.steps))
    options = f"--seed {plan.seed} --only {plan.number}{' --short' * plan.short}"
    replay = f'Replay it with: make model-retries ARGS="{options}"'
    report = "\n".join([str(plan), *history.log, details, replay])
    return Result(plan, history.reached, len(plan.steps), failure, report)
