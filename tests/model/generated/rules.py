"""The documented rules of one request, implemented independently of Handoff.

The documentation leaves some things open, such as whether votes survive a retry after the audit log was
cleaned. A request is therefore a set of possible states. Each observation removes those that contradict it,
and none being left is a violation.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from itertools import product
from typing import NamedTuple

from tests.model.generated.plans import APPROVALS, CALLBACK

ASSIGNEES = ("ada", "bob", "cleo", "rita")
ESCALATION = ("eve", "finn")
FIRST_QUESTION = ("dan", "eve")
#: They answer only requests with ``distinct_from``, so that enough users are always eligible.
RESERVE = ("gus", "hana", "ivo")
USERS = (*ASSIGNEES, "dan", *ESCALATION, *RESERVE)
GROUPS = {"finance": ("ada", "bob"), "security": ("bob", "cleo", "rita")}
ESCALATE_AFTER = timedelta(hours=3)
TIMEOUT = timedelta(hours=9)
ITERATIONS = 2


class Violation(AssertionError):
    """Handoff broke the rule that *kind* names."""

    def __init__(self, kind, details):
        super().__init__(f"{kind}: {details}")
        self.kind = kind


def require(condition, kind, details):
    """Raise a :class:`Violation` unless *condition* holds."""
    if not condition:
        raise Violation(kind, details)


def items(version):
    """Return the items of one execution of ``source``. Their names and their order change each time."""
    return [f"{'ABC'[(index + version - 1) % 3]}{version}" for index in range(3)]


def proposed(round_number):
    """Return the quantity that a round starts with."""
    return 10 * round_number


def options(node):
    """Return the option that lets the payment continue, followed by the other one if there is one."""
    if node.kind == CALLBACK:
        return "success", "fatal"
    if node.kind in APPROVALS:
        return "Approve", "Reject"
    return ("OK",) if "entry" in node.kind.lower() or node.kind == "task.asking" else ("Accept", "Decline")


def has_defaults(node):
    """Return whether the request has ``defaults``."""
    by_rule = "approve_if" in node.arguments and node.kind not in APPROVALS
    return by_rule or node.arguments.get("on_timeout") == "default"


def continues_on_timeout(node):
    """Return whether a timeout approves, or chooses a default that is not a rejection."""
    action = node.arguments.get("on_timeout", "default" if has_defaults(node) else "fail")
    return action == "auto_approve" or (action == "default" and node.kind not in APPROVALS)


def default(node):
    """Return the option in ``defaults``."""
    return options(node)[-1]


def assignees(node):
    """Return the initial assignees. If there are none, every user may answer."""
    if not node.arguments["assigned"]:
        return ()
    return (*ASSIGNEES, *RESERVE) if "distinct_from" in node.arguments else ASSIGNEES


class Vote(NamedTuple):
    """The vote of *user* in the quorum slot of an assignee. It can also count for one of its *delegators*."""

    slot: str
    user: str
    yes: bool
    delegators: tuple[str, ...] = ()


@dataclass(frozen=True)
class State:
    """One possible state of a request.

    :param outcome: ``yes`` or ``no`` for the two options, ``failed``, ``skipped``, or ``None`` while pending.
    """

    opened: datetime
    round: int = 1
    quantity: int = proposed(1)
    votes: frozenset[Vote] = frozenset()
    outcome: str | None = None

    def __repr__(self):
        votes = ", ".join(f"{vote.user} for {vote.slot}: {vote.yes}" for vote in sorted(self.votes))
        return f"<{self.outcome or 'pending'}, round {self.round}, quantity {self.quantity}, votes [{votes}]>"


class Context(NamedTuple):
    """What decides eligibility, apart from the request.

    :param represents: pairs of an assignee and a user who may answer for them.
    :param doubtful: users who may or may not be excluded.
    """

    now: datetime
    represents: frozenset
    excluded: frozenset
    doubtful: frozenset


@dataclass
class Request:
    """The request of one task instance, since it was last cleared."""

    node: object
    item: str
    states: set[State]
    #: Whether a worker has finished the task. Until then, the outcome has no effect on other tasks.
    finished: bool = False
    #: Whether Handoff may have to ask again after a retry.
    may_forget: bool = False
    #: Whether its result was changed, so that it may ask again at any time.
    may_ask_again: bool = False
    #: Whether an answer that arrived in time is delayed, so that the request must not time out.
    has_delayed_answer: bool = False
    #: Whether it had such an answer after the deadline, so that it may time out a little later.
    may_time_out_later: bool = False
    #: The eligible users who answered in time without being heard, each with the round.
    turned_away: set[tuple[str, int]] = field(default_factory=set)
    #: Whether any answer was refused because of the task's state, which may keep the timeout from approving.
    may_have_turned_away: bool = False
    #: Whether a request about its item was rejected or corrected before a clear, which may do the same.
    was_opposed: bool = False
    #: Everyone who has answered, and those for whom they did.
    respondents: set[str] = field(default_factory=set)

    @classmethod
    def open(cls, node, item, now):
        """Return the request of a task that has started for the first time."""
        request = cls(node, item, {State(now)})
        if node.arguments.get("approve_if"):
            request.states = {
                replace(State(now), outcome="yes" if node.kind in APPROVALS else request._default)
            }
        return request

    @property
    def may_oppose_proposal(self):
        """Whether users may have decided on something else than the first proposal."""
        endings = {(state.outcome, state.round, state.quantity) for state in self.states if state.outcome}
        return bool(self.respondents and endings - {("yes", 1, proposed(1))})

    @property
    def outcomes(self):
        """The possible outcomes."""
        return {state.outcome for state in self.states}

    @property
    def _default(self):
        return "yes" if default(self.node) == options(self.node)[0] else "no"

    def slots(self, state, user, context):
        """Return the assignees for whom a user may vote."""
        if user not in USERS or user in context.excluded:
            return set()
        current = self._assignees(state, context)
        if not current or user in current:
            return {user}
        represented = {slot for slot, delegate in context.represents if delegate == user}
        return represented & current - context.excluded

    def _assignees(self, state, context):
        arguments = self.node.arguments
        if state.round < arguments.get("questions", 1):
            return set(FIRST_QUESTION)
        if "escalation" in arguments and context.now - state.opened >= ESCALATE_AFTER:
            return {*ESCALATION, *(() if arguments["escalation"] == "exclusive" else assignees(self.node))}
        return set(assignees(self.node))

    def is_late(self, arrived):
        """Return for each possible state whether an answer has arrived after the deadline."""
        return [arrived - state.opened >= TIMEOUT for state in self.states]

    def lacks_comment(self, yes, comment):
        """Return whether an answer is invalid without a comment."""
        mode = self.node.arguments.get("comment")
        return not comment and (mode == "required" or (mode == "required_on_reject" and not yes))

    def must_accept(self, user, yes, context):
        """Return whether the user is certainly eligible, and either has a free slot or changes their vote."""
        context = context._replace(excluded=context.excluded | context.doubtful)

        def is_due(state):
            slots = self.slots(state, user, context)
            if own := [vote for vote in state.votes if vote.user == user]:
                return own[0].slot in slots and own[0].yes != yes
            return bool(slots - {vote.slot for vote in state.votes})

        return all(state.outcome is None and is_due(state) for state in self.states)

    def stays_pending(self, user, context):
        """Return whether a user's approval would certainly be accepted and leave the request pending."""
        if not self.must_accept(user, True, context):
            return False
        trial = replace(self, respondents=set())
        trial.accept(user, True, None, max(state.round for state in self.states), context)
        return trial.outcomes == {None}

    def accept(self, user, yes, quantity, seen_round, context):
        """Apply an answer that Handoff accepted. A *quantity* of ``None`` leaves the form unchanged."""
        before = self.states
        pending = [state for state in before if state.outcome is None and state.round == seen_round]
        require(pending, "answer to a closed question", f"{user} answered round {seen_round} of {before}")
        votes = [(state, slot) for state in pending for slot in self._best_slots(state, user, context)]
        require(votes, "ineligible answer", f"{user} answered {before} in {context}")
        self.turned_away = {entry for entry in self.turned_away if entry[0] != user}
        self.respondents |= {user, *(slot for _, slot in votes)}
        self.states = {
            counted
            for state, slot in votes
            for exclusions in (context, context._replace(excluded=context.excluded | context.doubtful))
            for counted in self._count(state, Vote(slot, user, yes), quantity, exclusions)
        }

    def _best_slots(self, state, user, context):
        """A user keeps their slot. Otherwise, they fill a free one, preferably of an incomplete group."""
        slots = self.slots(state, user, context)
        if own := slots & {vote.slot for vote in state.votes if vote.user == user}:
            return own
        free = slots - {vote.slot for vote in state.votes}
        if "groups" in self.node.arguments and free:
            approved = {vote.slot for vote in state.votes if vote.yes}
            best = max(_groups_filled(approved | {slot}) for slot in free)
            return {slot for slot in free if _groups_filled(approved | {slot}) == best}
        return free or slots

    def _count(self, state, vote, quantity, context):
        arguments = self.node.arguments
        if "groups" in arguments and vote.yes and vote.slot == vote.user:
            delegators = {slot for slot, delegate in context.represents if delegate == vote.user}
            objectors = {other.slot for other in state.votes if not other.yes}
            eligible = self._assignees(state, context) - context.excluded - objectors
            vote = vote._replace(delegators=tuple(sorted(delegators & eligible)))
        votes = {other for other in state.votes if other.slot != vote.slot and other.user != vote.user}
        if quantity not in (None, state.quantity) and (vote.yes or self.node.kind not in APPROVALS):
            state, votes = replace(state, quantity=quantity), set()
        state = replace(state, votes=frozenset({*votes, vote}))
        if self.node.kind == CALLBACK and not vote.yes:
            yield replace(state, outcome="failed" if arguments["on_fatal"] == "fail" else "skipped")
        elif self.node.kind not in APPROVALS:
            yield self._answered(state, "yes" if vote.yes else "no", context.now)
        elif self._has_quorum(state, context):
            yield replace(state, outcome="yes")
        elif self._is_rejected(state, context):
            is_last = state.round >= arguments.get("max_rounds", 1)
            yield self._rejected(state) if is_last else self._next_round(state, context.now)
            if not self._has_enough_rejections(state):  # Whether this starts another round is not documented.
                yield self._rejected(state)
        else:
            yield state

    def _has_quorum(self, state, context):
        approved = {vote.slot for vote in state.votes if vote.yes}
        if "groups" in self.node.arguments:
            taken = {vote.slot for vote in state.votes} | context.excluded
            choices = [{vote.slot, *set(vote.delegators) - taken} for vote in state.votes if vote.yes]
            return any(_groups_filled(set(users)) == len(GROUPS) for users in product(*choices))
        needed = self.node.arguments.get("required_approvals", 1)
        return len(approved) >= (
            len(set(assignees(self.node)) - context.excluded) if needed == "all" else needed
        )

    def _has_enough_rejections(self, state):
        return sum(not vote.yes for vote in state.votes) >= self.node.arguments.get("required_rejections", 1)

    def _is_rejected(self, state, context):
        if self._has_enough_rejections(state):
            return True
        voters = self._assignees(state, context) | set(
            ESCALATION if "escalation" in self.node.arguments else ()
        )
        return bool(voters) and voters - context.excluded <= {vote.slot for vote in state.votes}

    def _rejected(self, state):
        arguments = self.node.arguments
        fails = arguments.get("fail_on_reject") or arguments.get("on_reject") == "fail"
        return replace(state, outcome="failed" if fails or arguments.get("fails_for_join") else "no")

    def _answered(self, state, outcome, now):
        is_last = state.round >= self.node.arguments.get("questions", 1)
        return replace(state, outcome=outcome) if is_last else self._next_round(state, now)

    @staticmethod
    def _next_round(state, now):
        return State(now, state.round + 1, proposed(state.round + 1))

    def tick(self, context):
        """Apply the timeout and the escalation step that are due."""
        if not self.has_delayed_answer:
            ticked = {after for state in self.states for after in self._ticked(state, context)}
            self.states = ticked | (self.states if self.may_time_out_later else set())

    def check_timeout(self):
        """Check the invariants of a request that a timeout has let continue."""
        undecided = [state for state in self.states if state.outcome is None]
        require(undecided, "saved answer replaced by a timeout", self.states)
        if continues_on_timeout(self.node):
            overruled = [
                user for user, number in self.turned_away if all(state.round == number for state in undecided)
            ]
            require(
                not overruled, "timeout overruled a user", f"{overruled} had answered {undecided} in time"
            )

    def _ticked(self, state, context):
        timed_out = self._apply_timeout(state, context)
        may_fail = self.may_have_turned_away or (self.was_opposed and self.node.kind in APPROVALS)
        if may_fail and continues_on_timeout(self.node) and timed_out != [state]:
            return [*timed_out, replace(state, outcome="failed")]
        return timed_out

    def _apply_timeout(self, state, context):
        action = self.node.arguments.get("on_timeout", "default" if has_defaults(self.node) else "fail")
        if state.outcome is not None or context.now - state.opened < TIMEOUT:
            return [state]
        if action in ("fail", "skip"):
            return [replace(state, outcome="failed" if action == "fail" else "skipped")]
        # Nobody confirmed a correction, so either quantity can be passed on.
        states = [replace(state, quantity=one) for one in (state.quantity, proposed(state.round))]
        if action == "auto_approve":
            return [replace(one, outcome="yes") for one in states]
        if self.node.kind in APPROVALS:
            return [self._rejected(state)]
        return [self._answered(one, self._default, context.now) for one in states]

    def retried(self, now):
        """Allow for a retry after a crash, which may restart the timers."""
        self.states |= {replace(state, opened=now) for state in self.states}
        if self.may_forget:
            self.states |= {State(now)}

    def observe(self, task_state, shown=None):
        """Keep the states that agree with the task's state and with the round and quantity that it shows."""
        if self.may_ask_again:
            self.states |= {
                State(state.opened, number, proposed(number))
                for state in self.states
                for number in (1, state.round)
            }
        allowed = {"pending": (None,), "success": ("yes", "no")}.get(task_state, (task_state,))
        left = {state for state in self.states if state.outcome in allowed}
        require(left, "wrong outcome", f"the task is {task_state}, expected {self.states}")
        if shown:
            before, left = left, {state for state in left if (state.round, state.quantity) == shown}
            require(left, "wrong question", f"it shows round and quantity {shown}, expected {before}")
        self.states, self.finished = left, task_state != "pending"


def _groups_filled(approved):
    """Return how many of the two groups have an approval, if each user counts toward one."""
    first, second = (approved & set(users) for users in GROUPS.values())
    return min(bool(first) + bool(second), len(first | second))
