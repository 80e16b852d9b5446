"""Thirty contracts, each of which needs one user of finance and one of legal."""

from __future__ import annotations

from airflow.sdk import DAG

from airflow_handoff.decorators import task
from airflow_handoff.operators.hitl import Group

GROUPS = [Group(name="finance", users=["fay", "finn"]), Group(name="legal", users=["lea", "leo"])]

with DAG("contracts"):

    @task.approval(groups=GROUPS)
    def sign(number: int) -> str:
        """Sign this contract?"""
        return f"Contract {number}"

    sign.expand(number=list(range(30)))
