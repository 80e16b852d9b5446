"""Approve small amounts automatically."""

from __future__ import annotations

from airflow.sdk import Param, dag, task

from airflow_handoff.operators.hitl import ApprovalOperator


@dag(
    schedule=None,
    description="Approve amounts below 100 automatically.",
    tags=["handoff", "example"],
    params={"amount": Param(80, type="number")},
)
def policy_by_rule() -> None:
    # [START policy_by_rule]
    approve = ApprovalOperator(
        task_id="approve",
        subject="Pay {{ dag_run.conf.get('amount', 80) }}?",
        approve_if="{{ dag_run.conf.get('amount', 80) < 100 }}",
    )
    # [END policy_by_rule]

    @task
    def pay(result: dict) -> str:
        """Return whether the approval was automatic or manual."""
        return result["outcome"]

    pay(approve.output)


policy_by_rule()
