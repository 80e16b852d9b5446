"""Requests that are pending while the triggerer or scheduler is down."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

from airflow.sdk import DAG

from airflow_handoff.operators.hitl import HITLOperator

with DAG("trigger_restart", schedule=None, start_date=datetime(2026, 1, 1, tzinfo=UTC)):
    HITLOperator(task_id="answered", subject="Answered meanwhile?", options=["yes", "no"])
    HITLOperator(
        task_id="both",
        subject="Answered in time, read after the deadline?",
        options=["yes", "no"],
        defaults=["no"],
        response_timeout=timedelta(seconds=60),
    )
    HITLOperator(
        task_id="late",
        subject="Timed out meanwhile?",
        options=["yes", "no"],
        defaults=["no"],
        response_timeout=timedelta(seconds=60),
    )
