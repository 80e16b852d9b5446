"""A request's history, and the facts that follow from it. This shares no code with the provider."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from datetime import datetime
from decimal import Decimal
from random import Random

#: The lines of each kind of quorum: the label, the number of approvals and the members.
QUORUMS = {
    "groups": {"Finance": (2, ("ada", "bob", "cleo")), "Security": (1, ("dan",))},
    "pool": {"": (2, ("ada", "bob", "cleo"))},
    "everyone": {"": (3, ("ada", "bob", "cleo"))},
    "anyone": {"": (1, ("ada", "bob", "cleo"))},
}
DELEGATOR, DELEGATE, ESCALATED_USER, REQUESTER = "ada", "admin", "olaf", "rita"
AMOUNTS = {"A-1": Decimal("100000.00"), "A-2": Decimal("10000.50"), "A-3": Decimal("879.50")}
_OUTCOME_BY_TIMEOUT_ACTION = {"fail": "timed out", "reject": "rejected", "auto_approve": "approved"}


@dataclass(frozen=True)
class Plan:
    """The arguments of a request."""

    quorum: str
    has_table: bool = False
    escalates: bool = False
    required_rejections: int = 1
    on_timeout: str = "fail"
    #: ``plain``, ``mapped`` or ``ask``.
    shape: str = "plain"

    @classmethod
    def choose(cls, random: Random) -> Plan:
        """Return random arguments."""
        shape = random.choice(["plain"] * 3 + ["mapped"] * 2 + ["ask"])
        if shape == "ask":  # It has no policy.
            return cls("anyone", shape=shape)
        return cls(
            shape=shape,
            quorum=random.choice(list(QUORUMS)),
            has_table=random.random() < 0.5,
            escalates=random.random() < 0.5,
            required_rejections=random.choice((1, 2)),
            on_timeout=random.choice(list(_OUTCOME_BY_TIMEOUT_ACTION)),
        )


@dataclass(frozen=True)
class Decision:
    """How a request was decided before a clear."""

    outcome: str
    deciders: set[str]
    is_corrected: bool
    #: The versions that were rejected or corrected. Each correction lowers the total.
    opposed_totals: set[str]
    has_other_subject: bool = False


@dataclass
class Story:
    """What has happened so far."""

    plan: Plan
    asked_between: tuple[datetime, datetime]
    #: Each assignee's vote: who has cast it, and whether it approves.
    votes: dict[str, tuple[str, bool]] = field(default_factory=dict)
    amounts: dict[str, Decimal] = field(default_factory=AMOUNTS.copy)
    corrected_totals: set[str] = field(default_factory=set)
    turned_away: set[str] = field(default_factory=set)
    is_delegated: bool = False
    is_escalated: bool = False
    outcome: str | None = None
    has_timed_out: bool = False
    try_number: int = 1
    #: The user and the try of each rejection and correction, and of those that a retry could not count.
    objections: set[tuple[str, int]] = field(default_factory=set)
    lost_objections: set[tuple[str, int]] = field(default_factory=set)
    has_escalated_vote: bool = False
    earlier_decision: Decision | None = None
    #: Whether a retry asks something other than what a user had answered.
    has_outdated_answer: bool = False
    earlier_request_count: int = 0
    was_paid: bool = False
    #: Whether the last step has ended an open request by restarting its task.
    expects_cancellation: bool = False

    def list_members(self, label: str) -> list[str]:
        """Return the assignees who can fill a line. An escalation adds no member to a group."""
        _, members = QUORUMS[self.plan.quorum][label]
        return [*members, ESCALATED_USER] if self.is_escalated and not label else list(members)

    def count_approvals(self) -> dict[str, tuple[int, int]]:
        """Return the approvals that each line has, and those that it requires."""
        counts = {}
        for label, (required, _) in QUORUMS[self.plan.quorum].items():
            approvals = sum(self.votes[name][1] for name in self.list_members(label) if name in self.votes)
            counts[label] = (min(approvals, required), required)
        return counts

    def list_awaited(self) -> dict[str, set[str]]:
        """Return who can give a missing approval of each line."""
        awaited = {}
        for label, (filled, required) in self.count_approvals().items():
            names = {
                name for name in self.list_members(label) if name not in self.votes and filled < required
            }
            awaited[label] = names | {DELEGATE} if self.is_delegated and DELEGATOR in names else names
        return awaited

    def list_voters(self, *, approves: bool) -> set[str]:
        """Return who has approved, or rejected."""
        return {voter for voter, is_approval in self.votes.values() if is_approval == approves}

    @property
    def deciders(self) -> set[str]:
        """The users who must be named with the outcome."""
        if self.outcome == "withdrawn":
            return {REQUESTER}
        return set() if self.has_timed_out else self.list_voters(approves=self.outcome == "approved")

    @property
    def total(self) -> str:
        """The sum of the table."""
        return f"{sum(self.amounts.values()):,.2f}"

    def can_lose(self, user: str) -> bool:
        """Return whether a rejection decides the request, or leaves enough others for the quorum."""
        if len(self.list_voters(approves=False)) + 1 >= self.plan.required_rejections:
            return True
        assignee = DELEGATOR if user == DELEGATE else user
        for label, (filled, required) in self.count_approvals().items():
            others = [name for name in self.list_members(label) if name not in (assignee, *self.votes)]
            if filled + len(others) < required:
                return False
        return True

    @property
    def is_one_approval_short(self) -> bool:
        """Whether the approval of any awaited user completes the quorum."""
        return sum(required - filled for filled, required in self.count_approvals().values()) == 1

    def vote(self, user: str, *, approves: bool, correction: dict[str, Decimal] | None = None) -> None:
        """Count a vote. A correction cancels all others."""
        if correction:
            self.corrected_totals.add(self.total)
            self.amounts |= correction
            self.has_outdated_answer = False
            self.votes = {}
        self.votes[DELEGATOR if user == DELEGATE else user] = (user, approves)
        self.turned_away.discard(user)
        self.has_escalated_vote = self.is_escalated
        same_users = {DELEGATOR, DELEGATE} if user in (DELEGATOR, DELEGATE) else {user}
        self.objections -= {(name, number) for name in same_users for number in range(self.try_number)}
        self.lost_objections &= self.objections
        # Without defaults, any answer to ask() is an objection.
        if correction or not approves or self.plan.shape == "ask":
            self.objections.add((user, self.try_number))
        if len(self.list_voters(approves=False)) >= self.plan.required_rejections:
            self.outcome = "rejected"
        elif all(filled == required for filled, required in self.count_approvals().values()):
            self.outcome = "approved"

    @property
    def stops_automatic_approval(self) -> bool:
        """Whether an answer was not counted, or the decision before a clear was against the same content."""
        decision = self.earlier_decision
        is_opposed = decision and not decision.has_other_subject and self.total in decision.opposed_totals
        return bool(self.turned_away or self.lost_objections or is_opposed)

    def time_out(self) -> None:
        """Apply the timeout."""
        self.has_timed_out = True
        self.outcome = _OUTCOME_BY_TIMEOUT_ACTION[self.plan.on_timeout]
        if self.outcome == "approved" and self.stops_automatic_approval:
            self.outcome = "timed out"

    def retry(self) -> None:
        """Continue in a new attempt, whose timers start again."""
        self.try_number += 1
        self.is_escalated = self.has_escalated_vote

    def change_question(self) -> None:
        """Lose all answers, because a retry asks something else."""
        self.expects_cancellation = self.plan.shape != "ask"
        self.has_outdated_answer = self.plan.shape != "ask"
        self.votes, self.amounts, self.outcome = {}, AMOUNTS.copy(), None
        self.is_escalated = self.has_escalated_vote = False
        self.corrected_totals = set()
        self.lost_objections = set(self.objections)
        if self.earlier_decision:
            self.earlier_decision = replace(self.earlier_decision, has_other_subject=True)

    def start_over(self, asked_between: tuple[datetime, datetime]) -> Story:
        """Return the story of the request of a new run."""
        request_count = self.earlier_request_count + 1
        return Story(
            self.plan, asked_between, is_delegated=self.is_delegated, earlier_request_count=request_count
        )

    def clear(self, asked_between: tuple[datetime, datetime]) -> Story:
        """Return the story of the request that follows a clear."""
        story = self.start_over(asked_between)
        story.expects_cancellation = self.outcome is None and self.plan.shape != "ask"
        story.earlier_decision = self.earlier_decision
        story.was_paid = self.was_paid
        if self.outcome in ("approved", "rejected"):
            is_approved = self.outcome == "approved"
            opposed_totals = self.corrected_totals if is_approved else {*self.corrected_totals, self.total}
            story.earlier_decision = Decision(
                self.outcome, self.deciders, is_approved and self.amounts != AMOUNTS, opposed_totals
            )
            story.was_paid |= is_approved or self.plan.shape == "ask"
        return story
