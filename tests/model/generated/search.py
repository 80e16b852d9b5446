"""Run generated histories, and describe the failures."""

from __future__ import annotations

import traceback
from collections import Counter
from typing import NamedTuple
from unittest import mock

from airflow.sdk import task_group
from tests.model.generated.actions import ACTIONS, play
from tests.model.generated.history import History
from tests.model.generated.planner import plans
from tests.model.generated.plans import Plan
from tests.model.generated.rules import Violation

HAS_LOOPS = hasattr(task_group(lambda: None), "loop")


class Result(NamedTuple):
    """What one history reached. If it failed, *failure* is the broken rule and *report* explains it."""

    plan: Plan
    reached: Counter
    steps: int
    failure: str | None = None
    report: str = ""


def plans_for(seed, short=False):
    """Yield the plans of a seed."""
    return plans(seed, ACTIONS, short=short, loops=HAS_LOOPS)


def without_skipping():
    """Return a context in which decisions skip nothing, so that only the start check stops a task."""
    return mock.patch("airflow_handoff._request.downstream.skipping.skip_tasks", return_value=None)


def run(airflow, plan):
    """Run one history."""
    history, failure, details = History(airflow, plan), None, ""
    history.reset_accounts()
    with airflow.use_auth_manager(plan.auth_manager):
        try:
            play(history)
        except Violation as error:
            failure, details = error.kind, str(error)
        except Exception as error:
            failure, details = type(error).__name__, traceback.format_exc()
        for call in history.calls:
            call.abort()
    steps = sum(not line.startswith((" ", "--")) for line in history.log)
    options = f"--seed {plan.seed} --only {plan.number}{' --short' * plan.short}"
    replay = f'Replay it with: make model-long ARGS="{options}"'
    report = "\n".join([str(plan), *history.log, details, replay]) if failure else ""
    return Result(plan, history.reached, steps, failure, report)
