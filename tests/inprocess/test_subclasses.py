"""Subclasses and notifiers written against the documented hooks (``subclasses.py``) keep working."""

from __future__ import annotations

from collections.abc import Callable
from datetime import timedelta
from typing import Any

import pytest
from airflow.sdk import DAG, Param, task
from tests.inprocess import subclasses as mine

from airflow_handoff.compat.versions import HAS_AWAITING_INPUT
from airflow_handoff.operators.hitl import ApprovalOperator, HITLOperator, Question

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


def test_subclass_determines_the_return_value(human):
    """It replaces the full answer."""
    human.will("ask", "b")
    run = human.run(flow(mine.JustTheChoice, subject="Which?", options=["a", "b"]))
    assert run.xcom("ask") == "b"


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


def test_a_rule_for_options_holds_when_the_dag_is_parsed():
    """``validate_options`` is called by the constructor."""
    with pytest.raises(ValueError, match="too long for a button"):
        mine.ShortOptions(task_id="ask", subject="Which?", options=["a", "something much longer"])
    assert mine.ShortOptions(task_id="ask", subject="Which?", options=["a"]).options == ["a"]


def test_a_rule_for_choices_opens_the_request_again(human):
    """The question is unchanged, and notifiers see the user and the error."""
    human.will("ask", "fish", "meat", by="ada")
    human.will("ask", "fish", by="ada")
    options = {"options": ["fish", "meat"], "multiple": True}
    run = human.run(flow(mine.NotBoth, subject="What?", notifiers=mine.TellSummary(), **options))
    assert run.xcom("ask")["chosen_options"] == ["fish"]
    assert [asked.subject for asked in run.asked] == ["What?", "What?"]
    (refused,) = run.xcom("ask", "reported")["refused"]
    assert "fish or meat, not both" in refused
    assert refused.startswith("ada")


def test_form_validation_can_reopen_the_request_repeatedly(human):
    """Within one attempt."""
    for shares in ((50, 40), (60, 50), (60, 40)):
        human.will("ask", "OK", form=dict(zip(("mine", "yours"), shares, strict=True)))
    run = human.run(flow(mine.AddsUp, subject="Shares?", params={"mine": 50, "yours": 50}))
    assert run.xcom("ask")["params_input"] == {"mine": 60, "yours": 40}
    assert (len(run.asked), run.tries("ask")) == (3, 1)


def test_subclass_handles_the_timeout(human):
    """The operator itself would fail."""
    human.will_time_out("ask")
    asked = {"subject": "Anybody?", "options": ["Yes"], "response_timeout": timedelta(days=2)}
    assert human.run(flow(mine.SkippedWhenLate, **asked)).states["ask"] == "skipped"


def test_summary_includes_subclass_fields(human):
    """By the property, and by ``hitl_summary_extra``."""
    human.will("ask", "Approve")
    run = human.run(flow(mine.OfATeam, subject="Go?", team="harbour", notifiers=mine.TellTeam()))
    assert run.xcom("ask", "team") == ["harbour", 3]


def test_notifiers_see_the_question_as_it_is_asked(human):
    """Rendered, and with options that another task has computed."""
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


def test_a_link_leads_to_the_request(human):
    """With the option and the field filled in."""
    human.will("ask", "Approve")
    params = {"amount": Param(10, type="integer")}
    run = human.run(flow(ApprovalOperator, subject="Pay?", params=params, notifiers=mine.TellLink()))
    link = run.xcom("ask", "link")
    assert link.startswith("https://airflow.example.org/prod/dags/flow/runs/")
    for part in ("/tasks/ask/", "Approve", "amount=12"):
        assert part in link


def test_outcome_notification_includes_the_answer(human):
    """It goes to ``answered_notifiers``."""
    human.will("ask", "Reject", by="grace")
    run = human.run(flow(ApprovalOperator, subject="Pay?", answered_notifiers=mine.TellEnd()))
    assert run.xcom("ask", "end") == ["answered", "grace", "Reject"]


def second(context: Any, comment: str | None) -> Question:
    """Return the revised question."""
    return Question(subject="Second draft?", body=comment, options=("Approve", "Reject"))


def revised(human: Any, notifier: Any) -> Any:
    """A run whose first draft is rejected and whose second is approved."""
    human.will("ask", "Reject", by="ada", comment="Say less.")
    human.will("ask", "Approve", by="ada")
    drafts = {"subject": "First draft?", "assigned_users": ["ada"], "revise": second}
    return human.run(flow(ApprovalOperator, notifiers=notifier, **drafts))


def test_after_a_revision_the_current_request_is_the_second_one(human):
    """As the package's own notifiers read it."""
    run = revised(human, mine.TellCurrent())
    assert [asked.subject for asked in run.asked] == ["First draft?", "Second draft?"]
    assert run.xcom("ask", "current") == ["Second draft?", ["ada"], 2]


@pytest.mark.parametrize(
    ("notifier", "key", "seen"),
    [
        (mine.TellSummary(), "reported", lambda reported: (reported["subject"], reported["body"])),
        (mine.TellOptions(), "buttons", lambda text: (text.partition("(")[2].rstrip(")"), "Say less.")),
        (mine.TellTemplate(), "text", lambda text: (text.partition(":")[0], "Say less.")),
    ],
    ids=["summary", "attribute", "template"],
)
def test_notifiers_see_the_revised_question(human, notifier, key, seen):
    """This covers each documented way to read it."""
    assert seen(revised(human, notifier).xcom("ask", key)) == ("Second draft?", "Say less.")
