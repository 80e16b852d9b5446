"""Require two approvals from finance and one from security. Any rejection stops the payment."""

from __future__ import annotations

from airflow.sdk import dag, task

from airflow_handoff.operators.hitl import ApprovalOperator, Group


@dag(schedule=None, description="Finance and security both approve.", tags=["handoff", "example"])
def policy_quorum() -> None:
    # [START policy_quorum]
    release = ApprovalOperator(
        task_id="release",
        subject="Release the payment run {{ run_id }}?",
        body="312 payments, totaling 48,210.00 EUR",
        groups=[
            Group(name="finance", users=["ada", "bob", "cleo"], required=2),
            Group(name="security", users=["dan", "eve"]),
        ],
    )
    # [END policy_quorum]

    @task
    def pay(result: dict) -> list[str]:
        """Return the names of the approvers."""
        return [vote["respondent"]["name"] for vote in result["votes"]]

    pay(release.output)


policy_quorum()
