"""Flag suspicious posts, and let a moderator choose a branch for each one."""

from __future__ import annotations

from datetime import timedelta
from typing import Any

from airflow.sdk import Param, dag, task, task_group

from airflow_handoff.operators.hitl import HITLBranchOperator


@dag(
    schedule=None,
    description="A moderator chooses a branch for each post.",
    tags=["handoff", "example"],
    params={
        "posts": Param(
            ["The train was late again.", "Buy these pills now!!!", "Lovely pictures from the lake."],
            type="array",
            items={"type": "string"},
        ),
    },
)
def content_moderation() -> None:
    @task
    def doubtful_posts(params: dict[str, Any]) -> list[str]:
        return [post for post in params["posts"] if "!" in post or "late" in post]

    # [START content_moderation]
    @task_group
    def moderate(post: str) -> None:
        """Review one post. The decision affects only this map index."""
        decision = HITLBranchOperator(
            task_id="decision",
            subject="What should happen to this post?",
            body=post,
            options=["Publish", "Hide", "Block the author"],
            options_mapping={"Publish": "publish", "Hide": "hide", "Block the author": "block"},
            # Hide the post if the request times out.
            defaults="Hide",
            response_timeout=timedelta(hours=12),
            comment=True,
        )

        @task
        def publish() -> str:
            return "published"

        @task
        def hide() -> str:
            return "hidden"

        @task
        def block() -> str:
            return "blocked"

        decision >> [publish(), hide(), block()]

    # [END content_moderation]

    @task(trigger_rule="all_done")
    def report() -> str:
        return "done"

    moderate.expand(post=doubtful_posts()) >> report()


content_moderation()
