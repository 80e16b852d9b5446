"""The structure of a serialized Dag, as far as it concerns approvals."""

from __future__ import annotations

import graphlib
import json
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property, lru_cache, partial, wraps
from typing import Any, Concatenate, Literal, ParamSpec, TypeVar

import msgspec

from airflow_handoff._schema.envelopes import list_serialized_tasks, strip_envelopes, unwrap_mapping
from airflow_handoff._schema.formats import FormatTooNew
from airflow_handoff.exceptions import HandoffError
from airflow_handoff.hitl.guards import stored_rules
from airflow_handoff.hitl.task_rules import TaskRules

#: A ``request`` only collects an answer. A ``decision`` is an approval or a branch, whose answer can exclude
#: downstream tasks. A ``summary`` or the ``gate`` of a loop turns earlier answers into a decision.
DeciderKind = Literal["request", "decision", "summary", "gate"]
#: The formats of serialized Dags in Airflow 3.0 to 3.4.
_VERSIONS = (2, 3)
_LOOP_GATE = "LoopGateOperator"

P = ParamSpec("P")
R = TypeVar("R")


class UnreadableDag(HandoffError):
    """Raised when a serialized Dag with approvals has a format that this release does not know."""


@dataclass(frozen=True)
class Node:
    """A task.

    :param groups: The IDs of the mapped task groups that contain it, outermost first.
    :param expand_inputs: For each list that it or one of those groups expands over, the XComs in it, as task
        ID and key. The order is meaningless, because databases reorder the arguments.
    :param loop: The ID of the loop that contains it.
    :param kind: ``None`` for a task that decides nothing.
    :param arguments: Its serialized fields, including the arguments of ``partial``.
    :param literal_lists: The items of the lists among *expand_inputs* that are written in the Dag.
    :param literal_dictionaries: Likewise, with their keys in any order.
    """

    task_id: str
    parents: frozenset[str]
    children: frozenset[str]
    groups: tuple[str, ...]
    expand_inputs: tuple[frozenset[tuple[str, str]], ...]
    loop: str | None
    kind: DeciderKind | None
    arguments: Mapping[str, Any]
    literal_lists: tuple[list[Any], ...] = ()
    literal_dictionaries: tuple[dict[str, Any], ...] = ()

    @cached_property
    def is_mapped(self) -> bool:
        """Whether it has map indexes."""
        return bool(self.expand_inputs)

    @property
    def has_literal_input(self) -> bool:
        """Whether it expands over something that is not an XCom, and that an edit can therefore change."""
        return frozenset() in self.expand_inputs

    @property
    def producers(self) -> set[str]:
        """The IDs of the tasks that list its items."""
        return {name for xcoms in self.expand_inputs for name, _ in xcoms}

    @property
    def source(self) -> tuple[str, str] | None:
        """The XCom that it expands over, if there is nothing else."""
        if len(self.expand_inputs) == 1 and len(self.expand_inputs[0]) == 1:
            return next(iter(self.expand_inputs[0]))
        return None

    def shares_group_with(self, other: Node) -> bool:
        """Return whether a mapped task group contains both tasks."""
        return bool(self.groups) and self.groups[:1] == other.groups[:1]

    def has_same_groups(self, other: Node) -> bool:
        """Return whether both tasks are in the same mapped task groups, and so have the same indexes."""
        return bool(self.groups) and self.groups == other.groups

    @cached_property
    def trigger_rule(self) -> str:
        """The trigger rule."""
        return str(self.arguments.get("trigger_rule") or "all_success")

    @cached_property
    def rules(self) -> TaskRules:
        """The effective arguments of a HITL task."""
        return stored_rules.read_task_rules(self.arguments)

    def find_branch_tasks(self, name: str) -> list[str]:
        """Return the tasks that an option or ``on_reject`` of a HITL task names."""
        return find_branch_tasks(self.task_id, self.children, self.rules, name)


class Graph:
    """The tasks of one Dag version.

    :param serialized: The ``dag`` object of the serialized Dag.
    :raises UnreadableDag: If its edges or the gate of a loop cannot be found, or a record cannot be read.
    """

    def __init__(self, serialized: Mapping[str, Any]) -> None:
        tasks = {task["task_id"]: task for task in list_serialized_tasks(serialized)}
        groups_and_loops = dict(
            _walk_task_groups(serialized.get("task_group") or {}, mapped_groups=(), loop=None)
        )
        parents = _find_parents(tasks)
        if not any(parents.values()) and any(_has_task_id_list(task, tasks) for task in tasks.values()):
            raise UnreadableDag(f"The dependencies of Dag {serialized.get('dag_id')} have an unknown format.")
        #: The cache of each function that uses :func:`cache_on_graph`.
        self.derived_values: dict[object, Callable[..., Any]] = {}
        #: All tasks, each after its upstream tasks.
        self.nodes: dict[str, Node] = {}
        #: The upstream tasks of each task that are requests, summaries or loop gates.
        self.upstream_deciders: dict[str, frozenset[str]] = {}
        for name in graphlib.TopologicalSorter(parents).static_order():
            groups, loop = groups_and_loops.get(name, ((), None))
            self._add_node(tasks[name], frozenset(parents[name]), groups, loop)
        _check_nodes(serialized.get("dag_id"), self.nodes.values())

    def _add_node(
        self,
        task: Mapping[str, Any],
        parents: frozenset[str],
        groups: Sequence[Mapping[str, Any]],
        loop: str | None,
    ) -> None:
        """Add a task whose parents have been added. *groups* are the mapped task groups around it."""
        name = task["task_id"]
        parent_nodes = [self.nodes[parent] for parent in parents]
        self.upstream_deciders[name] = frozenset(
            parent.task_id for parent in parent_nodes if parent.kind
        ).union(*(self.upstream_deciders[parent.task_id] for parent in parent_nodes))
        inputs = [group["expand_input"] for group in groups]
        if task.get("_is_mapped"):
            inputs.append(task[task["_expand_input_attr"]])
        input_lists = [
            value for expand_input in inputs for value in _split_expand_input(expand_input["value"])
        ]
        follows_request = any(
            self.nodes[decider_id].loop == loop for decider_id in self.upstream_deciders[name]
        )
        self.nodes[name] = Node(
            task_id=name,
            parents=parents,
            children=frozenset(task.get("downstream_task_ids") or ()),
            groups=tuple(group["path"] for group in groups),
            expand_inputs=tuple(frozenset(_find_xcom_references(value)) for value in input_lists),
            loop=loop,
            kind=classify_task(task, follows_request=follows_request),
            arguments=stored_rules.merge_serialized_fields(task),
            literal_lists=tuple(
                value for value in map(strip_envelopes, input_lists) if isinstance(value, list)
            ),
            literal_dictionaries=tuple(
                strip_envelopes(value)
                for value in input_lists
                if isinstance(value, Mapping) and value.get("__type", "dict") == "dict"
            ),
        )

    @cached_property
    def summaries_and_downstream(self) -> frozenset[str]:
        """The summaries and their downstream tasks, which a single rejection does not exclude."""
        summaries = {name for name, node in self.nodes.items() if node.kind == "summary"}
        return frozenset(
            name for name in self.nodes if name in summaries or summaries & self.upstream_deciders[name]
        )

    def find_indirect_setups(self, node: Node) -> list[Node]:
        """Return the setups beyond its parents that Airflow requires: those that are not yet torn down.

        In ``ask >> setup >> work >> pay{all_done}``, ``pay`` needs ``setup``, and so ``ask``.
        """
        if not self._setups:
            return []
        upstream_setup_ids = (self._setups & self.find_relatives(node.task_id, upstream=True)) - node.parents
        downstream_ids = self.find_relatives(node.task_id, upstream=False)

        def is_active(setup: Node) -> bool:
            teardowns = {name for name in setup.children if self.nodes[name].arguments.get("is_teardown")}
            return not teardowns or bool(teardowns & downstream_ids)

        setups = [self.nodes[name] for name in sorted(upstream_setup_ids)]
        return [setup for setup in setups if is_active(setup)]

    @cached_property
    def _setups(self) -> set[str]:
        """The setup tasks that a decision can affect."""
        setups = (node for node in self.nodes.values() if node.arguments.get("is_setup"))
        return {node.task_id for node in setups if node.kind or self.upstream_deciders[node.task_id]}

    def find_relatives(self, task_id: str, *, upstream: bool) -> set[str]:
        """Return the IDs of all upstream or downstream tasks."""
        relative_ids = set[str]()
        pending = [task_id]
        while pending:
            node = self.nodes[pending.pop()]
            neighbor_ids = node.parents if upstream else node.children
            pending += neighbor_ids - relative_ids
            relative_ids |= neighbor_ids
        return relative_ids

    def add_downstream(self, task_ids: Collection[str]) -> set[str]:
        """Return these tasks and all that come after them."""
        return set(task_ids).union(*(self.find_relatives(name, upstream=False) for name in task_ids))


def cache_on_graph(
    max_entries: int,
) -> Callable[[Callable[Concatenate[Graph, P], R]], Callable[Concatenate[Graph, P], R]]:
    """Store the results of a function on its graph, so that they are forgotten with it.

    Its other arguments and its results must not keep another graph alive.
    """

    def decorate(function: Callable[Concatenate[Graph, P], R]) -> Callable[Concatenate[Graph, P], R]:
        @wraps(function)
        def get_value(graph: Graph, /, *args: P.args, **kwargs: P.kwargs) -> R:
            if function not in graph.derived_values:
                graph.derived_values[function] = lru_cache(max_entries)(partial(function, graph))
            value: R = graph.derived_values[function](*args, **kwargs)
            return value

        return get_value

    return decorate


def _check_nodes(dag_id: str | None, nodes: Collection[Node]) -> None:
    """Raise if the guards would miss something that this release does not recognize."""
    gated_loops = {node.loop for node in nodes if node.arguments.get("task_type") == _LOOP_GATE}
    for node in nodes:
        if node.kind and node.loop and node.loop not in gated_loops:
            raise UnreadableDag(f"The loop of task {node.task_id} in Dag {dag_id} has no known gate.")
        if node.kind and (record := stored_rules.find_record(node.arguments)) is not None:
            try:
                TaskRules.parse(record)
            except (FormatTooNew, TypeError, ValueError, msgspec.ValidationError) as error:
                raise UnreadableDag(f"Cannot read task {node.task_id} of Dag {dag_id}: {error}") from error


def read_graph(serialized: Mapping[str, Any]) -> Graph | None:
    """Return the graph of a serialized Dag, or ``None`` if it has no Handoff HITL task.

    :param serialized: Its ``dag`` object, with the ``__version`` of the format.
    :raises UnreadableDag: If it has such a task, and a format that this release does not know.
    """
    if serialized.get("__version") not in _VERSIONS:
        if mentions_approvals(json.dumps(serialized)):
            raise UnreadableDag(f"Dag {serialized.get('dag_id')} is serialized in an unknown format version.")
        return None
    has_approvals = any(
        classify_task(task) in ("request", "decision") for task in list_serialized_tasks(serialized)
    )
    return Graph(serialized) if has_approvals else None


def mentions_approvals(text: str) -> bool:
    """Return whether the JSON of a serialized Dag, in any format, has the signs of a Handoff HITL task."""
    has_sign = "_link_handoff_answer_page" in text or '"assigned_users"' in text
    return ('"approval_key"' in text and has_sign) or '"_handoff_approval"' in text


def classify_task(task: Mapping[str, Any], *, follows_request: bool = False) -> DeciderKind | None:
    """Classify a serialized task by what it can do, so that subclasses and native tasks are recognized.

    :param follows_request: Whether a request is upstream of it in the same loop.
    """
    if task.get("_handoff_approval"):  # A program's own approval, such as ``dag.Approval`` in Go.
        return "decision"
    if is_request(task):
        # A mapped ``@task.approval`` does not skip if all downstream tasks expand over its results.
        if task.get("_can_skip_downstream") or withholds_result(task):
            return "decision"
        return "request"
    has_marker = "_approval_summary" in (task.get("template_fields") or ())
    # In Dags that earlier releases stored, only subclasses have the marker.
    if has_marker or task.get("_task_module") == "airflow_handoff.operators.summary":
        return "summary"
    if follows_request and task.get("task_type") == _LOOP_GATE:
        return "gate"
    return None


def withholds_result(task: Mapping[str, Any]) -> bool:
    """Return whether a serialized task has no return value after a rejection. Subclasses inherit the name."""
    return task.get("_operator_name") == "@task.approval"


def is_request(task: Mapping[str, Any]) -> bool:
    """Return whether a serialized task is a Handoff HITL task.

    Subclasses can replace the template fields, except ``approval_key``. Another provider may use that name
    too, so the task must have a second sign.
    """
    fields = set(task.get("template_fields") or ())
    has_link = "_link_handoff_answer_page" in str(task.get("_operator_extra_links"))
    return "approval_key" in fields and (has_link or {"assigned_users", "policy"} <= fields)


def _has_task_id_list(task: Mapping[str, Any], task_ids: Collection[str]) -> bool:
    """Return whether one of Airflow's own fields of a task is a list of other tasks."""
    template_fields = ("template_fields", *(task.get("template_fields") or ()))
    lists = (
        value
        for name, value in task.items()
        if name not in template_fields and value and isinstance(value, list)
    )
    return any(all(isinstance(element, str) and element in task_ids for element in value) for value in lists)


def _find_parents(tasks: Mapping[str, Any]) -> dict[str, set[str]]:
    parents: dict[str, set[str]] = {name: set() for name in tasks}
    for name, task in tasks.items():
        for child in task.get("downstream_task_ids") or ():
            parents[child].add(name)
    return parents


def _walk_task_groups(
    group: Mapping[str, Any], mapped_groups: tuple[Any, ...], loop: str | None, path: str = ""
) -> Iterator[tuple[str, tuple[tuple[Any, ...], str | None]]]:
    """Yield each task's ID with its mapped task groups and its loop."""
    if group.get("expand_input"):
        mapped_groups = (*mapped_groups, {**group, "path": path})
    if group.get("loop"):
        loop = path
    for label, (kind, child) in (group.get("children") or {}).items():
        if kind == "taskgroup":
            yield from _walk_task_groups(child, mapped_groups, loop, f"{path}/{label}")
        else:
            yield child, (mapped_groups, loop)


def _split_expand_input(value: Any) -> list[Any]:
    """Split the input of ``expand`` or ``expand_kwargs``."""
    if isinstance(value, Mapping) and value.get("__type", "dict") == "dict":
        return list(unwrap_mapping(value).values())
    return [value]


def _find_xcom_references(value: Any) -> Iterator[tuple[str, str]]:
    """Yield the XComs in a reference, which may use ``map``, ``zip`` and ``concat``."""
    if not isinstance(value, Mapping) or value.get("__type") != "xcomref":
        return
    pending = [unwrap_mapping(value)]
    while pending:
        reference = pending.pop(0)
        if "arg" in reference:
            pending.append(reference["arg"])
        else:
            pending.extend(reference.get("args", ()))
        if "task_id" in reference:
            yield reference["task_id"], reference["key"]


def find_tasks_mapped_over(graph: Graph, decider: Node, producers: set[str]) -> frozenset[str]:
    """Return the tasks that expand over results of *producers*, and not also over the input of *decider*."""
    nodes = graph.nodes.values() if decider.is_mapped else ()
    readers = (node for node in nodes if node.producers & producers)
    return frozenset(node.task_id for node in readers if not node.producers & decider.producers)


def find_branch_tasks(task_id: str, children: Collection[str], rules: TaskRules, name: str) -> list[str]:
    """Return the tasks that an option or ``on_reject`` names, or none if the record does not say.

    :param children: The direct downstream tasks.
    :param rules: The record of the serialized task. That of an open request has no names.
    """
    if name in children:
        return [name]
    if rules.branch_tasks is None:
        return _match_by_prefix(task_id, children, name)
    return list(dict(rules.branch_tasks).get(name, ()))


def _match_by_prefix(task_id: str, children: Collection[str], name: str) -> list[str]:
    """Read a task that was stored before 0.8, on the assumption that each task group prefixes its tasks."""
    group_ids = task_id.split(".")[:-1]
    for depth in (0, *range(len(group_ids), 0, -1)):
        candidate = ".".join([*group_ids[:depth], name])
        if candidate in children:
            return [candidate]
        if members := [child for child in children if child.startswith(f"{candidate}.")]:
            return members
    return []
