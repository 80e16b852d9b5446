"""A request whose process takes several seconds to exit, as it does when it uploads a log."""

import time

from airflow.listeners import hookimpl
from airflow.sdk import DAG, get_parsing_context
from airflow.sdk.listener import get_listener_manager

from airflow_handoff.operators.hitl import ApprovalOperator


class SlowExit:
    @hookimpl
    def before_stopping(self, component):
        time.sleep(4)


if get_parsing_context().task_id:
    get_listener_manager().add_listener(SlowExit())

with DAG("slow_quorum"):
    ApprovalOperator(
        task_id="ask", subject="Pay?", assigned_users=["alice", "bob", "carol"], required_approvals=3
    )
