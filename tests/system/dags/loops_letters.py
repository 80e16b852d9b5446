"""An Airflow 3.4 loop that drafts a letter twice and requests a review each time."""

from __future__ import annotations

from datetime import datetime

from airflow.sdk import dag, task_group

from airflow_handoff.compat.versions import HAS_REGIONS
from airflow_handoff.operators.hitl import ApprovalOperator

if HAS_REGIONS:

    def enough(loop, **context):
        """Stop after the second version."""
        return loop.index == 2

    @task_group
    def revise():
        """Let each department read a version, then two of the board."""
        read = ApprovalOperator.partial(task_id="read", subject="Version {{ loop.index }}").expand(
            body=["For sales", "For legal"]
        )
        board = ApprovalOperator(
            task_id="board", subject="Print version {{ loop.index }}?", required_approvals=2
        )
        read >> board

    @dag(dag_id="loops_letters", schedule=None, start_date=datetime(2026, 1, 1))
    def letters():
        """Write it twice."""
        revise.loop(max_iterations=3, until=enough)

    letters()
