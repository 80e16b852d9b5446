"""The plan of a history: a Dag, as data, and the names of the actions to apply to it."""

from __future__ import annotations

import random
from collections import defaultdict
from dataclasses import dataclass, field

AUTH_MANAGERS = ("fab", "simple")
APPROVALS = ("ApprovalOperator", "task.approval")
BRANCHES = ("HITLBranchOperator", "task.hitl_branch")
FORMS = ("HITLOperator", "HITLEntryOperator", "task.hitl", "task.hitl_entry", "task.asking")
#: Tasks of the standard provider that choose whether an approval is needed.
CHOOSERS = ("task.branch", "BranchSubclass", "task.short_circuit", "ShortCircuitSubclass")
CALLBACK = "ExternalCallbackOperator"
OPERATORS = (*APPROVALS, *BRANCHES, *FORMS, CALLBACK)

NOTIFIERS = tuple(
    f"{name}_notifiers" for name in ("reminder", "answered", "escalated", "timeout", "cancelled", "event")
)
#: The values of each policy argument. ``dags.py`` turns those that are ``True`` into objects.
POLICY = {
    "allow_self_approval": (False,),
    "allow_delegation": (False,),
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
ACCEPTS_SKIPS = {"none_failed", "none_failed_min_one_success"}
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

    :param kind: an operator, one of ``CHOOSERS``, or ``source``, ``work``, ``empty``, ``summary``, ``setup``,
        ``teardown`` or ``loop_gate``.
    :param mapping: one of ``ALIGNED`` or ``UNMATCHED``, ``group`` in a mapped task group, or ``result`` to
        expand over the results of the first parent.
    :param reads: whether it takes the item from ``source``.
    :param result: the HITL task whose result it takes.
    :param quotes: the task whose copy of the item it shows, instead of the one from ``source``.
    :param is_left_out: whether its ``start_date`` is so late that Airflow creates no instance of it.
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
    is_left_out: bool = False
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
        shown = ("parents", "rule", "mapping", "result", "quotes", "is_left_out", "arguments")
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
    auth_manager: str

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
        title = f"Shape {self.shape}, auth manager {self.auth_manager}, actions {' '.join(self.actions)}"
        return "\n".join([title, *(f"  {node}" for node in self.nodes.values())])


class Generator:
    """Draws without replacement, so that a few plans reach every choice.

    :param max_lanes: the most requests that a composed Dag has side by side.
    """

    def __init__(self, seed, max_lanes=3):
        self.random, self._decks = random.Random(seed), defaultdict(list)
        self.max_lanes = max_lanes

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
