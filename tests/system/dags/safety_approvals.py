"""Approvals whose worker dies on request, and whose Dag changes with the file ``deploy.json``."""

import json
import os
import signal
from datetime import timedelta
from pathlib import Path

from airflow.providers.standard.operators import hitl as standard
from airflow.sdk import DAG, Param, task

from airflow_handoff.decorators import ask, once
from airflow_handoff.notifications.smtp import RequestMail
from airflow_handoff.operators import hitl
from airflow_handoff.operators.callback import ExternalCallbackOperator

HOME = Path(os.environ["AIRFLOW_HOME"])
DEPLOYED = json.loads((HOME / "deploy.json").read_text()) if (HOME / "deploy.json").exists() else {}


def die(ti, dag_run):
    """A template macro, because templates are rendered both at the start and on resume."""
    phase = "resume" if ti._ti_context_from_server.next_method else "start"
    if ti.try_number == 1 and dag_run.conf.get("die") == phase:
        os.kill(os.getpid(), signal.SIGKILL)
    return ""


@task
def pay():
    pass


def dag(name):
    arguments = {"retries": DEPLOYED.get("retries", 1), "retry_delay": timedelta(0)}
    return DAG(f"safety_{name}", default_args=arguments, user_defined_macros={"die": die})


ASK = {"task_id": "ask", "subject": "Pay?{{ die(ti, dag_run) }}"}
PARAMS = {"a": Param(1, type="integer", maximum=5), "b": Param("x", enum=["x", "y"])}

with dag("quorum"):
    hitl.ApprovalOperator(**ASK, required_approvals=2, allow_self_approval=False) >> pay()
with dag("approval"):
    hitl.ApprovalOperator(**ASK, params=PARAMS) >> pay()
with dag("standard"):
    standard.ApprovalOperator(**ASK, params=PARAMS) >> pay()
with dag("branch"):
    hitl.HITLBranchOperator(**ASK, options=["Approve"], options_mapping={"Approve": "pay"}) >> pay()
with dag("entry"):
    hitl.HITLEntryOperator(**ASK, options=["Approve"], params=PARAMS) >> pay()
with dag("callback"):
    ExternalCallbackOperator(**ASK) >> pay()
with dag("result"):

    @task.approval(**ASK)
    def invoice():
        return {"amount": 9 * 1.19}

    invoice() >> pay()
with dag("once"):

    @task.asking(**ASK)
    def charge(run_id=None):
        once("charge", lambda: (HOME / f"charge-{run_id}-{os.getpid()}").touch())
        ask("Send the receipt?", options=["Approve"])

    charge() >> pay()
with dag("renamed"):
    hitl.ApprovalOperator(**ASK) >> pay.override(task_id=DEPLOYED.get("downstream", "pay"))()
    hitl.ApprovalOperator(task_id="other", subject="Keeps the run open")
with dag("distinct"):
    hitl.ApprovalOperator(**ASK) >> hitl.ApprovalOperator(task_id="pay", subject="Pay?", distinct_from="ask")
with dag("link"):
    notifier = RequestMail(addresses={name: f"{name}@example.org" for name in ("alice", "bob", "carol")})
    hitl.ApprovalOperator(**ASK, assigned_users="carol", signed_links=True, notifiers=notifier)
