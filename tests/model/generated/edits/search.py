"""Run histories with edits, and describe the failures."""

from __future__ import annotations

from tests.model.generated.edits.history import History
from tests.model.generated.edits.items import ItemHistory, ItemPlan, draw_plan
from tests.model.generated.edits.plans import plans
from tests.model.reference.search import run_and_report


def plans_for(seed, short=False):
    """Yield the plans of a seed. In a long search, every third one edits the items of a list."""
    for plan in plans(seed, short=short):
        yield plan if short or plan.number % 3 else draw_plan(seed, plan.number)


def run(airflow, plan):
    """Run one history."""
    history_class = ItemHistory if isinstance(plan, ItemPlan) else History
    return run_and_report(history_class(airflow, plan), history_class.play, "model-edits")
