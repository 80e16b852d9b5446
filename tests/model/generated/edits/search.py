"""Run histories with edits, and describe the failures."""

from __future__ import annotations

from tests.model.generated.edits.history import History
from tests.model.generated.edits.plans import plans
from tests.model.reference.search import run_and_report


def plans_for(seed, short=False):
    """Yield the plans of a seed."""
    return plans(seed, short=short)


def run(airflow, plan):
    """Run one history with both providers."""
    return run_and_report(History(airflow, plan), History.play, "model-edits")
