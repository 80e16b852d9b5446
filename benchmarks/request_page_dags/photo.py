"""Extracted fields beside a photo of 1.9 MB. A JPEG compresses like noise."""

from random import Random

from airflow.sdk import DAG

from airflow_handoff.decorators import Question, task

with DAG("photo"):

    @task.approval(edit=True)
    def review() -> Question:
        """Do these fields match the receipt?"""
        photo = b"\xff\xd8\xff" + Random(1).randbytes(1_990_000)
        return Question(result={"supplier": "Lindqvist", "total": 84.5}, attachments={"receipt.jpg": photo})

    review()
