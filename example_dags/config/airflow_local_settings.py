"""A cluster policy. Airflow loads it from ``$AIRFLOW_HOME/config``."""


# [START cluster_policy]
def task_policy(task):
    # Airflow is still starting when it loads this file, so import inside the function.
    from airflow.exceptions import AirflowClusterPolicyViolation

    from airflow_handoff.operators.hitl import ApprovalOperator, get_argument

    operator_class = getattr(task, "operator_class", type(task))
    if "payments" not in task.dag.tags or not issubclass(operator_class, ApprovalOperator):
        return
    required = get_argument(task, "required_approvals") or 1
    if not isinstance(required, int):
        raise AirflowClusterPolicyViolation(
            f"{task.task_id}: a payment needs a fixed number of approvers. "
            "Pass required_approvals as a number, in partial() if the task is mapped."
        )
    task.required_approvals = max(required, 2)
    task.allow_self_approval = False


# [END cluster_policy]
