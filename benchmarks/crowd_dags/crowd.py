"""A request that needs the vote of every user."""

import os

from airflow.sdk import DAG

from airflow_handoff.operators.hitl import ApprovalOperator

with DAG("crowd"):
    voters = int(os.environ.get("HANDOFF_BENCH_VOTERS", "40"))
    ApprovalOperator(task_id="ask", subject="Adopt the budget?", required_approvals=voters)
