"""Dags for KubernetesExecutor and EdgeExecutor."""

import os
from datetime import timedelta

from airflow.sdk import DAG, task
from kubernetes.client import models as k8s

from airflow_handoff.operators.hitl import ApprovalOperator, EscalationStep

VOTERS = ["alice", "bob", "carol"]


@task
def pay():
    return "paid"


@task
def has_key():
    return os.environ["AIRFLOW__HANDOFF__SECRET_KEY"] == "for one task"


with DAG("single"):
    ApprovalOperator(task_id="ask", subject="Pay?") >> pay()

with DAG("quorum"):
    ApprovalOperator(task_id="ask", subject="Pay?", assigned_users=VOTERS, required_approvals=3)

with DAG("reminded"):
    ApprovalOperator(task_id="ask", subject="Pay?", remind_after=timedelta(seconds=10))

with DAG("escalated"):
    step = EscalationStep(after=timedelta(seconds=10), users=["bob"])
    ApprovalOperator(task_id="ask", subject="Pay?", assigned_users=["alice"], escalation=[step])

with DAG("denied"):
    ApprovalOperator(task_id="ask", subject="Pay?") >> task(task_id="prepare")(lambda: None)() >> pay()

with DAG("own_key"):
    reference = k8s.V1EnvVarSource(secret_key_ref=k8s.V1SecretKeySelector(name="handoff", key="secret-key"))
    key = k8s.V1EnvVar(name="AIRFLOW__HANDOFF__SECRET_KEY", value_from=reference)
    pod = k8s.V1Pod(spec=k8s.V1PodSpec(containers=[k8s.V1Container(name="base", env=[key])]))
    has_key.override(executor_config={"pod_override": pod})()

with DAG("stub"):

    @task.stub(queue="python")
    def work(): ...

    work()

with DAG("runtime"):

    @task.runtime("python")
    def work(): ...

    work()
