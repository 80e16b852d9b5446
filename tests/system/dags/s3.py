"""A request with a photo that is too large for the database, and an empty file."""

from __future__ import annotations

from random import Random

from airflow.sdk import dag

from airflow_handoff.decorators import Question, task


@dag(schedule=None)
def photo():
    @task.approval(signed_links=True)
    def review() -> Question:
        content = b"\xff\xd8\xff" + Random(1).randbytes(6_500_000)
        return Question(result="Pay", attachments={"photo.jpg": content, "empty.bin": b""})

    review()


photo()
