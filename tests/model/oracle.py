"""The documented approval rules, implemented independently of Handoff."""

from __future__ import annotations

from collections import defaultdict
from typing import NamedTuple

from tests.model.scenarios import ASSIGNEES, CALLBACK, QUANTITY, USERS


class Vote(NamedTuple):
    """An accepted approval. *slots* are the assignees whom the user could represent at the time."""

    user: str
    slots: frozenset[str]
    quantity: int


class Oracle:
    """What must be true of one request, given the answers that were accepted."""

    def __init__(self, scenario):
        self.scenario = scenario
        self.delegations = set()
        self.new_run("rita")

    def new_run(self, requester):
        """Forget everything about the previous run."""
        self.requester = requester
        self.assignees = set(USERS if self.scenario == CALLBACK else ASSIGNEES)
        #: Maps each assignee to the users who have received their slot, the current one last.
        self.reassigned = defaultdict(list)
        self.audit_log_deleted = False
        self.clear()

    def clear(self):
        """Forget all answers. Reassignments survive."""
        self.approvals = []
        self.outcome = None
        #: False once something happened after which Handoff may ask again.
        self.exact = not self.audit_log_deleted

    @property
    def quantity(self):
        """The quantity in the form."""
        return self.approvals[-1].quantity if self.approvals else QUANTITY

    @property
    def votes(self):
        """The approvals since the last correction."""
        votes = []
        for vote in self.approvals:
            votes = [other for other in votes if other.quantity == vote.quantity] + [vote]
        return votes

    def slots(self, user):
        """Return the assignees whom a user may represent."""
        excluded = {self.requester} if self.scenario.policy else set()
        represented = {user} | {assignee for assignee, delegate in self.delegations if delegate == user}
        represented |= {assignee for assignee, users in self.reassigned.items() if user == users[-1]}
        return frozenset(() if user in excluded else represented & self.assignees - excluded)

    def must_accept(self, user):
        """Return whether the user is eligible and certainly has not been counted yet."""
        slots = self.slots(user)
        counted = any(vote.user == user or vote.slots & slots for vote in self.votes)
        return self.exact and self.outcome is None and bool(slots) and not counted

    def accept(self, user, approves, quantity):
        """Record an answer that Handoff accepted."""
        assert self.slots(user), f"{user} is not eligible"
        assert self.outcome is None or not self.exact, f"answer accepted after the request was {self.outcome}"
        if approves:  # An assignee always votes in their own slot.
            self.approvals.append(Vote(user, self.slots(user) & {user} or self.slots(user), quantity))
        self.outcome = "rejected" if not approves else "approved" if self._is_quorum(self.votes) else None

    def check_payment(self, values):
        """Check that the downstream task was allowed to run with these values."""
        assert self.outcome not in ("rejected", "timed out"), f"paid although {self.outcome}"
        candidates = self.votes if self.exact else self.approvals
        votes = [vote for vote in candidates if vote.quantity == values["quantity"]]
        assert self._is_quorum(votes), f"paid {values} with the approvals {self.approvals}"
        expected = self.scenario.values(votes[0].quantity)
        assert values == expected
        assert all(isinstance(values[name], type(value)) for name, value in expected.items())

    def _is_quorum(self, votes):
        if self.scenario.quorum == 1:
            return bool(votes)
        return any(a.user != b.user and len(a.slots | b.slots) > 1 for a in votes for b in votes)
