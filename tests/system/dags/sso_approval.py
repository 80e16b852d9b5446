"""A two-of-three approval whose assignees come from the run's configuration."""

from airflow.sdk import DAG, task

from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators.hitl import ApprovalOperator

with DAG("sso_approval", render_template_as_native_obj=True):

    @task
    def pay():
        pass

    (
        ApprovalOperator(
            task_id="ask",
            subject="Pay {{ run_id }}?",
            assigned_users="{{ dag_run.conf['assignees'] }}",
            required_approvals=2,
            allow_self_approval=False,
            signed_links=True,
            notifiers=RequestMail(),
        )
        >> pay()
    )
