"""The words for who decides a request."""

from __future__ import annotations

from datetime import timedelta

import pytest

from airflow_handoff.hitl.policy import Excluded, GroupRule, Level, Rules
from airflow_handoff.hitl.presentation.checklist import (
    build_checklist,
    describe_deciders,
    list_checklist_items,
    summarize_checklist,
)
from airflow_handoff.hitl.question import Respondent, Vote


def users(names):
    """Return the users with these names."""
    return tuple(map(Respondent.from_value, names.split()))


def group(name, required, names):
    """Return a resolved group."""
    return GroupRule(name=name, required=required, people=users(names))


PAYMENT = Rules(
    groups=(group("finance", 2, "bob lena maria"), group("security", 1, "otto")),
    first=users("bob lena maria otto"),
)
OVERLAPPING = Rules(groups=(group("a", 1, "ada bob"), group("b", 1, "ada otto")), first=users("ada bob otto"))
PAIR = Rules(required_approvals=2, first=users("ada bob"))
POOL = Rules(required_approvals=2, required_rejections=2, first=users("ada bob lena"))


@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        (Rules(), "any user"),
        (Rules(required_approvals=2), "any 2 users"),
        (Rules(first=users("ada")), "ada"),
        (Rules(first=users("ada bob")), "ada or bob"),
        (PAIR, "ada and bob"),
        (POOL, "2 of ada, bob or lena"),
        (PAYMENT, "Finance (0 of 2 approvals): bob, lena or maria. Security (0 of 1 approval): otto"),
        (
            Rules(first=users("ada bob"), excluded=(Excluded(person=users("bob")[0], reason=""),)),
            "ada",
        ),
        (
            Rules(
                first=users("ada"), levels=(Level(after=timedelta(1), people=users("bob"), exclusive=True),)
            ),
            "ada; later only bob",
        ),
    ],
)
def test_deciders_are_described_from_the_rules(rules, expected):
    """``handoff check`` prints this."""
    assert describe_deciders(rules) == expected


def test_role_is_not_taken_for_a_required_user():
    """Any two members of the role can approve."""
    rules = Rules(required_approvals=2, first=users("ada role:finance"))
    assert describe_deciders(rules, collectives=users("role:finance")) == "2 of ada or role:finance"


@pytest.mark.parametrize(
    ("rules", "votes", "awaited", "short", "long"),
    [
        (
            PAYMENT,
            {"bob": "Approve"},
            "maria lena otto",
            "Finance (1 of 2 approvals): you or maria. Security (0 of 1 approval): otto.",
            [
                "Finance (1 of 2 approvals): bob approved. Waiting for you or maria.",
                "Security (0 of 1 approval): Waiting for otto.",
            ],
        ),
        (
            PAYMENT,
            {"bob": "Approve", "lena": "Approve", "maria": "Approve"},
            "otto",
            "Finance (2 of 2 approvals). Security (0 of 1 approval): otto.",
            [
                "Finance (2 of 2 approvals): bob, you and maria approved.",
                "Security (0 of 1 approval): Waiting for otto.",
            ],
        ),
        (
            OVERLAPPING,
            {"ada": "Approve"},
            "bob otto",
            "A (1 of 1 approval). B (0 of 1 approval): otto. The approval by ada can count for B instead.",
            [
                "A (1 of 1 approval): ada approved. bob can also approve.",
                "B (0 of 1 approval): Waiting for otto. The approval by ada can count for B instead.",
            ],
        ),
        (
            PAYMENT.model_copy(update={"required_approvals": 4}),
            {"otto": "Approve"},
            "bob maria",
            (
                "Finance (0 of 2 approvals): bob and maria. Security (1 of 1 approval). "
                "Others (0 of 1 approval): bob or maria."
            ),
            [
                "Finance (0 of 2 approvals): Waiting for bob and maria.",
                "Security (1 of 1 approval): otto approved.",
                "Others (0 of 1 approval): Waiting for bob or maria.",
            ],
        ),
        (
            PAIR,
            {"ada": "Approve"},
            "bob",
            "Waiting for bob, 1 of 2 approvals",
            ["ada approved.", "Waiting for bob."],
        ),
        (
            PAIR,
            {},
            "ada bob lena>bob",
            "Waiting for bob (or you) and ada, 0 of 2 approvals",
            ["Waiting for ada.", "Waiting for you or bob."],
        ),
        (
            POOL,
            {"lena": "Reject", "ada": "Approve"},
            "bob",
            "Waiting for bob, 1 of 2 approvals. You rejected.",
            ["Approvals 1 of 2: ada approved. Waiting for bob.", "Rejections 1 of 2: You rejected."],
        ),
        (
            Rules(
                groups=(group("a", 2, "ada bob cleo"), group("b", 1, "cleo dan")),
                first=users("ada bob cleo dan"),
            ),
            {"cleo": "Approve"},
            "ada bob dan",
            (
                "A (1 of 2 approvals): ada or bob. B (0 of 1 approval): dan. "
                "The approval by cleo can count for B instead."
            ),
            [
                "A (1 of 2 approvals): cleo approved. Waiting for ada or bob.",
                "B (0 of 1 approval): Waiting for dan. The approval by cleo can count for B instead.",
            ],
        ),
        (
            Rules(required_approvals=2),
            {"ada": "Approve"},
            "",
            "Waiting for another approver, 1 of 2 approvals",
            ["Approvals 1 of 2: ada approved. Anyone with permission can approve."],
        ),
    ],
)
def test_checklist_has_a_line_for_each_group_or_required_user(rules, votes, awaited, short, long):
    """The reader is lena, and ``lena>bob`` means that she is bob's delegate."""
    cast_votes = [Vote(chosen_options=(option,), respondent=name) for name, option in votes.items()]
    pairs = [users(entry.replace(">", " ")) for entry in awaited.split()]
    checklist = build_checklist(rules, cast_votes, {user: next(iter(rest), None) for user, *rest in pairs}, 0)

    def format_name(name):
        return "you" if name == "lena" else name

    assert summarize_checklist(checklist, format_name) == short
    assert list(map(str, list_checklist_items(checklist, format_name))) == long
