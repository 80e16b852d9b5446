"""Without a new decision by a person, work never runs against an earlier one.

This module knows only what users saw and did, and which work has run. It imports nothing from the provider.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from tests.model.generated.rules import require


@dataclass(frozen=True)
class Shown:
    """A pending request, as its users see it.

    :param item: the invoice that ``ask()`` is about.
    :param votes: the user and option of each vote that counts.
    """

    item: int | None
    text: str
    amount: int
    options: tuple[str, ...]
    assignees: tuple[str, ...]
    votes: tuple[tuple[str, str], ...]
    required_rejections: int
    try_number: int

    @property
    def content(self):
        """What makes it the same question."""
        return self.text, self.amount, self.options

    @property
    def drafts(self):
        """The model's drafts that led to it, ending with its own."""
        return re.findall(r"\[draft \d+\]", self.text)

    @property
    def round(self):
        """The number of its draft, starting at 1."""
        return self.text.count("Revised") + 1


@dataclass(frozen=True)
class Response:
    """What a user did.

    :param kind: ``answer``, ``withdrawal`` or ``turned away``.
    :param clears: how often the task had been cleared.
    """

    kind: str
    user: str
    shown: Shown
    clears: int
    option: str | None = None
    amount: int | None = None

    def opposes(self, option, amount):
        """Return whether this work is not what the user wanted."""
        if self.kind != "answer" or self.option != option:
            return True
        return self.amount not in (self.shown.amount, amount)

    def is_replaced_by(self, shown, clears):
        """Return whether a retry shows another text in the place of the one that this answered."""
        is_same_place = (self.clears, self.shown.item, self.shown.round) == (clears, shown.item, shown.round)
        return is_same_place and shown.try_number > self.shown.try_number and shown.text != self.shown.text

    @property
    def ends_round(self):
        """Whether it was the last rejection that was needed."""
        others = [vote for vote in self.shown.votes if vote[1] == "Reject" and vote[0] != self.user]
        return self.option == "Reject" and len(others) + 1 >= self.shown.required_rejections


@dataclass(frozen=True)
class Work:
    """Work that has run.

    :param cause: ``person``, ``rule`` or ``timeout``.
    :param question: the content of the question that a rule has decided.
    :param shown: the request as it was last seen, if it was opened since the last clear.
    """

    item: int | None
    option: str
    amount: int
    cause: str
    clears: int
    question: tuple | None
    shown: Shown | None
    opened_overdue: bool


def check_work(work, all_responses):
    """Raise a violation if *work* has run against a user."""
    withdrawals = [one for one in all_responses if one.kind == "withdrawal" and one.clears == work.clears]
    require(not withdrawals, "withdrawal forgotten", withdrawals)
    responses = [one for one in all_responses if one.shown.item == work.item]
    for index, response in enumerate(responses):
        later_answers = [one for one in responses[index + 1 :] if one.kind == "answer"]
        if response.opposes(work.option, work.amount) and _is_binding(response, work):
            is_allowed = _is_overruled_by_a_person(response, later_answers, work) or (
                work.cause == "timeout" and _was_honored(response, responses, work)
            )
            require(is_allowed, f"{work.cause} overrides a user", f"{work} against {response}")
    if work.cause == "person":
        answers = [one for one in responses if one.clears == work.clears]
        is_wanted = any((one.option, one.amount) == (work.option, work.amount) for one in answers)
        require(is_wanted, "nobody chose this", work)


def _is_binding(response, work):
    """A clear starts a new request, unless nobody gets a chance to answer it."""
    if response.clears == work.clears:
        return True
    if work.cause == "rule":
        return response.shown.content == work.question
    return work.cause == "timeout" and work.opened_overdue


def _is_overruled_by_a_person(response, later_answers, work):
    if work.cause == "person":
        return any((one.option, one.amount) == (work.option, work.amount) for one in later_answers)
    # Another user's answer is not a decision if a rule or a timeout was needed afterwards.
    is_counted = work.shown is not None and work.cause == "timeout"
    return any(
        one.user == response.user or (is_counted and _is_counted_correction(one, work.shown))
        for one in later_answers
    )


def _is_counted_correction(answer, shown):
    """A correction discards the earlier votes, also without a retry."""
    return answer.amount != answer.shown.amount and answer.amount == shown.amount


def _was_honored(response, responses, work):
    """A timeout may approve a later draft, and over rejections that are too few to decide."""
    if work.shown is None or response.kind == "withdrawal":
        return False
    if work.shown.round > response.shown.round:
        return True
    same_attempt = [one for one in responses if one.shown.try_number == response.shown.try_number]
    same_round = [one for one in same_attempt if one.shown.round == response.shown.round]
    was_rejected = any(one.ends_round for one in same_round if one.kind == "answer")
    return (response.user, "Reject") in work.shown.votes and not was_rejected
