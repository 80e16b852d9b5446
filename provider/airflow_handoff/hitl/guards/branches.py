"""Find the plain branches and short circuits that can go around an approval, and read what they chose."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Literal, NamedTuple

from airflow_handoff._schema.keys import Event, XCom
from airflow_handoff.hitl.guards.edits import NewPaths, OtherVersion, find_new_paths
from airflow_handoff.hitl.guards.graph import Graph, Node, cache_on_graph
from airflow_handoff.hitl.guards.task_records import TaskRecords
from airflow_handoff.hitl.guards.trigger_rules import can_start_early

_FINISHED_STATES = ("success", "skipped", "failed", "upstream_failed")


@dataclass(frozen=True)
class Branch:
    """A task of another provider that can skip approvals or HITL branches.

    :param approvals: The IDs of those deciding tasks.
    :param paths: Each direct downstream task, with itself and the tasks after it.
    """

    node: Node
    approvals: frozenset[str]
    paths: Mapping[str, frozenset[str]]


class Choice(NamedTuple):
    """What one instance of a branch has chosen. The defaults describe an instance that was deleted.

    :param skipped: The tasks that its record skips, or ``None`` if it should have a record and has none.
    :param has_run: Whether it has succeeded by itself.
    :param is_revoked: Whether a user has marked it as skipped after its choice.
    :param new_paths: The children that an edit has added since. *skipped* has all but the inherited ones.
    """

    state: str | None = None
    skipped: frozenset[str] | None = None
    has_run: bool = False
    is_revoked: bool = False
    new_paths: NewPaths = NewPaths()
    made_in: OtherVersion | None = None


def can_skip_tasks(node: Node) -> bool:
    """Return whether a task that is not Handoff's can skip its downstream tasks."""
    return bool(node.arguments.get("_can_skip_downstream")) and not node.kind


def classify_branch(node: Node) -> Literal["branch", "short circuit"] | None:
    """Return whether a task picks some paths, or else all or none.

    A serialized task has no base classes, so this is known only for the classes of Airflow's providers.
    """
    if not str(node.arguments.get("_task_module")).startswith("airflow."):
        return None
    return "branch" if "Branch" in node.arguments["task_type"] else "short circuit"


@cache_on_graph(max_entries=1)
def find_branches(graph: Graph) -> Mapping[str, Branch]:
    """Return the branches by task ID, except those whose paths all rejoin before each approval.

    ``choose >> [ask, auto]`` can go around ``ask``. ``choose >> [full, delta] >> ask`` cannot.
    """
    decision_ids = frozenset(name for name, node in graph.nodes.items() if node.kind == "decision")
    branches = {}
    for node in filter(can_skip_tasks, graph.nodes.values()):
        paths = {
            name: frozenset({name, *graph.find_relatives(name, upstream=False)}) for name in node.children
        }
        approvals = decision_ids & frozenset().union(*paths.values())
        if len(paths) > 1 and classify_branch(node) != "short circuit":
            approvals -= frozenset.intersection(*paths.values())
        if approvals:
            branches[node.task_id] = Branch(node, approvals, paths)
    return branches


def derive_choice(graph: Graph, node: Node, records: TaskRecords) -> Choice:
    """Interpret the records of one instance of a branch."""
    is_marked = Event.BRANCH_MARKED in records.entries
    has_run = records.state == "success" and records.has_started and not is_marked
    is_revoked = records.state == "skipped" and is_marked and bool(records.xcoms)
    kind = classify_branch(node)
    skipped: frozenset[str] | None = None
    new_paths = NewPaths()
    # Before Airflow 3.4, a cleared task keeps its XComs until it starts.
    if XCom.SKIPPED in records.xcoms and records.state in _FINISHED_STATES:
        skipped = _read_skipped_tasks(graph, node, records.xcoms[XCom.SKIPPED])
        if records.followed is not None:
            new_paths = find_new_paths(graph, node.task_id, records.followed, records.made_in)
            skipped -= new_paths.inherited
    elif kind == "short circuit" or (kind is None and has_run):  # It records nothing when it continues.
        skipped = frozenset()
    return Choice(records.state, skipped, has_run, is_revoked, new_paths, records.made_in)


def _read_skipped_tasks(graph: Graph, node: Node, record: object) -> frozenset[str]:
    """Read ``skipmixin_key``. It skips nothing if it is unreadable, as an XCom backend's reference is."""
    if not isinstance(record, Mapping):
        return frozenset()
    names: Collection[str] = ()
    if isinstance(record.get("followed"), list):
        names = node.children.difference(map(str, record["followed"]))
    elif isinstance(record.get("skipped"), list):
        names = graph.nodes.keys() & map(str, record["skipped"])
    return frozenset(name for name in names if not can_start_early(graph.nodes[name]))


def presume_skipped_tasks(
    graph: Graph, branch: Branch, choice: Choice, approvals: frozenset[str]
) -> set[str]:
    """Return the tasks that a branch without a record would have skipped by choosing *approvals*.

    If a user marks ``choose`` in ``choose >> [ask, auto] >> pay{min_one}``, ``auto`` counts as skipped.
    """
    followed = frozenset().union(*(path for path in branch.paths.values() if path & approvals))
    others = [graph.nodes[name] for name in branch.node.children - followed]
    if choice.state in ("skipped", "failed", "upstream_failed"):
        # The Dag itself may then run a task with another trigger rule, such as a fallback.
        others = [node for node in others if node.trigger_rule == "all_success"]
    return {node.task_id for node in others if not can_start_early(node)}
