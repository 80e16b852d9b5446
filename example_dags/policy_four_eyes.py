"""Require different users to trigger, review and release a change."""

from __future__ import annotations

from airflow.sdk import dag, task

from airflow_handoff.operators.hitl import ApprovalOperator


@dag(schedule=None, description="Three users trigger, review and release.", tags=["handoff", "example"])
def policy_four_eyes() -> None:
    review = ApprovalOperator(task_id="review", subject="Is the change right?", allow_self_approval=False)
    release = ApprovalOperator(
        task_id="release",
        subject="Release it?",
        allow_self_approval=False,
        distinct_from=["review"],
    )
    review >> release

    @task
    def deploy() -> None:
        """Run after two users other than the requester have approved."""

    release >> deploy()


policy_four_eyes()
