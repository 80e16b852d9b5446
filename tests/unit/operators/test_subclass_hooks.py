"""The documented hooks of subclasses and notifiers. ``tests/inprocess`` has those that affect other tasks."""

from __future__ import annotations

from datetime import timedelta

import pytest
import time_machine
from airflow.sdk import DAG, Param
from dev.harness import SUSPENDED, TIMEOUT, build_event
from tests.inprocess import subclasses

from airflow_handoff.hitl.state import RequestState
from airflow_handoff.operators.hitl import ApprovalOperator, Question

ADA = {"id": "ada", "name": "ada"}


def build_task(operator, **arguments):
    """Return the only task of a Dag."""
    with DAG("flow"):
        return operator(task_id="ask", **{"subject": "Which?", **arguments})


def run_with_events(driver, ask, *events):
    """Start a task, resume it with each event, and return its last outcome."""
    outcome = driver.start(ask)
    for event in events:
        assert outcome.state == SUSPENDED, outcome.error
        outcome = driver.resume(ask, outcome, event)
    return outcome


def test_subclass_determines_the_return_value(driver):
    """It replaces the full answer."""
    driver.answer(build_task(subclasses.JustTheChoice, options=["a", "b"]), "b")
    assert driver.supervisor.xcom("ask") == "b"


def test_a_rule_for_options_holds_when_the_dag_is_parsed():
    """``validate_options`` is called by the constructor."""
    with pytest.raises(ValueError, match="too long for a button"):
        subclasses.ShortOptions(task_id="ask", subject="Which?", options=["a", "something much longer"])
    assert subclasses.ShortOptions(task_id="ask", subject="Which?", options=["a"]).options == ["a"]


def test_a_rule_for_choices_opens_the_request_again(driver):
    """The question is unchanged, and notifiers see the user and the error."""
    ask = build_task(
        subclasses.NotBoth, options=["fish", "meat"], multiple=True, notifiers=subclasses.TellSummary()
    )
    run_with_events(driver, ask, build_event("fish", "meat", user=ADA), build_event("fish", user=ADA))
    assert driver.supervisor.xcom("ask")["chosen_options"] == ["fish"]
    assert driver.supervisor.row.subject == "Which?"
    (refused,) = driver.supervisor.xcom("ask", "reported")["refused"]
    assert "fish or meat, not both" in refused
    assert refused.startswith("ada")


def test_form_validation_can_reopen_the_request_repeatedly(driver):
    """It needs no retry."""
    events = [build_event("OK", mine=mine, yours=yours) for mine, yours in ((50, 40), (60, 50), (60, 40))]
    run_with_events(driver, build_task(subclasses.AddsUp, params={"mine": 50, "yours": 50}), *events)
    assert driver.supervisor.xcom("ask")["params_input"] == {"mine": 60, "yours": 40}


def test_subclass_handles_the_timeout(driver):
    """The operator itself would fail."""
    ask = build_task(subclasses.SkippedWhenLate, options=["Yes"], response_timeout=timedelta(days=2))
    assert run_with_events(driver, ask, TIMEOUT).state == "skipped"


def test_summary_includes_subclass_fields(driver):
    """One comes from the property, and one from ``hitl_summary_extra``."""
    driver.start(build_task(subclasses.OfATeam, team="harbour", notifiers=subclasses.TellTeam()))
    assert driver.supervisor.xcom("ask", "team") == ["harbour", 3]


def test_a_link_leads_to_the_request(driver):
    """It has the option and the value of the field."""
    params = {"amount": Param(10, type="integer")}
    driver.start(build_task(ApprovalOperator, params=params, notifiers=subclasses.TellLink()))
    link = driver.supervisor.xcom("ask", "link")
    assert link.startswith("https://airflow.example.org/prod/dags/flow/runs/")
    for part in ("/tasks/ask/", "Approve", "amount=12"):
        assert part in link


def test_outcome_notification_includes_the_answer(driver):
    """It goes to ``answered_notifiers``."""
    driver.answer(build_task(ApprovalOperator, answered_notifiers=subclasses.TellEnd()), "Reject", user=ADA)
    assert driver.supervisor.xcom("ask", "end") == ["answered", "ada", "Reject"]


def test_notifiers_see_the_revised_question(driver):
    """This covers each documented way to read it."""

    def revise(context, comment):
        return Question(subject="Second draft?", body=comment, options=("Approve", "Reject"))

    notifiers = [
        subclasses.TellCurrent(),
        subclasses.TellSummary(),
        subclasses.TellOptions(),
        subclasses.TellTemplate(),
    ]
    ask = build_task(ApprovalOperator, assigned_users=["ada"], revise=revise, notifiers=notifiers)
    driver.answer(ask, "Reject", user=ADA, comment="Say less.")
    read_xcom = driver.supervisor.xcom
    assert read_xcom("ask", "current") == ["Second draft?", ["ada"], 2]
    assert read_xcom("ask", "reported").items() >= {"subject": "Second draft?", "body": "Say less."}.items()
    assert read_xcom("ask", "buttons").endswith("(Second draft?)")
    assert read_xcom("ask", "text").startswith("Second draft?:")


class ReadsTheChoice(ApprovalOperator):
    """Written for the standard operator, which resumes a task with defaults only with an answer."""

    def execute_complete(self, context, event):
        """Return the choice."""
        (choice,) = event["chosen_options"]
        super().execute_complete(context, event)
        return choice


def fail_to_notify(context):
    """Fail as a notifier does during an outage."""
    raise ConnectionError("The chat server is down.")


@pytest.mark.parametrize(
    "arguments",
    [{"notifiers": [lambda context: None, fail_to_notify]}, {"remind_after": timedelta(minutes=1)}],
    ids=["retried notifier", "reminder"],
)
@pytest.mark.parametrize("is_answered", [True, False])
def test_only_a_deciding_timer_reaches_an_override(driver, arguments, is_answered):
    """At the deadline, the override gets the defaults."""
    ask = build_task(ReadsTheChoice, defaults="Reject", response_timeout=timedelta(minutes=30), **arguments)
    outcome = run_with_events(driver, ask, TIMEOUT)
    assert outcome.state == SUSPENDED, outcome.error
    for _ in range(20):
        with time_machine.travel(RequestState.from_kwargs(outcome.kwargs).wakes_at):
            outcome = driver.resume(
                ask, outcome, build_event("Approve", user=ADA) if is_answered else TIMEOUT
            )
        if outcome.state != SUSPENDED:
            break
    assert (outcome.state, driver.supervisor.xcom("ask")) == (
        "success",
        "Approve" if is_answered else "Reject",
    )
