"""Generate the Dags whose decisions an edit can misplace, and the actions to apply to them."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from dataclasses import replace

from tests.model.generated.plans import Generator
from tests.model.reference.plans import Node, Plan

_JOIN = "none_failed_min_one_success"
_JOIN_RULES = (_JOIN, _JOIN, _JOIN, "none_failed", "one_success")
_ACTIONS = ("edit_dag", "edit_dag", "answer", "answer", "clear_failed", "run_again", "run_again")


def _work(make, name, *parents, **given):
    return Node(name, "work", parents, fault=make.draw((None, None, "broken"), name), **given)


def _two_paths(make):
    """Yield the tasks after ``choose``: one path with an approval, and one without."""
    yield Node("ask", "approval", ("choose",))
    last = make.draw(("ask", "prepare"))
    if last == "prepare":
        yield _work(make, "prepare", "ask")
    yield Node("fetch", "work", ("choose",))
    yield _work(make, "load", "fetch")
    yield Node("pay", "work", (last, "load"), make.draw(_JOIN_RULES))
    yield Node("book", "work", ("pay",))


def _threshold(make):
    yield Node("choose", "choice", arguments={"result": make.draw(("fetch", "fetch", "ask"))})
    yield from _two_paths(make)


def _person(make):
    yield Node("choose", "branch", arguments={"options": make.random.sample(["fetch", "ask"], 2)})
    yield from _two_paths(make)


def _each_item(make):
    yield Node("regions", "list")
    yield from (replace(node, group="regions") for node in make.draw((_threshold, _short_circuit))(make))


def _shortcut(make):
    yield Node("choose", "choice", arguments={"result": make.draw(("ask", "ask", "pay"))})
    yield Node("ask", "approval", ("choose",))
    yield _work(make, "pay", "ask", "choose", rule=make.draw((_JOIN, "none_failed")))
    yield Node("book", "work", ("pay",))


def _short_circuit(make):
    yield Node("choose", "gate", arguments={"result": make.draw((True, True, False))})
    yield Node("ask", "approval", ("choose",))
    yield _work(make, "load")
    yield Node("pay", "work", ("ask", "load"), make.draw((_JOIN, "none_failed", "all_success")))
    yield Node("book", "work", ("pay",))


def _review(make):
    yield Node("ask", "approval", model="plain")
    yield _work(make, "pay", "ask")
    yield Node("report", "work", ("pay",), "all_done")
    yield _work(make, "send", "report")


def _items(make):
    source = make.draw(("items", "literal:items"))
    if source == "items":
        yield Node("items", "list")
    yield Node("ask", "approval", expand={"subject": source})
    yield Node("pay", "work", ("ask",), expand={"item": source})


SHAPES = {
    function.__name__.removeprefix("_"): function
    for function in (_threshold, _person, _each_item, _shortcut, _short_circuit, _review, _items)
}
#: How often each shape occurs in one round of a long search, if not once.
_WEIGHTS = {"threshold": 4, "person": 3}


def plans(seed, *, short=False) -> Iterator[Plan]:
    """Yield the endless sequence of plans for a seed.

    :param short: whether to use each shape equally often, with one edit.
    """
    make = Generator(seed)
    shapes = [name for name in SHAPES for _ in range(1 if short else _WEIGHTS.get(name, 1))]
    for number in itertools.count():
        shape = make.draw(shapes)
        before = ("answer",) * make.draw((0, 1, 1, 2, 3))
        after = tuple(make.draw(_ACTIONS) for _ in range(0 if short else 3))
        yield Plan(seed, number, shape, tuple(SHAPES[shape](make)), (*before, "edit_dag", *after), short)
