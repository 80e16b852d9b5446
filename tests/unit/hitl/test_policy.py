"""Policy decisions: votes, assignees, escalation levels and timers."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from airflow_handoff.hitl.approvers import list_assignees_and_delegates
from airflow_handoff.hitl.policy import Excluded, GroupRule, Level, Rules, rule_problems
from airflow_handoff.hitl.question import Answer, Question, Respondent, Vote
from airflow_handoff.hitl.state import Delegation, RequestState
from airflow_handoff.hitl.tables.authors import describe_corrections as corrections
from airflow_handoff.hitl.validation import Refused
from airflow_handoff.hitl.verdict import Approved, Corrected, Counted, Decision, evaluate_event
from airflow_handoff.hitl.verdict import apply_decision as becomes

T0 = datetime(2026, 3, 2, 10, tzinfo=UTC)
ADA, BOB, CLEO, DAN = (Respondent(id=name[0], name=name) for name in ("ada", "bob", "cleo", "dan"))
MINUTE = timedelta(minutes=1)


def waiting(
    *people: Respondent, votes: tuple[Vote, ...] = (), kind: Any = "approval", **rules: Any
) -> RequestState:
    """Return a request with these assignees and rules, opened at 10:00."""
    policy = Rules(first=people, **rules)
    question = Question(subject="Go?", options=("Approve", "Reject"), assigned_users=policy.everyone)
    return RequestState(
        approval_key="k",
        kind=kind,
        question=question,
        policy=policy,
        votes=votes,
        asked_at=T0,
        row_people=question.assigned_users,
    )


def say(
    state: RequestState,
    person: Respondent | None,
    option: str = "Approve",
    *,
    at: datetime = T0,
    comment: Any = None,
) -> Decision:
    """Return the decision for an answer by *person*."""
    answer = Answer(chosen_options=(option,), respondent=person, responded_at=at, comment=comment)
    return evaluate_event(state, answer, at)


def after(state: RequestState, person: Respondent, option: str = "Approve", **more: Any) -> RequestState:
    """The state once that vote was counted."""
    decided = say(state, person, option, **more)
    assert isinstance(decided, Counted), decided
    return state.model_copy(update={"votes": decided.votes})


def refusal(decided: Decision) -> str:
    """Return the validation error's text."""
    assert isinstance(decided, Refused), decided
    return " ".join(decided.reasons)


def test_users_with_the_same_name_are_distinct() -> None:
    """They are identified by the auth manager's ID."""
    state = after(waiting(required_approvals=2), Respondent(id="1", name="John"))
    assert isinstance(say(state, Respondent(id="2", name="John")), Approved)


def test_user_authorized_only_by_the_auth_manager_can_vote_immediately() -> None:
    """A policy does not exclude users who are in no escalation step."""
    state = waiting(ADA, levels=(Level(after=MINUTE, people=(BOB,)),)).model_copy(
        update={"admitted": (DAN.id,)}
    )
    assert isinstance(say(state, DAN), Approved)


def test_delegate_of_two_users_has_one_vote() -> None:
    """A link identifies dan by name, and a login by ID."""
    given = tuple(Delegation(delegator=name, receiver="dan", until=T0 + MINUTE) for name in ("ada", "bob"))
    state = waiting(ADA, BOB, required_approvals=2).model_copy(update={"delegations": given})
    voted = after(state.model_copy(update={"row_people": list_assignees_and_delegates(state)}), DAN)
    for dan in (DAN, Respondent(id="dan", name="dan")):
        assert "you approved for ada" in refusal(say(voted, dan))


def test_exclusion_matches_a_numeric_name() -> None:
    """Airflow records only the name of the triggering user."""
    seven = Respondent(id="12", name="7")
    out = Excluded(person=Respondent(id="7", name="7"), reason="no.")
    assert (
        refusal(say(waiting(seven, BOB, excluded=(out,)).model_copy(update={"admitted": ("12",)}), seven))
        == "no."
    )


def test_exclusions_apply_through_delegation() -> None:
    """They cover both the delegate and the delegator."""
    given = (Delegation(delegator="ada", receiver="dan", until=T0 + MINUTE),)
    for person in (ADA, DAN):
        state = waiting(ADA, BOB, excluded=(Excluded(person=person, reason="no."),))
        question = state.question.model_copy(update={"assigned_users": (ADA, BOB)})
        state = state.model_copy(update={"question": question, "delegations": given, "admitted": ("d", "a")})
        assert refusal(say(state, DAN)) == "no."


@pytest.mark.parametrize(
    ("rules", "sentence"),
    [
        ({"required_rejections": 2, "first": (ADA,)}, "2 rejections required, but only 1 user may answer."),
        (
            {"required_approvals": 2, "first": (ADA, BOB), "excluded": (Excluded(person=ADA, reason="x."),)},
            "2 approvals required, but only 1 user may answer (1 excluded).",
        ),
        (
            {
                "first": (ADA, BOB),
                "groups": (
                    GroupRule(name="a", required=1, people=(ADA,)),
                    GroupRule(name="b", required=1, people=(ADA,)),
                ),
            },
            "1 of b",
        ),
        (
            {"first": (ADA, BOB), "groups": (GroupRule(name="a", required=2, people=(ADA,)),)},
            "group a requires 2",
        ),
        (
            {"first": (ADA,), "excluded": (Excluded(person=ADA, reason="ada started the run."),)},
            "excluded",
        ),
    ],
)
def test_contradictions_are_reported_with_counts(rules: dict[str, Any], sentence: str) -> None:
    """A request that can never be decided does not open."""
    assert sentence in " ".join(rule_problems(Rules(**rules)))


def test_a_result_is_read_with_types() -> None:
    """Answer.model_validate reads what a task returns, with a policy or without."""
    plain = {"chosen_options": ["Approve"], "params_input": {}, "responded_at": T0, "timedout": False}
    plain["responded_by_user"] = {"id": "a", "name": "ada"}
    assert Answer.model_validate(plain).approved
    assert Answer.model_validate(plain).respondent == ADA
    assert not Answer.model_validate({**plain, "chosen_options": ["Reject"]}).approved
    votes = [Vote(chosen_options=("Approve",), respondent=ADA, level=1).model_dump(mode="json")]
    read = Answer.model_validate({**plain, "outcome": "rejected", "votes": votes, "digest": "d"})
    assert not read.approved
    assert read.votes[0].level == 1
    assert "votes" not in read.model_dump()


def test_votes_on_different_values_from_an_earlier_release() -> None:
    """That release stored values per vote, so the voter is asked again."""
    tables = json.loads((Path(__file__).parents[2] / "upgrade_fixtures" / "769aa2f-3.3.json").read_text())[
        "tables"
    ]
    raw = next(row["next_kwargs"] for row in tables["task_instance"] if row["task_id"] == "invoice")
    state = RequestState.from_kwargs(json.loads(raw) if isinstance(raw, str) else raw)
    assert state is not None
    ada, grace = (Respondent(id=name, name=name) for name in ("ada", "grace"))
    assert [vote.params_input for vote in state.votes] == [{"amount": 400}]
    decided = say(state, grace)
    assert isinstance(decided, Corrected), decided
    asked = becomes(state, decided, T0)
    assert [vote.respondent for vote in asked.votes] == [grace]
    assert [vote.respondent for vote in asked.earlier] == [ada]
    agreed = say(asked, ada)
    assert isinstance(agreed, Approved)
    assert agreed.vote.params_input == {"amount": 420}


def test_each_user_has_their_own_correction() -> None:
    """Reverted changes and earlier rounds are omitted."""
    amounts = [(500, 300), (300, 200)]
    votes = [
        Vote(
            chosen_options=("Approve",), respondent=Respondent(id=name, name=name), changed={"amount": change}
        )
        for name, change in zip(("ada", "grace"), amounts, strict=True)
    ]
    hotel = votes[1].model_copy(update={"changed": {"hotel": (None, "Astra")}})
    back = votes[1].model_copy(update={"changed": {"amount": (300, 500)}})
    for known, said in (
        (
            {"earlier": votes[:1], "votes": votes[1:]},
            ("ada changed Amount: 500 → 300", "grace changed Amount: 300 → 200"),
        ),
        ({"earlier": votes[:1], "votes": [back]}, ()),
        ({"earlier": votes[:1], "round": 2}, ()),
        ({"votes": [hotel]}, ("grace changed Hotel: \N{EN DASH} → Astra",)),
    ):
        question = Question(subject="?", options=("Approve", "Reject"))
        state = RequestState(approval_key="a", kind="approval", question=question, **known)
        assert corrections(state) == said
