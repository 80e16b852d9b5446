"""What the events of earlier attempts mean for a request."""

from __future__ import annotations

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from airflow_handoff.hitl.past_events import PastEvent, parse_past_event
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.question import Answer, Question, Respondent, Vote
from airflow_handoff.hitl.recovery import Call, assess_past_events, list_user_names
from airflow_handoff.hitl.state import RequestState

NOW = datetime(2027, 1, 15, tzinfo=UTC)
QUESTION = Question(subject="Pay?", options=("Approve", "Reject"))
APPROVAL = RequestState(
    approval_key="ask",
    kind="approval",
    question=QUESTION,
    policy=Rules(on_timeout="auto_approve"),
    try_number=3,
).replace_question(QUESTION)
OVERDUE = APPROVAL.model_copy(update={"deadline": NOW, "asked_at": NOW})
CHOICE = APPROVAL.model_copy(update={"kind": "hitl", "policy": None, "defaults": ("Approve",)})
OTHER = "v2:another question"


def event(user, option=None, digest=OTHER, minute=0, **fields):
    """Return an event of the first try, by default about another question."""
    answer = Answer(
        chosen_options=(option,) if option else (),
        respondent=user,
        digest=digest,
        responded_at=NOW + timedelta(minutes=minute),
    )
    return PastEvent(answer, **{"try_number": 1, "question_number": 1, **fields})


def count(counted, field="votes", **updates):
    """Return the approval with a recovered vote."""
    return APPROVAL.model_copy(update={field: (Vote(**dict(counted.answer)),), **updates})


REJECTION = event("ada", "Reject")
CORRECTION = event("ada", "Approve", is_correction=True)
TICKET = event("ada", kind="turned_away")
CLEARED = replace(REJECTION, is_cleared=True)

TIMEOUTS = {
    "lost rejection": ([REJECTION], APPROVAL, True),
    "lost correction": ([CORRECTION], APPROVAL, True),
    "lost approval": ([event("ada", "Approve")], APPROVAL, False),
    "turned away": ([TICKET], APPROVAL, True),
    "turned away from an earlier round": ([TICKET], APPROVAL.model_copy(update={"round": 2}), False),
    "unreadable entry": ([event("ada", kind="unreadable")], APPROVAL, True),
    "counted correction": ([CORRECTION], count(CORRECTION), False),
    "counted minority": ([REJECTION], count(REJECTION), False),
    "counted, but it had decided": ([replace(REJECTION, rejects=True)], count(REJECTION), True),
    "revised": ([replace(REJECTION, rejects=True)], count(REJECTION, "earlier", round=2), False),
    "answered again": ([REJECTION, event("ada", "Approve", "v2:new", try_number=2)], APPROVAL, False),
    "another user answered": ([REJECTION, event("bob", "Approve", try_number=2)], APPROVAL, True),
    "her delegate answered": (
        [REJECTION, event("dan", "Approve", try_number=2, on_behalf_of=Respondent.from_value("ada"))],
        APPROVAL,
        False,
    ),
    "approved only the next draft": (
        [REJECTION, event("ada", "Approve", "v2:new", try_number=2, question_number=2)],
        APPROVAL,
        True,
    ),
    "refused in this try": ([replace(REJECTION, try_number=3)], APPROVAL, False),
    "before a clear": ([CLEARED], APPROVAL, False),
    "before a clear, overdue": ([CLEARED], OVERDUE, True),
    "the timeout rejects": (
        [REJECTION],
        APPROVAL.model_copy(update={"policy": Rules(on_timeout="reject")}),
        False,
    ),
    "chose the default": ([event("ada", "Approve")], CHOICE, False),
    "chose an option that is gone": ([event("ada", "Later")], CHOICE, True),
}


@pytest.mark.parametrize(("events", "state", "is_stopped"), TIMEOUTS.values(), ids=TIMEOUTS)
def test_objection_stops_the_timeout(events, state, is_stopped):
    """Only an objection that the request has not counted stops it."""
    objections = assess_past_events(events, state, seen_try=3).against_timeout
    assert list_user_names(objections) == ["ada"] * is_stopped


@pytest.mark.parametrize(
    ("fields", "call", "is_stopped"),
    [
        ({"call_name": "a"}, Call("a", 2, is_named=True), True),
        ({"call_name": "a"}, Call("b", 1, is_named=True), False),
        ({"call_name": "a"}, Call("b", 1, is_named=False), True),
        ({"call_name": "a"}, Call("b", 2, is_named=False), False),
        ({"call_name": "a"}, Call("a", 2, is_named=False, earlier_answers=[REJECTION.answer]), False),
        ({"question_number": None}, Call("b", 2, is_named=True), True),
    ],
)
def test_objection_stops_only_the_call_that_it_may_be_for(fields, call, is_stopped):
    """The last entry has the format of release 0.7.0."""
    assessment = assess_past_events([replace(REJECTION, **fields)], CHOICE, call=call)
    assert bool(assessment.against_timeout) == is_stopped


@pytest.mark.parametrize(
    ("earlier", "is_stopped"),
    [
        (event("ada", "Approve"), True),
        (TICKET, True),
        (CLEARED, False),
        (event("ada", "Reject", APPROVAL.digest, is_cleared=True), True),
        (event("ada", "Approve", APPROVAL.digest, is_cleared=True), False),
        (event("ada", None, None, kind="withdrawal", is_cleared=True), True),
        (event(None, kind="timeout"), False),
        (event(None, None, APPROVAL.digest, kind="timeout"), True),
    ],
)
def test_response_stops_the_rule(earlier, is_stopped):
    """After a clear, only an objection to the same question does."""
    assert bool(assess_past_events([earlier], APPROVAL).against_rule) == is_stopped


@pytest.mark.parametrize(
    ("later", "is_overtaken"),
    [
        (REJECTION, True),
        (CORRECTION, True),
        (event("ada", "Approve"), False),
        (event(None, kind="timeout"), True),
        (event("ada", kind="turned_away", minute=2), True),
        (TICKET, False),
    ],
)
def test_approval_does_not_decide_if_the_request_went_on(later, is_overtaken):
    """The last ticket was taken before the approval was saved."""
    approval = event("bob", "Approve", minute=1)
    assert (approval in assess_past_events([approval, later], APPROVAL).overtaken) == is_overtaken


def test_event_survives_its_serialization():
    """Workers get it as JSON."""
    timeout = event(
        None, kind="timeout", timeout_outcome="timed_out", error_name="HumanTimeout", call_name="a"
    )
    assert parse_past_event(timeout.serialize()) == timeout
