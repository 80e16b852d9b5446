"""Policy invariants under random users, answers, times and escalation levels."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from itertools import permutations
from typing import Any

import pytest
from hypothesis import HealthCheck, assume, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule
from msgspec.structs import replace

from airflow_handoff.hitl.policy import MAX_REMINDERS, Excluded, GroupRule, Level, Rules, rule_problems
from airflow_handoff.hitl.question import Answer, Question, Respondent, Vote
from airflow_handoff.hitl.state import Delegation, RequestState
from airflow_handoff.hitl.validation import Refused
from airflow_handoff.hitl.verdict import (
    Approved,
    Counted,
    Escalate,
    Rejected,
    Remind,
    Revised,
    TimedOut,
    Wait,
    apply_decision,
    evaluate_event,
    find_next_timer,
)

pytestmark = pytest.mark.slow

T0 = datetime(2026, 3, 2, 10, tzinfo=UTC)
PEOPLE = tuple(Respondent(id=str(number), name=f"p{number}") for number in range(6))
#: Enough steps to end any request with a deadline, including reminders and escalations.
STEPS = MAX_REMINDERS + 10
some = st.lists(st.sampled_from(PEOPLE), max_size=4, unique=True).map(tuple)
minutes = st.integers(1, 40).map(lambda number: timedelta(minutes=number))


@st.composite
def policies(draw: Any) -> Rules:
    """Generate a valid policy with overlapping groups, two steps and exclusions."""
    groups = draw(st.lists(st.tuples(some, st.integers(1, 2)), max_size=2))
    steps = sorted(draw(st.lists(minutes, max_size=2, unique=True)))
    members = [person for people, _ in groups for person in people]
    rules = Rules(
        required_approvals=draw(st.integers(1, 3)),
        required_rejections=draw(st.integers(1, 3)),
        groups=tuple(
            GroupRule(name=f"g{number}", required=required, people=people)
            for number, (people, required) in enumerate(groups)
        ),
        first=tuple(dict.fromkeys((*draw(some), *members))),
        levels=tuple(Level(after=after, people=draw(some), exclusive=draw(st.booleans())) for after in steps),
        excluded=tuple(
            Excluded(person=person, reason="four eyes.") for person in draw(some)[: draw(st.integers(0, 2))]
        ),
        remind_every=draw(st.one_of(st.none(), minutes)),
        max_rounds=draw(st.integers(1, 3)),
    )
    assume(not rule_problems(rules))
    return rules


class PolicyMachine(RuleBasedStateMachine):
    """The lifecycle of one request, with answers at any time and late timers."""

    state: RequestState
    now: datetime
    end: str | None = None

    @initialize(
        rules=policies(),
        deadline=st.one_of(st.none(), st.integers(1, 90)),
        given=st.lists(st.tuples(st.sampled_from(PEOPLE), st.sampled_from(PEOPLE)), max_size=2),
    )
    def ask(self, rules: Rules, deadline: int | None, given: list[tuple[Respondent, Respondent]]) -> None:
        """Open the request, with some one-hour delegations."""
        question = Question(subject="s", options=("Approve", "Reject"), assigned_users=rules.everyone)
        self.state = RequestState(
            approval_key="k",
            kind="approval",
            question=question,
            policy=rules,
            asked_at=T0,
            deadline=None if deadline is None else T0 + timedelta(minutes=deadline),
            delegations=tuple(
                Delegation(delegator=a.id, receiver=b.id, until=T0 + timedelta(hours=1)) for a, b in given
            ),
            # The auth manager authorizes everyone, so only the policy applies.
            admitted=tuple(person.id for person in PEOPLE),
        )
        self.now = T0

    @precondition(lambda self: self.end is None)
    @rule(person=st.sampled_from(PEOPLE), option=st.sampled_from(["Approve", "Reject", "?"]))
    def answer(self, person: Respondent, option: str) -> None:
        """Somebody answers."""
        before = self.state
        decided = evaluate_event(before, Answer(chosen_options=(option,), respondent=person), self.now)
        if isinstance(decided, Refused):
            assert decided.reasons[0]
            return
        assert isinstance(decided, Counted)
        assert option != "?"
        self._check_vote(decided.vote)
        assert decided.votes[-1] == decided.vote
        if isinstance(decided, Revised):
            assert before.round < self.asked_by.max_rounds
            decided = replace(decided, question=before.question)
        elif isinstance(decided, (Approved, Rejected)):
            self.end = type(decided).__name__
        # A revision normally restarts the timers. Here all rounds share one clock.
        self.state = apply_decision(before, decided, self.now).model_copy(update={"asked_at": T0})

    @precondition(lambda self: self.end is None)
    @rule(minutes=st.integers(0, 30))
    def time_passes(self, minutes: int) -> None:
        """Advance the clock and fire the due timers."""
        self.now += timedelta(minutes=minutes)
        self._timer()

    @precondition(lambda self: self.end is not None)
    @rule()
    def it_is_over(self) -> None:
        """Do nothing after the request has closed."""

    def _timer(self) -> None:
        decided = evaluate_event(self.state, None, self.now)
        if isinstance(decided, (Remind, Escalate)):
            self.state = apply_decision(self.state, decided, self.now)
        elif isinstance(decided, TimedOut):
            assert self.state.deadline is not None
            assert self.now >= self.state.deadline
            self.end = "TimedOut"
        else:
            assert decided == Wait()

    @property
    def asked_by(self) -> Rules:
        """Return the original policy."""
        assert self.state.policy is not None
        return self.state.policy

    def _check_vote(self, vote: Vote) -> None:
        out = [item.person for item in self.asked_by.excluded]
        assert vote.respondent is not None
        assert not vote.respondent.is_one_of(out)
        assert not vote.counts_for.is_one_of(out)
        # Users in no step were authorized by the auth manager and are eligible from the start.
        who, rules = vote.counts_for, self.asked_by
        since = [timedelta()] if not rules.first or who.is_one_of(rules.first) else []
        since += [step.after for step in rules.levels if who.is_one_of(step.people)]
        assert self.now >= T0 + min(since, default=timedelta())
        shut = [step.after for step in rules.levels if step.exclusive and T0 + step.after <= self.now]
        if shut:
            assert any(who.is_one_of(step.people) for step in rules.levels if step.after >= shut[-1])

    @invariant()
    def nobody_is_counted_twice(self) -> None:
        """No user counts twice, directly or through a delegate."""
        if not hasattr(self, "state"):
            return
        for names in ([v.respondent for v in self.state.votes], [v.counts_for for v in self.state.votes]):
            ids = [person.id for person in names if person]
            assert len(ids) == len(set(ids)) == len(self.state.votes)

    @invariant()
    def an_approval_has_its_quorum(self) -> None:
        """An approval meets the total and every group's requirement."""
        if self.end != "Approved":
            return
        approved = [vote.stands_in_for or vote.counts_for for vote in self.state.votes if vote.approved]
        assert len({person.id for person in approved}) >= self.asked_by.required_approvals
        places = [group for group in self.asked_by.groups for _ in range(group.required)]
        assert any(
            all(person.is_one_of(group.people) for person, group in zip(seated, places, strict=True))
            for seated in permutations(approved, len(places))
        ), "each place is filled by somebody of its own"

    @invariant()
    def a_rejection_has_its_reason(self) -> None:
        """Enough users rejected, or the quorum is unreachable."""
        if self.end != "Rejected":
            return
        rejected = [vote for vote in self.state.votes if not vote.approved]
        enough = len(rejected) >= self.asked_by.required_rejections
        assert enough or not self._silent(), "somebody could still have voted"

    def _silent(self) -> list[Respondent]:
        """Return the users who can still vote, now or later."""
        rules, voted = self.asked_by, [vote.counts_for for vote in self.state.votes]
        since = max((n for n, step in enumerate(rules.levels, 1) if self._shuts(step)), default=0)
        asked = [*(() if since else rules.first or PEOPLE)]
        asked += [person for step in rules.levels[max(since - 1, 0) :] for person in step.people]
        return [person for person in rules.able(asked) if not person.is_one_of(voted)]

    def _shuts(self, step: Level) -> bool:
        return step.exclusive and T0 + step.after <= self.now

    def teardown(self) -> None:
        """Check that votes, or a bounded number of timers before a deadline, can end the request."""
        if not hasattr(self, "state"):
            return
        if self.end is None:
            self._all_agree()
        for _ in range(STEPS):
            wakes = find_next_timer(self.state)
            if self.end is not None or wakes is None:
                break
            self.now = max(self.now, wakes)
            before = self.state
            self._timer()
            assert self.end is not None or self.state != before, "a timer that changes nothing never ends"
        assert self.end is not None or self.state.deadline is None

    def _all_agree(self) -> None:
        """Approve as every eligible user. Only a rejection left at the last vote prevents approval."""
        at = self.now + timedelta(hours=2)  # All steps have started, and all delegations have expired.
        votes = self.state
        for person in PEOPLE:
            decided = evaluate_event(votes, Answer(chosen_options=("Approve",), respondent=person), at)
            if isinstance(decided, (Approved, Rejected)):
                against = [vote for vote in decided.votes if not vote.approved]
                assert isinstance(decided, Approved) or (decided.exhausted and against)
                return
            if isinstance(decided, Counted):
                votes = votes.model_copy(update={"votes": decided.votes})
        raise AssertionError(f"nobody can decide it any more: {votes.votes}")


PolicyMachine.TestCase.settings = settings(
    max_examples=60,
    stateful_step_count=25,
    deadline=None,
    suppress_health_check=[HealthCheck.filter_too_much],
)
TestPolicyMachine = PolicyMachine.TestCase
