"""A cluster policy. Airflow loads it from ``$AIRFLOW_HOME/config``."""


# [START cluster_policy]
def task_policy(task):
    if "payments" not in task.dag.tags:
        return
    # Airflow is still starting when it loads this file, so import inside the function.
    from airflow.exceptions import AirflowClusterPolicyViolation
    from airflow.providers.standard.operators import hitl as standard

    from airflow_handoff.operators.hitl import ApprovalOperator, get_argument, set_argument

    operator_class = getattr(task, "operator_class", type(task))
    if not issubclass(operator_class, ApprovalOperator):
        if issubclass(operator_class, standard.ApprovalOperator):
            raise AirflowClusterPolicyViolation(
                f"{task.task_id}: the standard ApprovalOperator cannot require two approvers. "
                "Import it from airflow_handoff.operators.hitl instead."
            )
        return
    required = get_argument(task, "required_approvals") or 1
    if not isinstance(required, int):
        raise AirflowClusterPolicyViolation(
            f"{task.task_id}: a payment needs a fixed number of approvers. "
            "Pass required_approvals as a number, in partial() if the task is mapped."
        )
    set_argument(task, "required_approvals", max(required, 2))
    set_argument(task, "allow_self_approval", False)


# [END cluster_policy]
