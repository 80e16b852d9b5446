"""Dags for the features that have rules of their own: map indexes, loops, setups and teardowns."""

from __future__ import annotations

from tests.model.generated.blocks import build_alternatives, build_work
from tests.model.generated.plans import (
    ALIGNED,
    APPROVALS,
    BRANCHES,
    CALLBACK,
    FORMS,
    NEEDS_ONE,
    TRIGGER_RULES,
    UNMATCHED,
    Node,
)

#: The rules that need a success, and wait until all parents have finished.
_WAIT_FOR_ALL = ("all_success", *NEEDS_ONE[1:])


def _trigger_rules(make):
    everywhere = {"ignore_downstream_trigger_rules": True} if make.draw((True, False), "everywhere") else {}
    yield make.ask("ask", APPROVALS, **everywhere)
    yield make.ask("other", APPROVALS) if make.draw((True, False), "other") else build_work("other", "source")
    yield build_work("prepare", "ask")
    for _ in range(6):
        rule = make.draw(TRIGGER_RULES)
        parents = make.draw((("ask",), ("prepare",), ("ask", "other"), ("prepare", "other")))
        yield build_work(f"join_{rule}", *parents, rule=rule, reads=False)


def _reject_branch(make):
    yield make.ask("ask", APPROVALS, on_reject="branch:archive")
    yield from build_alternatives("ask")


def _bypass(make):
    yield make.ask("choose", BRANCHES)
    yield make.ask("prepare", APPROVALS, ("choose",))
    yield build_work("archive", "choose", reads=False)
    yield build_work("rejoin", "prepare", "archive", rule="none_failed_min_one_success", reads=False)


def _mapped(make, operators=APPROVALS):
    mapping = make.draw(ALIGNED)
    yield make.ask("ask", operators, mapping=mapping)
    yield build_work("pay", "ask", mapping=mapping)
    yield build_work("report", "ask", reads=False)


def _mapped_rules(make):
    mapping = make.draw(ALIGNED)
    yield make.ask("ask", APPROVALS, mapping=mapping)
    if (parent := make.draw(("ask", "prepare"))) == "prepare":
        yield build_work("prepare", "ask", mapping=mapping)
    yield build_work("pay", parent, mapping=mapping, rule=make.draw(NEEDS_ONE))
    yield build_work("report", "ask", rule=make.draw(NEEDS_ONE[1:]), reads=False)


def _mapped_result(make):
    yield make.ask("ask", APPROVALS, mapping="expand")
    rule = make.draw(_WAIT_FOR_ALL)
    yield build_work("pay", "ask", mapping="result", result="ask", rule=rule, reads=False)
    yield build_work("report", "pay", rule=make.draw(("all_success", "none_failed")), reads=False)


def _unmatched(make):
    yield make.ask("ask", APPROVALS, mapping="expand")
    for _ in range(2):
        mapping = make.draw(UNMATCHED)
        yield build_work(f"pay_{mapping}", "ask", mapping=mapping, rule=make.draw(_WAIT_FOR_ALL, "unmatched"))


def _fan_out(make):
    yield make.ask("ask", APPROVALS)
    yield build_work("pay", "ask", mapping="expand")


def _group(make):
    yield make.ask("ask", APPROVALS, group="steps")
    yield build_work("prepare", "ask", result="ask", group="steps")
    yield build_work("pay", "prepare")


def _mapped_group(make):
    inside = {"mapping": "group", "group": "each"}
    yield make.ask("ask", APPROVALS, **inside)
    yield build_work("prepare", "ask", result="ask", **inside)
    yield build_work("pay", "prepare", **inside)
    yield build_work("report", make.draw(("ask", "pay")), reads=False)


def _loop(make):
    yield build_work("draft", "source", group="revise", reads=False)
    yield make.ask("ask", ("HITLOperator", "task.hitl"), ("draft",), group="revise")
    yield Node("accepted", "loop_gate", ("ask",), group="revise")
    yield build_work("pay", "accepted", reads=False)


def _teardowns(make):
    yield Node("connect", "setup")
    for name, teardown in (("export", "close"), ("load", "logout")):
        yield build_work(name, "connect", reads=False)
        yield Node(teardown, "teardown", (name, "connect"), "all_done_setup_success")
    yield make.ask("ask", APPROVALS, ("source", "logout"))
    yield build_work("pay", "ask", result="ask")


def _setup(make):
    yield Node("connect", "setup")
    yield make.ask("ask", APPROVALS, ("source", "connect"))
    yield build_work("pay", "ask", "connect", result="ask")
    yield Node("disconnect", "teardown", ("pay", "ask", "connect"), "all_done_setup_success")


def _teardown_between(make):
    yield make.ask("ask", APPROVALS)
    yield Node("connect", "setup", ("ask",))
    yield build_work("load", "connect", reads=False)
    yield Node("disconnect", "teardown", ("load", "connect"), "all_done_setup_success")
    yield build_work("pay", "disconnect", reads=False)


SHAPES = {
    "trigger_rules": _trigger_rules,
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
    "loop": _loop,
    "setup": _setup,
    "teardowns": _teardowns,
    "teardown_between": _teardown_between,
}
