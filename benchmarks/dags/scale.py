"""The approval that ``benchmarks/scale.py`` multiplies."""

from airflow.sdk import DAG

from airflow_handoff.operators.hitl import ApprovalOperator

with DAG("scale", schedule=None, render_template_as_native_obj=True):
    ApprovalOperator(
        task_id="approve",
        subject="Pay this invoice?",
        body="\n".join(f"- Item {number}: office supplies, {number * 17.5} EUR" for number in range(12)),
        params={"cost_center": "4711", "amount": 1155.0},
        assigned_users="{{ dag_run.conf['users'] }}",
        required_approvals=2,
    )
