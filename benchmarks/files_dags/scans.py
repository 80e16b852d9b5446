"""Requests that each have a different scan, which does not compress, or no attachment."""

from __future__ import annotations

import os

from airflow.sdk import dag

from airflow_handoff.decorators import Question, task


@dag(schedule=None)
def scans() -> None:
    """The run's configuration has the ``sizes`` of the scans. 0 stands for none."""

    @task
    def list_sizes(dag_run=None) -> list[int]:
        return dag_run.conf["sizes"]

    @task.approval
    def review(size: int) -> Question:
        attachments = {"scan.jpg": b"\xff\xd8\xff" + os.urandom(size - 3)} if size else {}
        return Question(result="Pay 416.40 EUR to Holm Office Supplies", attachments=attachments)

    review.expand(size=list_sizes())


scans()
