"""The same approval with a policy and without, for the benchmark; three of each otherwise."""

from __future__ import annotations

import os
from datetime import UTC, datetime, timedelta

from airflow.sdk import DAG

from airflow_handoff.operators.hitl import ApprovalOperator

START = datetime(2026, 1, 1, tzinfo=UTC)
SUBJECTS = [f"Number {number}" for number in range(int(os.environ.get("HANDOFF_TEST_BENCH", "3")))]

with DAG("policy_bench_plain", schedule=None, start_date=START):
    ApprovalOperator.partial(task_id="ask", assigned_users=["admin", "alice"]).expand(subject=SUBJECTS)

with DAG("policy_bench", schedule=None, start_date=START):
    ApprovalOperator.partial(
        task_id="ask",
        assigned_users=["admin", "alice"],
        required_approvals=1,
        required_rejections=2,
        remind_every=timedelta(hours=1),
        response_timeout=timedelta(days=1),
        on_timeout="reject",
    ).expand(subject=SUBJECTS)
