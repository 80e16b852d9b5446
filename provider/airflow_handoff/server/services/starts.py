"""Check the approvals of a task that is about to start, and stop it if one is missing."""

from __future__ import annotations

import functools
import logging
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any

from airflow_handoff._store import records, starts
from airflow_handoff._store.envelopes import unwrapped
from airflow_handoff._store.keys import XCom
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl import start_check
from airflow_handoff.hitl.graph import Graph, Node
from airflow_handoff.hitl.routing import Routing
from airflow_handoff.hitl.start_check import MARKED, Evidence, StartCheck
from airflow_handoff.server.services import approval_keys

log = logging.getLogger(__name__)

#: The number of starts that this process allowed without a check, by the type of error.
UNCHECKED: Counter[str] = Counter()


def check_for(ti_id: str, dag_id: str | None) -> StartCheck | None:
    """Return the check for a task instance, or ``None`` if there is nothing to check.

    An error must not stop Dags that do not use Handoff, so it is raised only for those known to use it.
    """
    for is_last in (False, True):
        try:
            return _check_for(ti_id)
        except Exception as error:
            if dag_id in approval_keys.KNOWN_DAGS:
                raise
            if is_last:
                log.exception("Starting task instance %s without checking for approvals", ti_id)
                UNCHECKED[type(error).__name__] += 1
    return None


def _check_for(ti_id: str) -> StartCheck | None:
    if (found := starts.dag_version_of(ti_id)) is None:
        raise LookupError(f"Task instance {ti_id} no longer exists.")
    dag_id, task_id, version, dag_hash = found
    graph = approval_keys.read_graph(dag_id, version, dag_hash)
    if graph is None or task_id not in graph.nodes:
        return None
    if not graph.deciders_of[task_id] and graph.nodes[task_id].role is None:
        return None
    check = _compiled(graph, task_id)
    return check if check.needs or check.inputs else None


_compiled = functools.lru_cache(maxsize=4096)(StartCheck)


def enforce(check: StartCheck, ti_id: str) -> tuple[str, str] | None:
    """Stop the task instance if it must not start, and return its new state with the reason."""
    if (record := records.read_attempt(ti_id)) is None:
        raise LookupError(f"Task instance {ti_id} no longer exists.")
    denial = check.evaluate(_evidence(check, record), record.map_index) if check.needs else None
    if denial is None and check.inputs:
        rows = _instances(check, record, check.inputs).states(record.map_index)
        denial = check.unfinished_input(row[:2] for row in rows)
    if denial is None:
        return None
    reason = f"Handoff did not start this task, because {denial.reason}."
    if denial.state == "failed":
        reason += f" Clear this task after {denial.approval} has run successfully."
    has_callback = denial.state == "failed" and bool(check.task.arguments.get("has_on_failure_callback"))
    starts.stop(record, denial.state, reason, {"approval": denial.approval}, callback=has_callback)
    return denial.state, reason


def _instances(check: StartCheck, record: RequestRecord, tasks: Mapping[str, bool]) -> starts.Instances:
    """Select the relevant iteration of each task, and only the starting task's map index if it says so."""
    graph = check.graph
    iterations = {None: None, check.task.loop: record.iteration}
    for loop in {graph.nodes[name].loop for name in tasks} - iterations.keys():
        members = [name for name, node in graph.nodes.items() if node.loop == loop]
        iterations[loop] = starts.latest_iteration(record.dag_id, record.run_id, members)
    selected = {
        name: starts.Selection(record.map_index if same_index else None, iterations[graph.nodes[name].loop])
        for name, same_index in tasks.items()
    }
    return starts.Instances(record.dag_id, record.run_id, selected)


def _evidence(check: StartCheck, record: RequestRecord) -> dict[str, Evidence]:
    graph, selected = check.graph, check.needs
    instances = _instances(check, record, selected)
    states, own_states = ({name: Counter[str | None]() for name in selected} for _ in range(2))
    for name, state, *counts in instances.states(record.map_index):
        states[name] += _counted(graph.nodes[name], state, *counts[:2])
        own_states[name] += _counted(graph.nodes[name], state, *counts[2:])
    routings: dict[str, dict[int, Routing | None]] = {name: {} for name in selected}
    for name, index, routing in _routings(graph, instances):
        routings[name].setdefault(index, routing)
    return {
        name: Evidence(
            states[name],
            own_states[name],
            {index: one for index, one in routings[name].items() if one},
            failed_by_rejection=None in routings[name].values(),
        )
        for name in selected
    }


def _counted(node: Node, state: str | None, count: int, started: int) -> Counter[str | None]:
    # The state of a request is evidence, because the Mark Success guard protects it.
    marked = count - started if state == "success" and node.role != "request" else 0
    return Counter({} if state == "removed" else {state: count - marked, MARKED: marked})


def _routings(graph: Graph, instances: starts.Instances) -> Iterator[tuple[str, int, Routing | None]]:
    """Yield what each source says about an instance, the most exact source first.

    The first source exists since 0.3. The others cover earlier runs and deleted XComs.
    """
    stored = [(name, index, key, unwrapped(value)) for name, index, key, value in instances.routings()]
    for wanted in (XCom.ROUTING, XCom.SKIPPED):
        for name, index, key, value in stored:
            if key == wanted and isinstance(value, Mapping):
                yield (
                    name,
                    index,
                    Routing.parse({"withholds": start_check.withholds(graph.nodes[name]), **value}),
                )
    outcomes = [(name, index, value) for name, index, _, value in stored]
    for name, index, facts in (*outcomes, *instances.audited_rejections()):
        if isinstance(facts, Mapping) and facts.get("outcome") == "rejected":
            # A rejection that fails the task is successful only if an Op has overridden it.
            yield (
                name,
                index,
                None if facts.get("code") else start_check.assumed_rejection(graph, graph.nodes[name]),
            )
    for name, index in instances.rejected_rows():
        if _is_approval(graph.nodes[name]):
            yield name, index, start_check.assumed_rejection(graph, graph.nodes[name])


def _is_approval(node: Node) -> bool:
    """Other requests may also offer an option named Reject, which excludes nothing."""
    task_type: Any = node.arguments.get("task_type")
    return task_type in ("ApprovalOperator", "ApprovalFunctionOperator")
