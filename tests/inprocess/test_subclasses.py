"""Subclasses and notifiers written against the documented hooks (``subclasses.py``) keep working."""

from __future__ import annotations

from collections.abc import Callable
from datetime import timedelta
from typing import Any

import pytest
from airflow.sdk import DAG, task
from tests.inprocess import subclasses as mine

from airflow_handoff.compat.versions import HAS_AWAITING_INPUT
from airflow_handoff.operators.hitl import HITLOperator

pytestmark = [
    pytest.mark.skipif(not HAS_AWAITING_INPUT, reason="once is enough: with the newest Airflow"),
]


def flow(operator: Callable[..., Any], **arguments: Any) -> DAG:
    """A Dag with one request, ``ask``, and a task ``after`` it."""
    with DAG("flow", schedule=None) as dag:

        @task
        def after() -> None: ...

        operator(task_id="ask", **arguments) >> after()
    return dag


@pytest.mark.parametrize(
    ("option", "receipt", "after"), [("Approve", "ada", "success"), ("Reject", None, "skipped")]
)
def test_subclass_code_runs_after_an_approval(human, option, receipt, after):
    """A Reject skips by raising."""
    human.will("ask", option, by="ada")
    run = human.run(flow(mine.Receipt, subject="Pay?"))
    assert (run.xcom("ask", "receipt"), run.states["after"]) == (receipt, after)


def test_branch_reports_the_followed_tasks(human):
    """They are in the summary even though the operator raises."""
    with DAG("flow", schedule=None) as dag:

        @task
        def left() -> None: ...

        @task
        def right() -> None: ...

        ask = mine.FollowedBranches(task_id="ask", subject="Where to?", options=["left", "right"])
        ask >> [left(), right()]
    human.will("ask", "left")
    run = human.run(dag)
    assert run.xcom("ask", "followed") == ["left"]
    assert run.states == {"ask": "success", "left": "success", "right": "skipped"}


def test_notifiers_see_the_question_as_it_is_asked(human):
    """The question is rendered, and has the options that another task has computed."""
    human.will("ask", "stew")
    with DAG("flow", schedule=None) as dag:

        @task
        def dishes() -> list[str]:
            return ["soup", "stew"]

        HITLOperator(
            task_id="ask",
            subject="Menu of {{ dag.dag_id }}?",
            options=dishes(),
            defaults="soup",
            assigned_users=["ada"],
            response_timeout=timedelta(days=2),
            notifiers=[mine.TellSummary(), mine.TellOptions(), mine.TellTemplate()],
        )
    run = human.run(dag)
    reported = run.xcom("ask", "reported")
    assert reported["subject"] == "Menu of flow?"
    assert (reported["options"], reported["defaults"]) == (["soup", "stew"], ["soup"])
    assert reported["assigned_users"] == [{"id": "ada", "name": "ada"}]
    assert reported["timeout_datetime"]
    assert run.xcom("ask", "buttons") == "soup | stew (Menu of flow?)"
    assert run.xcom("ask", "text") == "Menu of flow?: soup, stew"
