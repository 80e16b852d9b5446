"""The stored results of a request."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from typing import Any

import pytest

from airflow_handoff._request.outcomes import build_record, build_result, describe_outcome
from airflow_handoff.hitl.events import extract_answer
from airflow_handoff.hitl.question import Answer, Question, Respondent, Vote
from airflow_handoff.hitl.state import RequestState

WHEN = datetime(2026, 3, 1, 12, tzinfo=UTC)
ADA = Respondent(id="1", name="ada")


@pytest.mark.parametrize("value", [WHEN, WHEN.isoformat(), "2026-03-01T12:00:00Z", "2026-03-01T12:00:00"])
def test_times_are_read_in_every_form(value: Any) -> None:
    """Airflow versions differ in how an event carries them."""
    read = extract_answer({"chosen_options": ["a"], "responded_at": value}).responded_at
    assert read == WHEN
    assert type(read) is datetime


def test_times_of_another_class_become_plain() -> None:
    """Airflow 3.1 passes pendulum objects."""
    pendulum = pytest.importorskip("pendulum")
    read = extract_answer({"responded_at": pendulum.datetime(2026, 3, 1, 12)}).responded_at
    assert type(read) is datetime
    assert read == WHEN


def test_an_empty_event_is_an_empty_answer() -> None:
    """Validation happens later."""
    assert extract_answer({}) == Answer(chosen_options=())


@pytest.mark.parametrize("as_text", [False, True])
def test_hidden_page_field_is_removed(as_text: bool) -> None:
    """An API server without the plugin leaves it in the answer."""
    fields = {"n": 5, "handoff:seen": "0198:abc"}
    read = extract_answer(
        {"chosen_options": ["a"], "params_input": json.dumps(fields) if as_text else fields}
    )
    assert read.params_input == {"n": 5}


def test_the_result_has_a_comment_only_where_there_is_one() -> None:
    """Otherwise it has only the standard keys."""
    answer = Answer(chosen_options=("a",), respondent=ADA, responded_at=WHEN)
    assert "comment" not in build_result(answer, "answered", timedout=False)
    assert (
        build_result(answer.model_copy(update={"comment": "c"}), "answered", timedout=False)["comment"] == "c"
    )


def test_the_record_is_json() -> None:
    """The API server reads it directly from the database."""
    state = RequestState(
        approval_key="k",
        kind="approval",
        question=Question(subject="s", options=("a",)),
        votes=(Vote(chosen_options=("a",), respondent=ADA, responded_at=WHEN),),
    )
    kept = build_record(state, "approved", None, state.votes[0], timedout=False)
    assert json.loads(json.dumps(kept)) == kept
    assert kept["votes"] == [kept["answer"]]


@pytest.mark.parametrize(
    ("kind", "outcome", "chosen", "said"),
    [
        ("approval", "approved", "Approve", "approved by ada and bob"),
        ("approval", "auto_approved", "Approve", "approved by default"),
        ("approval", "approved_by_rule", "Approve", "approved by rule"),
        ("hitl", "answered", "soup", "soup by ada"),
        ("hitl", "timed_out", None, "timed out"),
    ],
)
def test_outcome_summary(kind: Any, outcome: str, chosen: str | None, said: str) -> None:
    """It names the voters who agree with the outcome."""
    by_people = not outcome.startswith("auto") and not outcome.endswith("rule")
    answer = chosen and Answer(chosen_options=(chosen,), respondent=ADA if by_people else None)
    votes = [("ada", "Approve"), ("cleo", "Reject"), ("bob", "Approve")] if kind == "approval" else []
    state = RequestState(
        approval_key="k",
        kind=kind,
        question=Question(subject="s", options=("a",)),
        votes=tuple(
            Vote(chosen_options=(vote,), respondent=Respondent(id=name, name=name)) for name, vote in votes
        ),
    )
    assert describe_outcome(state, outcome, answer or None, timedout=outcome == "auto_approved") == said


def test_a_rejection_without_a_rejecting_voter_names_nobody():
    """All assignees can approve without reaching the quorum of their groups."""
    state = RequestState(approval_key="k", kind="approval", question=Question(subject="s", options=("a",)))
    assert (
        describe_outcome(state, "rejected", Answer(chosen_options=("Reject",)), timedout=False) == "rejected"
    )
