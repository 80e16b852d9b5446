"""A request that takes a file."""

from __future__ import annotations

from airflow.sdk import DAG, Param

from airflow_handoff.operators.hitl import HITLEntryOperator

with DAG("uploads", schedule=None):
    HITLEntryOperator(task_id="send", subject="Send it", params={"file": Param(type="object", format="file")})
