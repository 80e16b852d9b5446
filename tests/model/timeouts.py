"""Let a request time out."""

from __future__ import annotations

from datetime import timedelta

DUE = {"response_timeout": timedelta(hours=1)}
AUTO_APPROVE = {**DUE, "on_timeout": "auto_approve"}


def time_out(run):
    """Let the deadline pass, and run the tasks."""
    run.airflow.clock.shift(timedelta(hours=2))
    run.airflow.advance(run.dag_id)
