"""A Dag to backfill. It stays paused."""

from datetime import UTC, datetime

from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import DAG

with DAG("daily", schedule="@daily", start_date=datetime(2025, 1, 1, tzinfo=UTC)):
    EmptyOperator(task_id="nothing")
