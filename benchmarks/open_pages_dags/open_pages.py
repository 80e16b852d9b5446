"""A queue of 40 replies."""

from __future__ import annotations

from airflow.sdk import DAG
from dev.texts import write_report

from airflow_handoff.decorators import task

with DAG("replies", max_active_tasks=40):

    @task.approval(edit=True)
    def reply(seed: int) -> str:
        """Send this reply?"""
        return write_report(300, seed=seed)

    reply.expand(seed=list(range(40)))
