"""Write a serialized Dag without records of its rules. Run it with the provider of commit 9585d11d."""

import json
from datetime import timedelta
from pathlib import Path

from airflow.sdk import DAG, BaseOperator
from airflow_handoff._airflow.supervisor.serialization import dump_dag

from airflow_handoff.compat.versions import get_airflow_version
from airflow_handoff.operators.hitl import ApprovalOperator, ApprovalSummaryOperator, Group

if __name__ == "__main__":
    with DAG("rules") as dag:
        names = ("owners", "members", "reviewers", "expanded", "earlier", "subjects")
        owners, members, reviewers, expanded, earlier, subjects = (
            BaseOperator(task_id=name) for name in names
        )
        ApprovalOperator(task_id="strict", subject="Pay?", assigned_users=owners.output, fail_on_reject=True)
        earlier >> ApprovalOperator(
            task_id="reminded",
            subject="Pay?",
            groups=Group(name="finance", users=members.output),
            distinct_from=["earlier"],
            remind_after=timedelta(hours=4),
        )
        each = ApprovalOperator.partial(
            task_id="each", assigned_users=reviewers.output, approval_key="invoice", reject_policy="all"
        ).expand(subject=subjects.output, required_approvals=expanded.output)
        each >> ApprovalSummaryOperator(task_id="summary")
    dag.resolve_template_files()
    dag.fileloc = "rules.py"
    serialized = dump_dag(dag)
    serialized.pop("_processor_dags_folder", None)
    major, minor = get_airflow_version()
    Path(__file__).with_name(f"rules-{major}.{minor}.json").write_text(json.dumps(serialized) + "\n")
