"""Generate the plans of a seed: one request, what can change about it, and the steps."""

from __future__ import annotations

import itertools
import random
from dataclasses import dataclass

SHAPES = ("operator", "result", "ask", "choice", "mapped", "ask", "branch")
APPROVALS = ("operator", "result", "mapped")
#: What can change between two attempts, by shape.
_COMMON_CHANGES = ("body", "subject", "assignees", "validator")
CHANGES = {
    **dict.fromkeys(
        APPROVALS,
        (*_COMMON_CHANGES, "rule", "rule", "amount", "quorum", "rejections", "revision", "defaults"),
    ),
    **dict.fromkeys(("choice", "branch"), (*_COMMON_CHANGES, "rule", "rule", "options", "defaults")),
    "ask": ("body", "body", "subject", "assignees", "defaults", "amount"),
}
_EVENTS = ("approve", "approve", "object", "object", "correct", "withdraw", "turn_away", "time_out", "clear")
#: ``kill`` ends the worker as it resumes, and ``kill_later`` after some of its calls. The others raise once.
FAILURES = ("kill", "kill", "kill", "kill_later", "kill_twice", "pre_execute", "post_execute", "own_code")


@dataclass(frozen=True)
class Step:
    """Something happens to the request, the world changes, and the worker that processes it may fail."""

    event: str
    changes: tuple[str, ...] = ()
    failure: str | None = None


@dataclass(frozen=True)
class Plan:
    """One history.

    :param features: the arguments of the request that stay the same. With ``model``, no draft is repeated.
    :param initial: the values that the world has at first, unless they are the usual ones.
    """

    seed: int | str
    number: int
    shape: str
    features: dict
    initial: dict
    steps: tuple[Step, ...]
    short: bool = False


def generate_plans(seed, short=False):
    """Yield the endless sequence of plans for a seed."""
    for number, shape in enumerate(itertools.cycle(SHAPES)):
        choose = random.Random(f"{seed}/{number}")
        features, initial = _choose_request(choose, shape)
        changes = CHANGES[shape] if choose.random() < 0.8 else ()
        if features.get("paid_leave") and not features["named"]:  # Only its text identifies an invoice.
            changes = tuple(name for name in changes if name not in ("body", "subject", "amount"))
        count = choose.randint(1, 2) if short else choose.randint(2, 6)
        steps = [_choose_step(choose, changes) for _ in range(count + 2 * (shape == "ask"))]
        if features.get("revises") and number % 3 != 0:
            features["model"] = True
            steps[:0] = [_choose_step(choose, (), ("object",)) for _ in range(choose.randint(1, 2))]
        yield Plan(seed, number, shape, features, initial, tuple(steps), short)


def _choose_request(choose, shape):
    features = {"due_date": choose.random() < 0.25, "notifies": choose.random() < 0.6}
    initial = {"continues": choose.random() < 0.8}
    if shape == "ask":
        features |= {"named": choose.random() < 0.5, "equal_text": choose.random() < 0.6}
        features["strict"] = choose.choice((None, True, False))
        can_tell_apart = features["named"] or not features["equal_text"]
        features["paid_leave"] = can_tell_apart and choose.random() < 0.3
        return features, initial
    features["policy"] = choose.random() < 0.85
    if shape in APPROVALS and features["policy"]:
        features["revises"] = choose.random() < 0.3
        initial["quorum"] = choose.choice((1, 1, 2, "all"))
        initial["rejections"] = choose.choice((1, 1, 1, 2))
    return features, initial


def _choose_step(choose, changes, events=_EVENTS):
    event = choose.choice(events)
    failure = choose.choice(FAILURES) if choose.random() < 0.7 else None
    is_new_attempt = failure or event == "clear"
    count = choose.choice((0, 1, 1, 1, 2, 3)) if changes and is_new_attempt else 0
    chosen = [choose.choice(changes) for _ in range(count)]
    if changes and is_new_attempt and choose.random() < 0.15:
        chosen.append("time")
    return Step(event, tuple(dict.fromkeys(chosen)), failure)
