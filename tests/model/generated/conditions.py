"""Dags in which a plain branch or a short circuit decides whether to ask, and the model of their join.

::

    source -> choose -> ask -> [prepare] -> pay -> book
                    `-> [auto] -----------^
"""

from __future__ import annotations

from dataclasses import replace

from airflow.providers.standard.operators.python import BranchPythonOperator, ShortCircuitOperator
from airflow.sdk import task
from tests.model.generated.blocks import build_work
from tests.model.generated.plans import ACCEPTS_SKIPS, APPROVALS, CHOOSERS, Node
from tests.model.generated.rules import require

#: The actions that apply only to these Dags.
ACTIONS = ("mark_around_approval", "replace_choice", "change_input_of_branch")
_BRANCHES, _SHORT_CIRCUITS = CHOOSERS[:2], CHOOSERS[2:]
_MIN_ONE = "none_failed_min_one_success"


class Threshold(BranchPythonOperator):
    """A branch whose name does not reveal it."""


class BranchOfficeCheck(ShortCircuitOperator):
    """A short circuit whose name is misleading."""


def is_small(item):
    """Return whether an item needs no approval."""
    return str(item).startswith("B")


def add_chooser(plan, node, item, journal):
    """Add the task that decides whether to ask."""
    around = plan.nodes.get("auto", plan.nodes["pay"])

    def choose(item):
        journal.calls.append(item)
        if node.kind in _SHORT_CIRCUITS:
            return not is_small(item)
        return around.task_id if is_small(item) else plan.nodes["ask"].task_id

    arguments = {"task_id": node.name}
    if node.kind in _SHORT_CIRCUITS:
        arguments["ignore_downstream_trigger_rules"] = False
    if node.kind.startswith("task."):
        return getattr(task, node.kind.removeprefix("task."))(**arguments)(choose)(item)
    operator = Threshold if node.kind in _BRANCHES else BranchOfficeCheck
    return operator(python_callable=choose, op_args=[item], **arguments).output


def _build_nodes(make, choosers, other_parents, rules, **inside):
    yield Node("choose", make.draw(choosers), ("source",), **inside)
    ask = make.ask("ask", APPROVALS, ("choose",), **inside)
    last = make.draw(("ask", "prepare"))
    others = make.draw(other_parents)
    rule = make.draw(rules)
    succeeding = {"source", "choose", *(["auto"] if choosers is _SHORT_CIRCUITS else [])}
    is_fed_from_before = last == "prepare" and rule == _MIN_ONE and not succeeding.isdisjoint(others)
    if is_fed_from_before and not ask.arguments.get("ignore_downstream_trigger_rules"):
        ask = replace(ask, arguments=ask.arguments | {"fails_for_join": True})
    yield ask
    if last == "prepare":
        yield build_work("prepare", "ask", **inside)
    if "auto" in others:
        yield build_work("auto", "choose", reads=False, **inside)
    yield build_work("pay", last, *others, rule=rule, reads="source" in others, **inside)
    yield build_work("book", "pay", reads=False, **inside)


def _threshold(make):
    if make.max_lanes > 2 and make.draw((True, *[False] * 5), "per item"):  # Too slow for a short history.
        return _threshold_per_item(make)
    others = (("auto",), ("auto",), ("auto", "source"), ("choose",))
    return _build_nodes(make, _BRANCHES, others, (_MIN_ONE, _MIN_ONE, "none_failed", "one_success"))


def _threshold_per_item(make):
    others = (("auto",), ("auto",), ("choose",))
    return _build_nodes(make, _BRANCHES, others, (_MIN_ONE, "none_failed"), mapping="group", group="each")


def _short_circuit(make):
    return _build_nodes(make, _SHORT_CIRCUITS, ((), ("source",), ("auto",)), (_MIN_ONE, "none_failed"))


SHAPES = {"threshold": _threshold, "short_circuit": _short_circuit}


class ConditionModel:
    """What the branch of a run has chosen, and which requests have skipped themselves."""

    def __init__(self, run):
        self.run, self.plan = run, run.plan
        #: The item for which the branch has last chosen, by index.
        self.items = {}
        #: The requests that ended in these ways, by task name and index.
        self.timed_out, self.superseded = set(), set()
        #: Whether a user has used one of two known limits: to make the approval look bypassed by skipping a
        #: task before it, or to replace the input by marking or deleting a task.
        self.may_look_bypassed = self.may_have_other_input = False

    def record_choice(self, index, item):
        """Note that the branch has run."""
        self.items[index] = item

    def record_skip(self, node, index, *, is_superseded):
        """Note that a request has skipped itself."""
        (self.superseded if is_superseded else self.timed_out).add((node.name, index))

    def set_state(self, node, index, state):
        """Note that a user has cleared, marked or deleted an instance."""
        self.timed_out.discard((node.name, index))
        self.superseded.discard((node.name, index))
        is_before_choice = node.name == "source" or (node.name == "choose" and index not in self.items)
        self.may_look_bypassed |= is_before_choice and state == "skipped"
        self.may_have_other_input |= state == "deleted" or (node.name == "source" and state is not None)
        if node.name == "choose" and state in (None, "deleted"):
            # An approval that the branch has skipped stays skipped unless it is cleared too.
            self.may_look_bypassed |= is_small(self.items.pop(index, None)) and self.run.disturbed

    def is_skipped(self, node, index):
        """Return whether the branch or a superseded request skips a task of an undisturbed run."""
        if self._is_superseded(node, index):
            return True
        if self.plan.shape not in SHAPES or "choose" not in node.parents:
            return False
        if self.plan.nodes["choose"].kind in _SHORT_CIRCUITS:
            return is_small(self.items[index])
        return node.name == ("ask" if is_small(self.items[index]) else "auto")

    def check_start(self, node, index, item):
        """Check that the join runs without its approval only if the Dag itself would run it."""
        if self.plan.shape not in SHAPES or node.name not in ("pay", "book"):
            return
        pay, ask = self.plan.nodes["pay"], self.plan.nodes["ask"]
        chosen_for, outcomes = self.items.get(index), self.run.outcomes("ask", index)
        details = f"{node.name}[{index}] got {item}, choose saw {chosen_for}, and ask is {outcomes}"
        require(not self._is_superseded(pay, index), "ran although superseded", details)
        if is_small(chosen_for):
            is_same = item in (None, chosen_for) or self.may_have_other_input or pay.rule == "one_success"
            require(is_same, "ran with another value", details)
            return
        is_bypassed = ("ask", index) in self.timed_out or self.may_look_bypassed
        runs_anyway = self._runs_after_a_skip(pay) and (is_bypassed or not self._is_stopped_by(ask, pay))
        require(runs_anyway or outcomes & {"yes", "marked"}, "ran around its approval", details)

    def _runs_after_a_skip(self, join):
        successful = {"source", "choose"}
        if self.plan.nodes["choose"].kind in _SHORT_CIRCUITS:
            successful.add("auto")
        return join.rule == "none_failed" or not successful.isdisjoint(join.parents)

    def _is_superseded(self, node, index):
        return any(
            self._is_stopped_by(self.plan.nodes[name], node)
            for name, request_index in self.superseded
            if name in self.plan.ancestors(node.name)
            and (index == request_index or -1 in (index, request_index))
        )

    @staticmethod
    def _is_stopped_by(request, node):
        """Return whether a rejection would stop a task that accepts skipped parents."""
        arguments = request.arguments
        fails = arguments.get("fail_on_reject") or arguments.get("on_reject") == "fail"
        is_reached = request.name in node.parents or fails or arguments.get("ignore_downstream_trigger_rules")
        return node.rule in ACCEPTS_SKIPS and is_reached
