"""Generate Dags that the standard operators can express, as data, and the actions to apply to them."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from dataclasses import dataclass, field, fields

from tests.model.generated.plans import NEEDS_ONE, TRIGGER_RULES, Generator

#: What the tasks of kind ``list`` return. Only their values tell the two short lists apart.
LISTS = {"items": ["rent", "fuel", "food"], "regions": ["eu", "us"], "apps": ["web", "db"]}
#: The item that needs no approval if a request expands over ``large:items``.
SMALL = "fuel"
REQUESTS = ("approval", "branch", "form", "entry")
BRANCHES = ("branch", "choice", "gate")
#: The kinds of subclass. Another one, ``recording``, lets a rejection skip nothing.
SUBCLASSES = (None, "plain", None, "overriding")
_WAITING_RULES = ("all_success", "none_failed", "none_failed_min_one_success")


@dataclass(frozen=True)
class Node:
    """A task.

    :param kind: one of ``REQUESTS``, or ``list``, ``work``, ``skip``, ``sensor``, ``empty``, ``setup``,
        ``teardown``, ``choice`` (a plain branch) or ``gate`` (a short circuit).
    :param expand: the input of each mapped argument: a task's name, optionally after ``literal:``, ``map:``,
        ``zip:``, ``kwargs:`` or ``large:``.
    :param group: the input of the mapped task group that contains it.
    :param fault: ``broken`` fails until it is repaired, and ``flaky`` until its last attempt.
    :param items: how its items relate to those of the request ``ask``. If they are ``matched``, exactly the
        approved ones must run. If they are ``unmatched``, a rejection may skip all. With ``all_or_none``, the
        trigger rule makes Airflow skip all.
    :param model: the model of the result, if Handoff's task is a ``@task.approval``.
    :param origin: its first name, if an edit has renamed it.
    """

    name: str
    kind: str = "work"
    parents: tuple[str, ...] = ()
    rule: str = "all_success"
    expand: dict[str, str] = field(default_factory=dict)
    group: str | None = None
    fault: str | None = None
    items: str | None = None
    subclass: str | None = None
    arguments: dict = field(default_factory=dict)
    model: str | None = None
    origin: str | None = None

    @property
    def identity(self):
        """The name that stays the same in every version of the Dag."""
        return self.origin or self.name

    @property
    def targets(self):
        """The task that each option of a HITL branch chooses."""
        mapping = self.arguments.get("options_mapping", {})
        return {option: mapping.get(option, option) for option in self.arguments.get("options", ())}

    @property
    def asks(self):
        """Whether it is a HITL task."""
        return self.kind in REQUESTS

    @property
    def is_mapped(self):
        """Whether it has one instance per item."""
        return bool(self.expand or self.group)

    def __str__(self):
        values = {one.name: getattr(self, one.name) for one in fields(self)[2:]}
        shown = [f"{name}={value}" for name, value in values.items() if value and value != "all_success"]
        return f"{self.name}: {self.kind} {' '.join(shown)}"


@dataclass(frozen=True)
class Plan:
    """One history."""

    seed: int
    number: int
    shape: str
    nodes: tuple[Node, ...]
    actions: tuple[str, ...]
    short: bool

    def __str__(self):
        title = f"Shape {self.shape}, actions {' '.join(self.actions)}"
        return "\n".join([title, *(f"  {node}" for node in self.nodes)])


def _ask(make, name="ask", *parents, kind="approval", **given):
    arguments = {"response_timeout": True} if make.draw((True, False), "timeout") else {}
    if arguments and kind == "approval" and (default := make.draw((None, None, "Approve", "Reject"))):
        arguments["defaults"] = default
    if make.draw((True, False, False, False, False), "retries"):
        arguments["retries"] = 1
    extra = make.draw((None, None, None, None, "fail_on_reject", "ignore_downstream_trigger_rules"))
    if kind == "approval" and extra:
        arguments[extra] = True
    arguments |= given.pop("arguments", {})
    return Node(name, kind, parents, **{"subclass": make.draw(SUBCLASSES)} | given, arguments=arguments)


def _work(make, name, *parents, **given):
    fault = make.draw((None, None, None, None, "broken", "flaky"))
    return Node(name, "work", parents, **{"fault": fault} | given)


def _random(make):
    kinds = ["approval", *(make.draw(("approval", "form", "work", "work", "work", "sensor")) for _ in "12")]
    kinds += [make.draw(("work", "work", "sensor", "empty", "skip", "entry")) for _ in "12"]
    make.random.shuffle(kinds)
    names = []
    for number, kind in enumerate([*kinds, "work"]):
        parents = make.random.sample(names[-3:], min(len(names), make.draw((1, 1, 2, 2, 3))))
        rule = make.draw(TRIGGER_RULES) if parents and make.draw((True, False), "rule") else "all_success"
        names.append(name := f"{kind}_{number}")
        if kind in REQUESTS:
            yield _ask(make, name, *parents, kind=kind, rule=rule)
        elif kind == "work":
            yield _work(make, name, *parents, rule=rule)
        else:
            yield Node(name, kind, tuple(parents), rule)


def _pipeline(make):
    yield _work(make, "extract")
    yield _work(make, "transform", "extract")
    yield _ask(make, "ask", "transform", kind=make.draw(("approval", "approval", "form")))
    yield _work(make, "prepare", "ask")
    yield Node("wait", "sensor", ("prepare",))
    yield _work(make, "pay", "wait")


def _cleanup(make):
    yield Node("work", fault="broken")
    yield Node("cleanup", parents=("work",), rule=make.draw(("all_done", "all_done", "one_done", "always")))
    parents, rule = make.draw(
        (
            (("work", "cleanup"), "all_success"),
            (("work", "cleanup"), "none_failed"),
            (("work", "cleanup"), "one_success"),
            (("cleanup",), "all_success"),
        )
    )
    yield _ask(make, "ask", *parents, rule=rule)
    yield _work(make, "pay", "ask")


def _deputy(make):
    yield _ask(make)
    yield _ask(make, "deputy")
    rule = make.draw(("one_success", "one_success", "one_success", "one_done", "always", NEEDS_ONE[1]))
    yield Node("pay", parents=("ask", "deputy"), rule=rule)
    yield Node("wait", "sensor", ("pay",))
    yield _work(make, "book", "wait")


def _branch(make):
    yield _ask(make, "choose", kind="branch", arguments={"options": ["ask", "archive"]})
    yield _ask(make, "ask", "choose")
    yield _work(make, "archive", "choose")
    last = make.draw(("ask", "pay"))
    if last == "pay":
        yield _work(make, "pay", "ask")
    yield _work(make, "join", last, "archive", rule=make.draw((*NEEDS_ONE, "none_failed", "all_done")))
    yield Node("wait", "sensor", ("join",))


def _threshold(make):
    yield _work(make, "total")
    kind, result = make.draw(
        (
            *[("choice", chosen) for chosen in ("ask", "ask", "auto", ("ask", "auto"), None)],
            ("gate", True),
            ("gate", False),
        )
    )
    yield Node("choose", kind, ("total",), arguments={"result": result})
    yield _ask(make, "ask", "choose")
    yield _work(make, "auto", "choose")
    last = make.draw(("ask", "prepare", "cfo"))
    if last != "ask":
        yield _work(make, last, "ask") if last == "prepare" else _ask(make, last, "ask")
    others = make.draw((("auto",), ("auto",), ("choose",), ("auto", "total")))
    yield _work(make, "pay", last, *others, rule=make.draw((*NEEDS_ONE, *_WAITING_RULES[1:], "all_done")))
    yield _work(make, "book", "pay")


def _optional(make):
    yield Node("needed", "skip")
    yield _work(make, "load")
    yield _ask(make, "ask", "needed")
    parents = make.draw((("ask",), ("ask", "load")))
    yield _work(make, "pay", *parents, rule=make.draw(("none_failed", "none_failed", *NEEDS_ONE, "all_done")))
    yield _work(make, "book", "pay")


def _recording(make):
    yield _ask(make, subclass="recording")
    yield _work(make, "record", "ask")
    yield _work(make, "report", "record")


def _teardown(make):
    place = make.draw(("before", "inside", "after"))
    yield Node("create", "setup", ("ask",) * (place == "before"), fault=make.draw((None, None, "broken")))
    yield _ask(make, "ask", *{"before": (), "inside": ("create",), "after": ("drop",)}[place])
    yield _work(make, "work", "ask" if place == "inside" else "create")
    yield Node("drop", "teardown", ("work", "create"), fault=make.draw((None, None, "broken"), "drop"))
    yield _work(make, "pay", "ask" if place == "after" else make.draw(("drop", "work")))


def _lists(*inputs):
    names = {one.rpartition(":")[2] for one in inputs if not one.startswith("literal:")}
    return [Node(name, "list") for name in LISTS if name in names]


def _pay(make, expand, *parents, name="pay", items="matched", rules=_WAITING_RULES):
    return _work(make, name, *parents, expand=expand, items=items, rule=make.draw(rules))


def _mapped(make):
    asked, paid = make.draw(
        (
            ("items", "items"),
            ("literal:items", "literal:items"),
            ("map:items", "zip:items"),
            ("kwargs:items", "kwargs:items"),
            ("items", "map:items"),
        )
    )
    yield from _lists(asked)
    yield _ask(make, expand={"subject": asked})
    yield _pay(make, {"item": paid}, "ask")
    yield Node("report", parents=(make.draw(("ask", "pay")),), rule=make.draw((*_WAITING_RULES, "all_done")))


def _output(make):
    yield from _lists("items")
    yield _ask(make, expand={"subject": "items"}, arguments={"params": {"item": ""}, "defaults": None})
    yield _pay(make, {"item": "ask"}, rules=("all_success",))


def _product(make):
    prefix = make.draw(("", "literal:"))
    asked = make.draw((("regions", "apps"), ("apps", "regions")))
    paid = asked if make.draw((True, False), "same order") else asked[::-1]
    yield from _lists(*(prefix + name for name in asked))
    names = make.draw((("subject", "body"), ("body", "subject")))
    yield _ask(make, expand={name: prefix + one for name, one in zip(names, asked, strict=True)})
    # PostgreSQL sorts the keys of the serialized Dag by length.
    names = make.draw((("item", "another"), ("another", "item")))
    expand = {name: prefix + one for name, one in zip(names, paid, strict=True)}
    yield _pay(make, expand, "ask", items="matched" if paid == asked else "unmatched")


def _subjects(make):
    yield from _lists("items")
    names = ["items", "subjects", "texts"][: make.draw((2, 2, 3))]
    for before, name in itertools.pairwise(names):
        yield _work(make, name, expand={"item": before})
    yield _ask(make, expand={"subject": names[-1]})
    yield _pay(make, {"item": make.draw(("items", "items", "subjects"))}, "ask")


def _chain(make):
    yield from _lists("items")
    yield _ask(make, expand={"subject": "items"})
    yield _pay(make, {"item": "items"}, "ask", name="load")
    if make.draw((True, True, False), "per item"):
        yield _pay(make, {"item": "items"}, "load", rules=("none_failed_min_one_success",))
    else:
        yield _pay(make, {"item": "items"}, "load", items="all_or_none", rules=("all_success",))


def _some_items(make):
    yield from _lists("items")
    yield _ask(make, expand={"subject": "large:items"})
    if make.draw((True, False), "other items"):
        yield _pay(make, {"item": "literal:regions"}, "ask", items="unmatched", rules=_WAITING_RULES[1:])
    else:
        yield _pay(make, {"item": "items"}, "ask", rules=_WAITING_RULES[1:])


def _group(make):
    each = {"group": make.draw(("items", "literal:items"))}
    yield from _lists(each["group"])
    yield _ask(make, **each)
    yield Node("prepare", make.draw(("work", "empty", "sensor")), ("ask",), items="matched", **each)
    rule = make.draw(("all_success", "none_skipped", "none_failed_min_one_success"))
    yield _work(make, "pay", "prepare", items="matched", rule=rule, **each)
    yield Node("report", parents=("pay",), rule=make.draw(_WAITING_RULES, "report"))


def _group_after(make):
    each = {"group": "items", "items": "matched"}
    yield from _lists("items")
    yield _ask(make, expand={"subject": "items"})
    yield Node("prepare", make.draw(("empty", "work")), ("ask",), **each)
    yield _work(make, "pay", "prepare", rule=make.draw(("none_skipped", "all_success")), **each)


def _fan_out(make):
    yield from _lists("items")
    yield _ask(make)
    yield _pay(make, {"item": "items"}, "ask", items=None)
    yield _ask(make, "confirm", "pay", rule=make.draw((*_WAITING_RULES, "all_done"), "confirm"))


SHAPES = {
    function.__name__.removeprefix("_"): function
    for function in (
        *(_random, _pipeline, _cleanup, _deputy, _branch, _optional, _recording, _teardown, _fan_out),
        *(_mapped, _output, _product, _subjects, _chain, _some_items, _group, _group_after),
    )
}
#: A long search also has plain branches, whose many variants one short history would not cover.
_LONG_SHAPES = SHAPES | {"threshold": _threshold}
#: How often each shape occurs in one round of a long search, if not once.
_WEIGHTS = {"random": 8, "threshold": 4, "product": 3, "pipeline": 2, "deputy": 2, "teardown": 2, "mapped": 2}


def plans(seed, actions, *, short=False) -> Iterator[Plan]:
    """Yield the endless sequence of plans for a seed.

    :param actions: the names of the actions, repeated by their weight.
    :param short: whether to use each shape equally often, with few actions.
    """
    make = Generator(seed)
    shapes = list(SHAPES) if short else [name for name in _LONG_SHAPES for _ in range(_WEIGHTS.get(name, 1))]
    for number in itertools.count():
        shape = make.draw(shapes)
        nodes = tuple(_LONG_SHAPES[shape](make))
        names = tuple(make.draw(actions) for _ in range(3 if short else 8))
        yield Plan(seed, number, shape, nodes, names, short)
