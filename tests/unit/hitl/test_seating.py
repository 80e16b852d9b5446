"""Delegates who are assignees too, compared with a search of all seatings."""

from __future__ import annotations

import itertools
import random
from datetime import UTC, datetime, timedelta

import pytest

from airflow_handoff.hitl.policy import Excluded, GroupRule, Level, Rules
from airflow_handoff.hitl.presentation.description import Circumstances, describe_request
from airflow_handoff.hitl.question import Answer, Question, Respondent
from airflow_handoff.hitl.state import Delegation, RequestState
from airflow_handoff.hitl.transitions import add_exclusions
from airflow_handoff.hitl.validation import Refused
from airflow_handoff.hitl.verdict import Approved, Counted, Rejected, apply_decision, evaluate_event
from airflow_handoff.hitl.votes import map_awaited_users

START = datetime(2026, 1, 1, tzinfo=UTC)
HOUR = timedelta(hours=1)
#: The hour of the escalation step.
STEP = 2
DEPUTY = {"finance": ["bob", "cleo"], "cfo": ["dan"]}


def to_users(names):
    """Return a user for each name."""
    return tuple(map(Respondent.from_value, names))


def build_state(groups, delegations=(), first=(), later=(), until=99, sizes=(), **rules):
    """Open a request. The delegations end at the hour *until*."""
    policy = Rules(
        groups=[
            GroupRule(name=name, required=dict(sizes).get(name, 1), people=to_users(names))
            for name, names in groups.items()
        ],
        first=to_users(dict.fromkeys(itertools.chain(first, *groups.values()))),
        levels=[Level(after=STEP * HOUR, people=to_users(later))],
        **rules,
    )
    return RequestState(
        approval_key="pay",
        kind="approval",
        question=Question(subject="Pay?", options=("Approve", "Reject"), assigned_users=policy.everyone),
        policy=policy,
        asked_at=START,
        delegations=[
            Delegation(delegator=away, receiver=to, until=START + until * HOUR) for away, to in delegations
        ],
    )


def vote(state, name, option="Approve", hour=0):
    """Return the state after a vote, and the decision."""
    now = START + hour * HOUR
    decision = evaluate_event(state, Answer(chosen_options=(option,), respondent=name), now)
    return apply_decision(state, decision, now), decision


def describe(state, hour=0):
    """Return what users are told."""
    return describe_request(state.question, state, Circumstances(), START + hour * HOUR)


def count_best_seating(slots, choices):
    """Try each approver as each user for whom they can count, in each slot."""
    best = 0
    for users in itertools.product(*choices):
        for seating in itertools.product(*([None, *set(users) & set(slot)] for slot in slots)):
            seated = list(filter(None, seating))
            if len(set(seated)) == len(seated):
                best = max(best, len(seated))
    return best


def list_combinations():
    """Return two groups of a, b and c with up to two delegations. A step adds s, and x is not assigned."""
    pairs = [(away, to) for away in "abc" for to in "abcsx" if away != to]
    delegations = [chosen for count in range(3) for chosen in itertools.combinations(pairs, count)]
    first_groups = [("a", 1), ("ab", 1), ("ab", 2), ("abc", 1), ("abc", 2)]  # The others only rename users.
    return list(itertools.product(first_groups, ("b", "c", "ab", "bc", "abc"), delegations))


def check_history(rng, first_group, second_members, delegations):
    """Cast each user's vote in a random order, one per hour."""
    members, size = first_group
    groups = {"one": members, "two": second_members}
    slots = [members] * size + [second_members]
    until = rng.choice((1, 3, 99, 99))
    needed = len(slots) + rng.choice((0, 0, 1))
    rejections = rng.choice((1, 2, 2))
    state = build_state(
        groups,
        delegations,
        "abc",
        "s",
        until,
        {"one": size},
        required_approvals=needed,
        required_rejections=rejections,
    )
    delegators = {}
    for hour, name in enumerate(rng.sample("abcsx", 5)):
        option = rng.choice(["Approve"] * 4 + ["Reject"])
        delegators[name] = {away for away, to in delegations if to == name and hour < until}
        votes_before = state.votes
        voted_before = {item.counts_for.name for item in votes_before}
        state, decision = vote(state, name, option, hour)
        is_own = name in "abc" or (name == "s" and hour >= STEP)
        if isinstance(decision, Refused):
            assert ({name} if is_own else delegators[name]) <= voted_before
            continue
        assert decision.vote.counts_for.name in ({name} if is_own else delegators[name] - voted_before)
        # Only the delegator replaces a vote.
        kept = {(item.respondent.name, item.verb) for item in state.votes}
        assert all(
            (item.respondent.name, item.verb) in kept for item in votes_before if item.counts_for.name != name
        )
        voted = {item.counts_for.name for item in state.votes}
        approvals = [item for item in state.votes if item.approved]
        choices = [
            {
                item.counts_for.name,
                *(delegators[item.respondent.name] - voted if is_cast_as_own(item) else ()),
            }
            for item in approvals
        ]
        seated_count = count_best_seating(slots, choices)
        assert isinstance(decision, Approved) == (seated_count == len(slots) and len(approvals) >= needed)
        if len(state.votes) - len(approvals) >= rejections:
            assert isinstance(decision, Rejected)
        checklist = describe(state, hour).checklist
        assert sum(line.filled for line in checklist.lines if line.group) == seated_count
        assert (checklist.filled == checklist.required) == isinstance(decision, Approved)
        for line in checklist.lines[:2]:
            assert all(entry.assignee.name in groups[line.group] for entry in line.awaited)
        if isinstance(decision, Approved):
            check_recorded_seating(slots, approvals, choices)
        if isinstance(decision, Approved | Rejected):
            return


def is_cast_as_own(item):
    """Return whether the voter was an eligible assignee at the time."""
    return item.respondent.name in "abc" or (item.respondent.name == "s" and item.level > 0)


def check_recorded_seating(slots, approvals, choices):
    """The seating is valid, and has a stand-in only if the votes would not approve as 0.8.0 counted them."""
    recorded = [{(item.stands_in_for or item.counts_for).name} for item in approvals]
    assert all(map(set.issubset, recorded, choices))
    assert count_best_seating(slots, recorded) == len(slots)
    own = [{item.counts_for.name} for item in approvals]
    assert (recorded == own) == (count_best_seating(slots, own) == len(slots))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("seed", "stride"), [(0, 4), *(pytest.param(seed, 1, marks=pytest.mark.full) for seed in (1, 2, 3))]
)
def test_a_request_is_approved_exactly_if_there_is_a_valid_seating(seed, stride):
    """A full run tries every combination, with other votes for each seed."""
    rng = random.Random(seed)
    for combination in list_combinations()[::stride]:
        check_history(rng, *combination)


@pytest.mark.parametrize("names", [("bob", "cleo"), ("cleo", "bob")])
def test_a_deputy_who_is_an_assignee_stands_in(names):
    """Other votes keep their stored form."""
    state, _ = vote(build_state(DEPUTY, [("dan", "cleo")]), names[0])
    assert {user.name for user in map_awaited_users(state, START)} == {names[1], "dan"}
    state, decision = vote(RequestState.from_kwargs(state.to_kwargs()), names[1])
    stored = {item.respondent.name: item.model_dump() for item in state.votes}
    assert isinstance(decision, Approved)
    assert (stored["cleo"]["on_behalf_of"], stored["cleo"]["stands_in_for"]["name"]) == (None, "dan")
    assert stored["bob"].keys().isdisjoint(("delegators", "stands_in_for"))


def test_nobody_stands_in_for_an_excluded_user():
    """The exclusion may follow the vote."""
    state, _ = vote(build_state(DEPUTY | {"cfo": ["dan", "eve"]}, [("dan", "cleo")]), "cleo")
    state = add_exclusions(state, [Excluded(person="dan", reason="dan has requested it.")])
    assert type(vote(state, "bob")[1]) is Counted


def test_an_early_delegate_votes_once_and_leaves_the_quorum_in_reach():
    """Both users are needed here."""
    state = build_state({}, [("ada", "dan")], first=["ada"], later=["dan"], required_approvals=2)
    state, decision = vote(state, "dan")
    assert decision.vote.on_behalf_of.name == "ada"
    assert isinstance(vote(state, "dan", hour=STEP)[1], Refused)
    assert describe(state, STEP).describe_status().text == "Waiting for ada, 1 of 2 approvals"
    assert isinstance(vote(state, "ada", hour=STEP)[1], Approved)
    state, _ = vote(state, "ada")
    assert len(state.votes) == 1
    assert isinstance(vote(state, "dan", hour=STEP)[1], Approved)


@pytest.mark.parametrize(
    ("groups", "voter", "lines"),
    [
        (
            {"accounts_payable": ["ada", "bob"], "compliance": ["ada"]},
            "ada",
            [
                "Accounts payable (0 of 1 approval): Waiting for bob.",
                "Compliance (1 of 1 approval): ada approved.",
            ],
        ),
        (
            DEPUTY,
            "bob",
            ["Finance (1 of 1 approval): bob approved.", "Cfo (0 of 1 approval): Waiting for dan or cleo."],
        ),
        (
            DEPUTY,
            "cleo",
            [
                "Finance (1 of 1 approval): cleo approved. bob can also approve.",
                "Cfo (0 of 1 approval): Waiting for dan. The approval by cleo can count for Cfo instead.",
            ],
        ),
    ],
)
def test_a_group_lists_only_its_members_and_their_delegates(groups, voter, lines):
    """Everyone who can complete the request is still named."""
    state, _ = vote(build_state(groups, [("dan", "cleo")]), voter)
    assert list(map(str, describe(state).list_checklist_items())) == lines


def test_a_long_list_of_names_is_folded():
    """That also applies if everyone must approve."""
    names = [f"user{number}" for number in range(150)]
    for state in (build_state({"staff": names}), build_state({}, first=names, required_approvals=150)):
        (item,) = describe(state).list_checklist_items()
        assert item.text.endswith(" 143 others.")
        assert item.all_names == tuple(names)
