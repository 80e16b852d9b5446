"""Generate the plans of a seed."""

from __future__ import annotations

import itertools
from collections.abc import Iterator

from tests.model.generated import blocks, conditions, shapes
from tests.model.generated.plans import APPROVALS, AUTH_MANAGERS, CHOOSERS, Generator, Node, Plan

_UNCONDITIONAL = blocks.COMPOSED | shapes.SHAPES
SHAPES = _UNCONDITIONAL | conditions.SHAPES
#: These have more variants than the others.
_REPEATED = ("chain",) * 5 + ("summary",) * 2 + ("branch", "trigger_rules", "unmatched")
#: With the simple auth manager, a User can neither change their name nor use assets.
_NEED_FAB = {"rename", "materialize_asset", "change_unrelated_state"}
#: The number of plans after which every shape has occurred.
ROUND = len(SHAPES) + len(_REPEATED)


def _fitting(nodes):
    """Return the actions that have their full effect only on some Dags, if these are such tasks."""
    given = {name for node in nodes for name in node.arguments}
    fits = {
        "wait": given & {"escalation", "on_timeout"},
        "stall": given & {"on_timeout", "approve_if", "remind_after", "remind_every", "escalation"},
        "overtake": given & {"required_approvals", "groups"},
        "answer_in_time": given & {"required_approvals", "groups"},
        "answer_late": given & {"on_timeout"},
        "delegate": given & {"required_approvals", "groups", "allow_delegation"},
        "reassign": given & {"allow_delegation"},
        "clear_with_downstream": any(node.kind == "teardown" for node in nodes),
        "change_pending_result": any(node.kind == "task.approval" for node in nodes),
        "clear_in_steps": any(node.quotes for node in nodes),
        "overrule": any(node.mapping and node.asks for node in nodes),
        "edit_task_state_store": any(node.kind == "task.asking" for node in nodes),
        "delete_task": any(node.kind == "summary" for node in nodes),
        "clear_and_mark": any(node.kind == "summary" for node in nodes),
        **dict.fromkeys(conditions.ACTIONS, any(node.kind in CHOOSERS for node in nodes)),
    }
    return [name for name, is_fit in fits.items() if is_fit]


def plans(seed, actions, *, short=False, loops=True) -> Iterator[Plan]:
    """Yield the endless sequence of plans for a seed.

    :param actions: maps each action's name to its weight and to whether it interferes with the run.
    :param short: whether each history has about three actions, so that CI can run one of each shape.
    :param loops: whether Airflow supports loops.
    """
    unconditional = [name for name in (*_UNCONDITIONAL, *_REPEATED) if loops or name != "loop"]
    max_lanes = 2 if short else 3
    # Each family has its own generator, so that a change to one keeps the plans of the other.
    families = [(Generator(seed, max_lanes), unconditional)] * (ROUND - len(conditions.SHAPES))
    families += [(Generator(seed, max_lanes), list(conditions.SHAPES))] * len(conditions.SHAPES)
    decks = {
        kind: [name for name, one in actions.items() if one.interferes == kind for _ in range(one.weight)]
        for kind in (False, True)
    }
    for number, (make, shape_names) in enumerate(itertools.cycle(families)):
        shape, auth_manager = make.draw(shape_names), make.draw(AUTH_MANAGERS)
        nodes = {node.name: node for node in (Node("source", "source"), *SHAPES[shape](make))}
        # Interference comes second, so that each history first checks that the approved tasks run.
        if short and shape in conditions.SHAPES:
            names = list(conditions.ACTIONS[:2] if shape == "threshold" else conditions.ACTIONS[2:])
        elif short:
            names = [make.draw(dict.fromkeys(decks[kind])) for kind in (False, True)]
            names.insert(1, make.draw(("mark_task", "clear_tasks")))
            if _NEED_FAB.intersection(names):
                auth_manager = "fab"
            # These apply only to some Dags.
            if any(node.group for node in nodes.values()):
                names.insert(1, "mark_group")
            if any(node.kind == "task.asking" for node in nodes.values()):
                names.insert(1, "edit_task_state_store")
            if auth_manager == "simple" and make.draw((True, False, False), "xcoms"):
                names.insert(1, "edit_xcoms")
            if any(node.arguments.get("notifies") and node.kind in APPROVALS for node in nodes.values()):
                names.insert(0, "answer_while_counting")
            if {"answer_late", "answer_in_time"} <= set(_fitting(nodes.values())):
                names[:0] = ("overtake", "answer_in_time", "answer_late")
        else:
            names = [*_fitting(nodes.values()), *(make.draw(decks[False]) for _ in range(2))]
            names.sort(key=lambda name: actions[name].interferes)
            names += [make.draw(decks[kind]) for kind in make.random.sample([True] * 6 + [False], 7)]
        yield Plan(seed, number, shape, nodes, tuple(names), short, auth_manager)
