"""Each vote's round is derived from the stored votes."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest
from msgspec.structs import replace

from airflow_handoff.hitl import vote_rounds
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.question import Answer, FormField, Question, Respondent, Vote
from airflow_handoff.hitl.state import InvalidAnswer, RequestState, Revisions, ShownResult
from airflow_handoff.hitl.verdict import Corrected, Counted, Revised, apply_decision, evaluate_event

START = datetime(2027, 1, 4, tzinfo=UTC)
USERS = ADA, BOB, CLEO = tuple(map(Respondent.from_value, ("ada", "bob", "cleo")))
FORM = {"text": FormField("text", has_default=True, value="draft")}
QUESTION = Question(subject="Send?", options=("Approve", "Reject"), form=FORM)


def build_state(required_rejections, **fields):
    """Return a request that needs all three users."""
    policy = Rules(max_rounds=9, required_approvals=3, required_rejections=required_rejections)
    revisions = Revisions(takes_review=True)
    return RequestState(
        approval_key="a", kind="approval", question=QUESTION, policy=policy, revisions=revisions, **fields
    )


def iter_histories(state, round_by_time, user_count=0):
    """Yield each state within five votes, and the round in which each vote was cast."""
    if len(round_by_time) == 5:
        return
    now = START + timedelta(minutes=len(round_by_time))
    round_by_time = {**round_by_time, now: state.round}
    edit = {"text": str(now)}
    for number, user in enumerate(USERS[: user_count + 1], 1):  # Users who have not voted are alike.
        for option, values in (("Approve", {}), ("Approve", edit), ("Reject", edit)):
            answer = Answer(chosen_options=(option,), params_input=values, respondent=user)
            decision = evaluate_event(state, answer, now)
            if isinstance(decision, Revised):
                decision = replace(decision, question=QUESTION)
            if not isinstance(decision, Counted):
                continue
            next_state = apply_decision(state, decision, now)
            yield next_state, round_by_time
            if type(decision) in (Counted, Corrected, Revised):
                yield from iter_histories(next_state, round_by_time, max(user_count, number))


@pytest.mark.slow
@pytest.mark.parametrize(("required_rejections", "most_rounds"), [(1, 6), (2, 3)])
def test_every_vote_of_every_short_history_has_its_round(required_rejections, most_rounds):
    """An outcome has the same corrections in its last round, although it lacks the policy."""
    reached_rounds = set()
    for state, round_by_time in iter_histories(build_state(required_rejections), {}):
        reached_rounds.add(state.round)
        votes = (*state.earlier, *state.votes)
        expected = [
            tuple(vote for vote in votes if round_by_time[vote.responded_at] == number)
            for number in range(1, state.round + 1)
        ]
        assert vote_rounds.group_votes_by_round(state) == expected
        earlier_times = [time for time, number in round_by_time.items() if number < state.round]
        starting_vote = vote_rounds.find_starting_vote(state)
        assert (starting_vote and starting_vote.responded_at) == max(earlier_times, default=None)
        corrections = [vote for vote in expected[-1] if vote.changed]
        assert vote_rounds.list_last_corrections(state.earlier, state.votes, state.round) == corrections
    assert max(reached_rounds) == most_rounds


def test_a_request_of_an_earlier_release_may_lack_a_correction():
    """Bob's correction discarded Ada's rejection, and was dropped when he ended the round."""
    earlier = [Vote(chosen_options=("Reject",), respondent=user) for user in (ADA, CLEO, BOB)]
    state = build_state(2, earlier=earlier, round=2)
    assert vote_rounds.list_starting_rejections(state) == earlier[1:]
    assert vote_rounds.list_current_votes(state) == ()


def test_a_correction_does_not_belong_to_a_result_that_was_computed_again():
    """The round continues with another result if its XCom was changed."""
    vote = Vote(chosen_options=("Approve",), respondent=ADA, responded_at=START, changed={"text": ("a", "b")})
    refusal = InvalidAnswer(reasons=("Asked again.",), at=START)
    state = build_state(1, earlier=[vote], refused=[refusal], result=ShownResult(notice="**Asked again.**"))
    assert vote_rounds.group_votes_by_round(state) == [(vote,)]
    assert vote_rounds.list_current_votes(state) == ()
