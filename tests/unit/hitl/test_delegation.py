"""Matching users in delegations."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta

from airflow_handoff.hitl.delegation import (
    DelegationGrant,
    parse_delegations,
    select_for_request,
    serialize_delegations,
)
from airflow_handoff.hitl.policy import Excluded, Rules
from airflow_handoff.hitl.question import Question, Respondent
from airflow_handoff.hitl.state import RequestState

NOW = datetime(2026, 1, 1, tzinfo=UTC)
HOUR = timedelta(hours=1)
#: An auth manager may use numeric IDs, while a Dag can use IDs or names.
AWAY = DelegationGrant(delegator="ada", delegator_id="2", receiver="bob", until=NOW + HOUR)
BY_ID, BY_NAME, BY_BOTH = (
    Respondent(id=id, name=name) for id, name in (("2", "Ada Example"), ("ada", "ada"), ("2", "ada"))
)


def asking(*people: Respondent, out: str | None = None) -> RequestState:
    """Return a request with these assignees. *out* is the name of the triggering user."""
    excluded = (
        (Excluded(person=Respondent(id=out, name=out), reason=f"{out} has triggered it."),) if out else ()
    )
    question = Question(subject="Go?", options=("Approve", "Reject"), assigned_users=people)
    return RequestState(
        approval_key="k",
        kind="approval",
        question=question,
        policy=Rules(first=people, excluded=excluded),
    )


def delegators(state: RequestState, at: datetime = NOW) -> list[str]:
    """Return the users that bob may answer for."""
    return [held.delegator for held in select_for_request([AWAY], state, at)]


def test_delegator_matches_by_id_or_name() -> None:
    """Each assignee matches once, and a numeric name is not an ID."""
    assert delegators(asking(BY_ID)) == ["2"]
    assert delegators(asking(BY_NAME)) == ["ada"]
    assert delegators(asking(BY_BOTH)) == ["ada"]
    assert delegators(asking(BY_ID, BY_NAME)) == ["ada", "2"]
    assert delegators(asking(Respondent(id="7", name="2"))) == []
    assert delegators(asking(BY_BOTH), NOW + HOUR) == []
    assert parse_delegations(serialize_delegations([AWAY])) == (AWAY,)


def test_excluded_user_cannot_delegate() -> None:
    """This also holds if the triggering user is assigned only by ID."""
    assert delegators(asking(BY_ID, out="ada")) == []
    assert delegators(asking(BY_ID, out="cleo")) == ["2"]
    assert delegators(asking(BY_NAME, out="ada")) == ["ada"], "the answer is refused, with the reason"


def test_a_scheduled_delegation_is_read_in_both_formats() -> None:
    """Releases up to 0.12 stored its ``until`` as ``end``."""
    scheduled = AWAY.model_copy(update={"start": NOW + HOUR / 2})
    stored, immediate = json.loads(text := serialize_delegations([scheduled, AWAY]))
    assert parse_delegations(text) == (scheduled, AWAY)
    end = stored.pop("until")
    assert parse_delegations([{**stored, "version": 2, "end": end}]) == (scheduled,)
    active = [
        bool(select_for_request([scheduled], asking(BY_NAME), NOW + HOUR * part)) for part in (0, 0.5, 1)
    ]
    assert active == [False, True, False]
    assert parse_delegations([{**immediate, "version": 3}, immediate]) == (AWAY,)
