"""Revise a draft in a loop until a reviewer accepts it (Airflow 3.4 and later)."""

from __future__ import annotations

from typing import Any

from airflow.sdk import dag, task_group

from airflow_handoff.decorators import Question, task


# [START revise_until_accepted]
@task_group
def revise() -> None:
    @task
    def draft(*, loop: Any) -> str:
        """Produce a draft from the previous iteration's feedback."""
        feedback = loop.previous.get("comment") if loop.previous else "nothing yet"
        return f"Draft {loop.index}. Changed: {feedback}"

    @task.hitl(options=["Accept", "Revise"], comment=True, note_on_run=True)
    def review(text: str) -> Question:
        return Question(subject="Publish this?", body=text)

    review(draft())


def accepted(*, loop: Any) -> bool:
    return bool(loop.result["chosen_options"] == ["Accept"])


@dag(schedule=None, description="Revise a draft in a loop.", tags=["handoff", "example"])
def revise_until_accepted() -> None:
    @task
    def publish() -> None:
        """Publish the accepted draft."""

    revise.loop(max_iterations=5, until=accepted) >> publish()


# [END revise_until_accepted]


if hasattr(revise, "loop"):  # Define no Dag on Airflow versions without loops.
    revise_until_accepted()
