"""The structure of a serialized Dag, as far as it concerns approvals."""

from __future__ import annotations

import graphlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Literal

from airflow_handoff._store.envelopes import content, tasks_of, unwrapped
from airflow_handoff.hitl import indexes
from airflow_handoff.hitl.indexes import Axis

#: A ``request`` asks for input. A ``summary`` or the ``gate`` of a loop turns answers into a decision.
Role = Literal["request", "summary", "gate"]


@dataclass(frozen=True)
class Node:
    """A task.

    :param loop: The ID of the loop that contains it.
    :param arguments: Its serialized fields, including the arguments of ``partial``.
    """

    mapping: indexes.Mapping
    parents: frozenset[str]
    children: frozenset[str]
    loop: str | None
    role: Role | None
    arguments: Mapping[str, Any]

    @property
    def task_id(self) -> str:
        """The task ID."""
        return self.mapping.task_id

    @property
    def trigger_rule(self) -> str:
        """The trigger rule."""
        return str(self.arguments.get("trigger_rule") or "all_success")

    def policy_field(self, name: str) -> Any:
        """Return an unrendered field of the policy, if it is serialized."""
        policy = self.arguments.get("policy")
        return self.arguments.get(name, policy.get(name) if isinstance(policy, Mapping) else None)


class Graph:
    """The tasks of one Dag version.

    :param serialized: The ``dag`` object of the serialized Dag.
    """

    def __init__(self, serialized: Mapping[str, Any]) -> None:
        tasks = {task["task_id"]: task for task in tasks_of(serialized)}
        places = dict(_places(serialized.get("task_group") or {}, (), None))
        parents: dict[str, set[str]] = {name: set() for name in tasks}
        for name, task in tasks.items():
            for child in task.get("downstream_task_ids") or ():
                parents[child].add(name)
        #: All tasks, each after its upstream tasks.
        self.nodes: dict[str, Node] = {}
        #: The upstream tasks of each task that have a role.
        self.deciders_of: dict[str, frozenset[str]] = {}
        for name in graphlib.TopologicalSorter(parents).static_order():
            task, (groups, loop) = tasks[name], places.get(name, ((), None))
            above = [self.nodes[parent] for parent in parents[name]]
            self.deciders_of[name] = frozenset(one.task_id for one in above if one.role).union(
                *(self.deciders_of[one.task_id] for one in above)
            )
            inputs = [group["expand_input"] for group in groups]
            inputs += [task[task["_expand_input_attr"]]] if task.get("_is_mapped") else []
            axes = tuple(axis for one in inputs for axis in _axes(one["value"]))
            arguments = unwrapped({**task, **(task.get("partial_kwargs") or {})})
            needs_all = arguments.get("trigger_rule") in (None, "all_success")
            self.nodes[name] = Node(
                mapping=indexes.Mapping(name, tuple(group["path"] for group in groups), axes, needs_all),
                parents=frozenset(parents[name]),
                children=frozenset(task.get("downstream_task_ids") or ()),
                loop=loop,
                role=self._role(task, loop),
                arguments=arguments,
            )

    def _role(self, task: Mapping[str, Any], loop: str | None) -> Role | None:
        if is_request(task):
            return "request"
        if is_summary(task):
            return "summary"
        asks = any(self.nodes[name].loop == loop for name in self.deciders_of[task["task_id"]])
        return "gate" if task.get("task_type") == "LoopGateOperator" and asks else None

    @cached_property
    def left_to_summaries(self) -> frozenset[str]:
        """The summaries and their downstream tasks, which a single rejection does not exclude."""
        summaries = {name for name, node in self.nodes.items() if node.role == "summary"}
        return frozenset(
            name for name in self.nodes if name in summaries or summaries & self.deciders_of[name]
        )

    def relatives(self, task_id: str, *, upstream: bool) -> set[str]:
        """Return the IDs of all upstream or downstream tasks."""
        found, pending = set[str](), [task_id]
        while pending:
            node = self.nodes[pending.pop()]
            new = (node.parents if upstream else node.children) - found
            found |= new
            pending += new
        return found


def is_request(task: Mapping[str, Any]) -> bool:
    """Return whether a serialized task is a Handoff HITL task.

    Subclasses can replace the template fields, except ``approval_key``. Another provider may use that name
    too, so the task must have a second sign.
    """
    fields = set(task.get("template_fields") or ())
    has_link = "_link_handoff_answer_page" in str(task.get("_operator_extra_links"))
    return "approval_key" in fields and (has_link or {"assigned_users", "policy"} <= fields)


def is_summary(task: Mapping[str, Any]) -> bool:
    """Return whether a serialized task is an ``ApprovalSummaryOperator`` or a subclass."""
    is_subclass = "_approval_summary" in (task.get("template_fields") or ())
    return is_subclass or task.get("_task_module") == "airflow_handoff.operators.summary"


def _places(
    group: Mapping[str, Any], mapped: tuple[Any, ...], loop: str | None, path: str = ""
) -> Iterator[tuple[str, tuple[tuple[Any, ...], str | None]]]:
    """Yield each task's ID with its mapped task groups and its loop."""
    mapped = (*mapped, {**group, "path": path}) if group.get("expand_input") else mapped
    loop = path if group.get("loop") else loop
    for label, (kind, child) in (group.get("children") or {}).items():
        if kind == "taskgroup":
            yield from _places(child, mapped, loop, f"{path}/{label}")
        else:
            yield child, (mapped, loop)


def _axes(value: Any) -> list[Axis]:
    """Parse the input of ``expand`` or ``expand_kwargs``."""
    is_by_name = isinstance(value, Mapping) and value.get("__type", "dict") == "dict"
    return [_axis(one) for one in content(value).values()] if is_by_name else [_axis(value)]


def _axis(value: Any) -> Axis:
    kind = value.get("__type") if isinstance(value, Mapping) else "list"
    if kind == "xcomref":
        return _reference(content(value))
    items = unwrapped(value)
    is_literal = kind in ("list", "tuple", "dict", None) and isinstance(items, (list, Mapping))
    return Axis(items=tuple(items)) if is_literal else Axis()


def _reference(reference: Mapping[str, Any]) -> Axis:
    kind = reference.get("type")
    if kind == "map":
        return _reference(reference["arg"])
    if kind == "zip":
        return Axis.zipped(map(_reference, reference["args"]))
    if kind == "concat":
        return Axis(parts=tuple(map(_reference, reference["args"])))
    return Axis(frozenset({(reference["task_id"], reference["key"])}))
