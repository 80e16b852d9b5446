"""Airflow rejects this Dag if any plugin has a listener."""

from datetime import timedelta

from airflow.providers.standard.sensors.time_delta import TimeDeltaSensor
from airflow.sdk import DAG

with DAG("ends_from_trigger"):
    TimeDeltaSensor(task_id="wait", delta=timedelta(days=1), deferrable=True, end_from_trigger=True)
