"""Generate the plan of a history: a Dag, as data, and the names of the actions to apply to it."""

from __future__ import annotations

import itertools
import random
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field, replace

APPROVALS = ("ApprovalOperator", "task.approval")
BRANCHES = ("HITLBranchOperator", "task.hitl_branch")
FORMS = ("HITLOperator", "HITLEntryOperator", "task.hitl", "task.hitl_entry", "task.asking")
CALLBACK = "ExternalCallbackOperator"
OPERATORS = (*APPROVALS, *BRANCHES, *FORMS, CALLBACK)

NOTIFIERS = tuple(
    f"{name}_notifiers" for name in ("reminder", "answered", "escalated", "timeout", "cancelled", "event")
)
#: The values of each policy argument. ``dags.py`` turns those that are ``True`` into objects.
POLICY = {
    "allow_self_approval": (False,),
    "distinct_from": (True,),
    "resolver": (True,),
    "approve_if": (False, True, False),
    "remind_after": (True,),
    "remind_every": (True,),
    "escalation": ("additional", "exclusive"),
    "business_hours": (True,),
    "on_timeout": ("fail", "skip", "default", "reject", "auto_approve"),
    "comment": ("required", "required_on_reject", "optional"),
    **dict.fromkeys(NOTIFIERS, (True,)),
}
APPROVAL_POLICY = {
    "required_approvals": (2, 2, "all"),
    "required_rejections": (2,),
    "groups": (True,),
    "supersede": (True,),
    "on_reject": ("fail", "skip"),
    "revise": (True,),
    "max_rounds": (2,),
}
#: A callback has no assignees who could be excluded, resolved or asked for a comment.
CALLBACK_POLICY = ("remind_after", "remind_every", "business_hours", "on_timeout", *NOTIFIERS)
NEEDS_ONE = ("one_success", "none_failed_min_one_success", "all_done_min_one_success")
TRIGGER_RULES = (
    "all_success",
    *NEEDS_ONE,
    "none_failed",
    "none_skipped",
    "all_done",
    "one_done",
    "all_failed",
    "one_failed",
    "all_skipped",
    "always",
)
#: The rules that need a success, and wait until all parents have finished.
_WAIT_FOR_ALL = ("all_success", *NEEDS_ONE[1:])
#: How a mapped task gets its items, if its map indexes are those of ``source``.
ALIGNED = ("expand", "expand_kwargs", "map", "zip", "literal")
#: Mappings whose indexes cannot be matched with those of an approval that expands over ``source``.
UNMATCHED = ("reversed", "filtered", "product", "concat")


def policy_of(operator):
    """Return the policy arguments that an operator accepts, with their values."""
    if operator == CALLBACK:
        return {name: POLICY[name] for name in CALLBACK_POLICY}
    if operator == "task.asking":  # It takes no ``defaults``, which ``approve_if`` requires.
        return {name: values for name, values in POLICY.items() if name != "approve_if"}
    return POLICY | APPROVAL_POLICY if operator in APPROVALS else POLICY


@dataclass(frozen=True)
class Node:
    """A task. Its ID is *name*, prefixed with its task group.

    :param kind: an operator, or ``source``, ``work``, ``empty``, ``summary``, ``setup``, ``teardown`` or
        ``loop_gate``.
    :param mapping: one of ``ALIGNED`` or ``UNMATCHED``, ``group`` in a mapped task group, or ``result`` to
        expand over the results of the first parent.
    :param reads: whether it takes the item from ``source``.
    :param result: the HITL task whose result it takes.
    :param quotes: the task whose copy of the item it shows, instead of the one from ``source``.
    """

    name: str
    kind: str
    parents: tuple[str, ...] = ()
    rule: str = "all_success"
    mapping: str | None = None
    group: str | None = None
    reads: bool = False
    result: str | None = None
    quotes: str | None = None
    arguments: dict = field(default_factory=dict)

    @property
    def task_id(self):
        """The task's ID in Airflow."""
        return f"{self.group}.{self.name}" if self.group else self.name

    @property
    def asks(self):
        """Whether it is a HITL task."""
        return self.kind in OPERATORS

    def __str__(self):
        shown = ("parents", "rule", "mapping", "result", "quotes", "arguments")
        default = Node("", "")
        fields = [
            f"{one}={getattr(self, one)}" for one in shown if getattr(self, one) != getattr(default, one)
        ]
        return f"{self.task_id}: {self.kind} {' '.join(fields)}"


@dataclass(frozen=True)
class Plan:
    """One history. *nodes* are in topological order."""

    seed: int
    number: int
    shape: str
    nodes: dict[str, Node]
    actions: tuple[str, ...]
    short: bool

    @property
    def is_mapped(self):
        """Whether ``source`` returns a list."""
        return any(node.mapping for node in self.nodes.values())

    @property
    def is_literal(self):
        """Whether the items are written in the Dag, so that they never change."""
        return any(node.mapping == "literal" for node in self.nodes.values())

    def children(self, name):
        """Return the direct downstream tasks."""
        return [node for node in self.nodes.values() if name in node.parents]

    def ancestors(self, name):
        """Return the names of all upstream tasks."""
        parents = self.nodes[name].parents
        return set(parents).union(*map(self.ancestors, parents))

    def descendants(self, name):
        """Return all downstream tasks."""
        return [node for node in self.nodes.values() if name in self.ancestors(node.name)]

    def __str__(self):
        title = f"Shape {self.shape}, actions {' '.join(self.actions)}"
        return "\n".join([title, *(f"  {node}" for node in self.nodes.values())])


class Generator:
    """Draws without replacement, so that a few plans reach every choice."""

    def __init__(self, seed):
        self.random, self._decks = random.Random(seed), defaultdict(list)

    def draw(self, choices, deck=None):
        """Return each choice once, in random order, before any is repeated."""
        left = self._decks[deck, tuple(choices)]
        if not left:
            left += self.random.sample(list(choices), len(choices))
        return left.pop()

    def ask(self, name, operators, parents=("source",), *, after=None, mapping=None, group=None, **fixed):
        """Return a HITL task with some policy arguments.

        :param after: the earlier HITL task for ``distinct_from``.
        """
        kind, arguments = self.draw(operators), {}
        policy = policy_of(kind)
        for _ in range(self.draw((0, 3, 5, 7))):
            argument = self.draw(policy, kind)
            arguments[argument] = self.draw(policy[argument], argument)
        if kind in APPROVALS:
            if self.draw((True, False), "quorum"):
                arguments.setdefault("required_approvals", 2)
            if extra := self.draw((None, None, None, "fail_on_reject", "ignore_downstream_trigger_rules")):
                arguments[extra] = True
            if mapping:
                arguments["reject_policy"] = self.draw(("any", "majority", "all"))
        arguments["assigned"] = kind != CALLBACK and self.draw((True, True, True, False), "assigned")
        # Rendering and sending notifications takes longer than the rest of a task.
        arguments["notifies"] = kind != CALLBACK and self.draw((True, False, False), "notifies")
        if kind == CALLBACK:
            arguments["on_fatal"] = self.draw(("fail", "skip"))
        if kind == "task.asking":
            arguments["questions"] = self.draw((2, 1))
        arguments.pop("distinct_from", None)
        if after and kind != CALLBACK:
            arguments["distinct_from"] = after
        _resolve_conflicts(kind, arguments := arguments | fixed)
        return Node(name, kind, parents, mapping=mapping, group=group, reads=True, arguments=arguments)


#: Arguments that are invalid with the first one, or that could make its quorum unreachable.
_CONFLICTS = {
    "distinct_from": ("groups", "resolver", "escalation", "questions"),
    "groups": ("required_approvals", "escalation"),
    "on_reject": ("fail_on_reject",),
    "resolver": ("questions",),
    "escalation": ("questions",),
}


def _resolve_conflicts(kind, arguments):
    """Turn randomly drawn arguments into a valid combination."""
    for name, conflicts in _CONFLICTS.items():
        for other in conflicts if name in arguments else ():
            arguments.pop(other, None)
    if arguments.get("on_reject", "").startswith("branch:"):
        arguments.pop("ignore_downstream_trigger_rules", None)
    needs_all = arguments.get("required_approvals") == "all"
    if needs_all and arguments.keys() & {"distinct_from", "escalation"}:
        arguments["required_approvals"] = 2
    if needs_all or arguments.keys() & {"groups", "resolver", "escalation"}:
        arguments["assigned"] = True
    if arguments.keys() & {"revise", "max_rounds"}:
        arguments |= {"revise": True, "max_rounds": 2}
    timeout = arguments.get("on_timeout")
    if kind not in APPROVALS and timeout and (timeout not in ("fail", "skip") or "approve_if" in arguments):
        arguments["on_timeout"] = "skip" if kind in (CALLBACK, "task.asking") else "default"
    if kind not in APPROVALS and arguments.get("comment") == "required_on_reject":
        arguments["comment"] = "required"


def _work(name, *parents, **fields):
    return Node(name, "work", parents, **{"reads": True} | fields)


def _chain(make, operators=APPROVALS):
    yield make.ask("ask", operators)
    yield _work("prepare", "ask", result="ask")
    if make.draw((True, False), "empty"):
        yield Node("between", "empty", ("prepare",))
        yield _work("pay", "between")
    else:
        yield _work("pay", "prepare")


def _derived(make):
    yield _work("convert", "source")
    yield replace(make.ask("ask", APPROVALS, ("convert",)), quotes="convert")
    yield _work("prepare", "ask", result="ask")
    yield _work("pay", "prepare")


def _joins(make):
    everywhere = {"ignore_downstream_trigger_rules": True} if make.draw((True, False), "everywhere") else {}
    yield make.ask("ask", APPROVALS, **everywhere)
    yield make.ask("other", APPROVALS) if make.draw((True, False), "other") else _work("other", "source")
    yield _work("prepare", "ask")
    for _ in range(6):
        rule = make.draw(TRIGGER_RULES)
        parents = make.draw((("ask",), ("prepare",), ("ask", "other"), ("prepare", "other")))
        yield _work(f"join_{rule}", *parents, rule=rule, reads=False)


def _sequence(make, operators=APPROVALS):
    yield make.ask("review", APPROVALS)
    yield make.ask("ask", operators, ("review",), after=make.draw(("review", "review", None)))
    yield _work("pay", "ask", result="ask")


def _branch(make):
    yield make.ask("ask", BRANCHES)
    yield from _alternatives()


def _reject_branch(make):
    yield make.ask("ask", APPROVALS, on_reject="branch:archive")
    yield from _alternatives()


def _alternatives():
    yield _work("prepare", "ask", result="ask")
    yield _work("pay", "prepare")
    yield _work("archive", "ask", reads=False)
    yield _work("rejoin", "pay", "archive", rule="none_failed_min_one_success", reads=False)


def _bypass(make):
    yield make.ask("choose", BRANCHES)
    yield make.ask("prepare", APPROVALS, ("choose",))
    yield _work("archive", "choose", reads=False)
    yield _work("rejoin", "prepare", "archive", rule="none_failed_min_one_success", reads=False)


def _mapped(make, operators=APPROVALS):
    mapping = make.draw(ALIGNED)
    yield make.ask("ask", operators, mapping=mapping)
    yield _work("pay", "ask", mapping=mapping)
    yield _work("report", "ask", reads=False)


def _mapped_rules(make):
    mapping = make.draw(ALIGNED)
    yield make.ask("ask", APPROVALS, mapping=mapping)
    if (parent := make.draw(("ask", "prepare"))) == "prepare":
        yield _work("prepare", "ask", mapping=mapping)
    yield _work("pay", parent, mapping=mapping, rule=make.draw(NEEDS_ONE))
    yield _work("report", "ask", rule=make.draw(NEEDS_ONE[1:]), reads=False)


def _mapped_result(make):
    yield make.ask("ask", APPROVALS, mapping="expand")
    rule = make.draw(_WAIT_FOR_ALL)
    yield _work("pay", "ask", mapping="result", result="ask", rule=rule, reads=False)
    yield _work("report", "pay", rule=make.draw(("all_success", "none_failed")), reads=False)


def _unmatched(make):
    yield make.ask("ask", APPROVALS, mapping="expand")
    for _ in range(2):
        mapping = make.draw(UNMATCHED)
        yield _work(f"pay_{mapping}", "ask", mapping=mapping, rule=make.draw(_WAIT_FOR_ALL, "unmatched"))


def _fan_out(make):
    yield make.ask("ask", APPROVALS)
    yield _work("pay", "ask", mapping="expand")


def _group(make):
    yield make.ask("ask", APPROVALS, group="steps")
    yield _work("prepare", "ask", result="ask", group="steps")
    yield _work("pay", "prepare")


def _mapped_group(make):
    inside = {"mapping": "group", "group": "each"}
    yield make.ask("ask", APPROVALS, **inside)
    yield _work("prepare", "ask", result="ask", **inside)
    yield _work("pay", "prepare", **inside)
    yield _work("report", make.draw(("ask", "pay")), reads=False)


def _summary(make):
    yield make.ask("ask", APPROVALS, mapping=make.draw(ALIGNED))
    rules = {"require": make.draw(("all", "majority", "any", 2)), "on_reject": make.draw(("skip", "fail"))}
    yield Node("summary", "summary", ("ask",), "all_done", arguments=rules)
    yield _work("prepare", "summary", reads=False)
    yield _work("pay", "prepare", reads=False)


def _loop(make):
    yield _work("draft", "source", group="revise", reads=False)
    yield make.ask("ask", ("HITLOperator", "task.hitl"), ("draft",), group="revise")
    yield Node("accepted", "loop_gate", ("ask",), group="revise")
    yield _work("pay", "accepted", reads=False)


def _teardowns(make):
    yield Node("connect", "setup")
    for name, teardown in (("export", "close"), ("load", "logout")):
        yield _work(name, "connect", reads=False)
        yield Node(teardown, "teardown", (name, "connect"), "all_done_setup_success")
    yield make.ask("ask", APPROVALS, ("source", "logout"))
    yield _work("pay", "ask", result="ask")


def _setup(make):
    yield Node("connect", "setup")
    yield make.ask("ask", APPROVALS, ("source", "connect"))
    yield _work("pay", "ask", "connect", result="ask")
    yield Node("disconnect", "teardown", ("pay", "ask", "connect"), "all_done_setup_success")


def _teardown_between(make):
    yield make.ask("ask", APPROVALS)
    yield Node("connect", "setup", ("ask",))
    yield _work("load", "connect", reads=False)
    yield Node("disconnect", "teardown", ("load", "connect"), "all_done_setup_success")
    yield _work("pay", "disconnect", reads=False)


SHAPES = {
    "chain": _chain,
    "form": lambda make: _chain(make, FORMS),
    "callback": lambda make: _chain(make, (CALLBACK,)),
    "derived": _derived,
    "joins": _joins,
    "sequence": _sequence,
    "sequence_form": lambda make: _sequence(make, FORMS),
    "branch": _branch,
    "sequence_branch": lambda make: [
        make.ask("review", APPROVALS),
        make.ask("ask", BRANCHES, ("review",), after="review"),
        *_alternatives(),
    ],
    "reject_branch": _reject_branch,
    "bypass": _bypass,
    "mapped": _mapped,
    "mapped_form": lambda make: _mapped(make, FORMS),
    "mapped_callback": lambda make: _mapped(make, (CALLBACK,)),
    "mapped_rules": _mapped_rules,
    "mapped_result": _mapped_result,
    "unmatched": _unmatched,
    "fan_out": _fan_out,
    "group": _group,
    "mapped_group": _mapped_group,
    "summary": _summary,
    "loop": _loop,
    "setup": _setup,
    "teardowns": _teardowns,
    "teardown_between": _teardown_between,
}
#: These have more variants than the others.
_TWICE = ("joins", "unmatched", "form", "sequence_form")
#: The number of plans after which every shape has occurred.
ROUND = len(SHAPES) + len(_TWICE)


def _fitting(nodes):
    """Return the actions that have their full effect only on some Dags, if these are such tasks."""
    given = {name for node in nodes for name in node.arguments}
    fits = {
        "wait": given & {"escalation", "on_timeout"},
        "overtake": given & {"required_approvals", "groups"},
        "answer_in_time": given & {"required_approvals", "groups"},
        "answer_late": given & {"on_timeout"},
        "delegate": given & {"required_approvals", "groups"},
        "clear_with_downstream": any(node.kind == "teardown" for node in nodes),
        "change_pending_result": any(node.kind == "task.approval" for node in nodes),
        "clear_in_steps": any(node.quotes for node in nodes),
        "overrule": any(node.mapping and node.asks for node in nodes),
    }
    return [name for name, is_fit in fits.items() if is_fit]


def plans(seed, actions, *, short=False, loops=True) -> Iterator[Plan]:
    """Yield the endless sequence of plans for a seed.

    :param actions: maps each action's name to its weight and to whether it interferes with the run.
    :param short: whether each history has about three actions, so that CI can run one of each shape.
    :param loops: whether Airflow supports loops.
    """
    make = Generator(seed)
    shapes = [name for name in (*SHAPES, *_TWICE) if loops or name != "loop"]
    decks = {
        kind: [name for name, one in actions.items() if one.interferes == kind for _ in range(one.weight)]
        for kind in (False, True)
    }
    for number in itertools.count():
        shape = make.draw(shapes)
        nodes = {node.name: node for node in (Node("source", "source"), *SHAPES[shape](make))}
        # Interference comes second, so that each history first checks that the approved tasks run.
        if short:
            names = [make.draw(dict.fromkeys(decks[kind])) for kind in (False, True)]
            names.insert(1, make.draw(("mark_task", "clear_tasks")))
            # These two apply only to some Dags.
            if any(node.group for node in nodes.values()):
                names.insert(1, "mark_group")
            if any(node.arguments.get("notifies") and node.kind in APPROVALS for node in nodes.values()):
                names.insert(0, "answer_while_counting")
            if {"answer_late", "answer_in_time"} <= set(_fitting(nodes.values())):
                names[:0] = ("overtake", "answer_in_time", "answer_late")
        else:
            names = [*_fitting(nodes.values()), *(make.draw(decks[False]) for _ in range(2))]
            names.sort(key=lambda name: actions[name].interferes)
            names += [make.draw(decks[kind]) for kind in make.random.sample([True] * 6 + [False], 7)]
        yield Plan(seed, number, shape, nodes, tuple(names), short)
