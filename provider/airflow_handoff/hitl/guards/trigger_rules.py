"""Follow Airflow's trigger rules from some known task states to the possible states of later tasks."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable, Mapping

from airflow_handoff.hitl.guards.graph import Graph, Node

#: The states in which a task may end.
States = frozenset[str]
SUCCESS = frozenset({"success"})
SKIPPED = frozenset({"skipped"})
FAILED = frozenset({"failed"})
UPSTREAM_FAILED = frozenset({"upstream_failed"})
ANY_STATE = SUCCESS | SKIPPED | FAILED | UPSTREAM_FAILED
#: The task is waiting for an answer, or for a parent that is.
PENDING = frozenset({"pending"})
_FAILURES = FAILED | UPSTREAM_FAILED

#: With these trigger rules, a task may start before all its parents have finished.
START_EARLY = ("always", "one_success", "one_done", "one_failed")
MIN_ONE_SUCCESS = "none_failed_min_one_success"
#: With these, a task runs after a skipped parent but not after a failed one. Branches are joined with them.
ACCEPT_SKIPS = ("none_failed", MIN_ONE_SUCCESS)
#: With these, a task handles a failure.
AFTER_FAILURE = ("one_failed", "all_failed")

#: Whether a task runs, given the final states of its parents.
_IS_SATISFIED: dict[str, Callable[[States], object]] = {
    "all_success": lambda states: states <= SUCCESS,
    "all_failed": lambda states: states <= _FAILURES,
    "all_skipped": lambda states: states <= SKIPPED,
    "all_done": lambda states: True,
    "all_done_min_one_success": lambda states: "success" in states and "skipped" not in states,
    "all_done_setup_success": lambda states: "success" in states,
    "always": lambda states: True,
    "none_failed": lambda states: not states & _FAILURES,
    "none_failed_min_one_success": lambda states: "success" in states and not states & _FAILURES,
    "none_skipped": lambda states: "skipped" not in states,
    "one_done": lambda states: states & (SUCCESS | FAILED),
    "one_failed": lambda states: states & _FAILURES,
    "one_success": lambda states: "success" in states,
}


def can_start_early(node: Node) -> bool:
    """Return whether a task can start while one of its parents is unfinished."""
    return node.trigger_rule == "always" or (node.trigger_rule in START_EARLY and len(node.parents) > 1)


def find_stopped_tasks(graph: Graph, known: Mapping[str, States], *, others: States = ANY_STATE) -> set[str]:
    """Return the tasks that cannot succeed, given the *known* states.

    :param others: The states of an unaffected task, and of one that its trigger rule lets run.
    """
    states = dict(known)
    for name, node in graph.nodes.items():
        if name in known or states.keys().isdisjoint(node.parents):
            continue
        parent_ids = list_counted_parents(graph, node)
        result = apply_trigger_rule(node.trigger_rule, [states.get(parent, others) for parent in parent_ids])
        if "success" not in result:
            states[name] = result
    return {name for name, result in states.items() if "success" not in result}


def list_counted_parents(graph: Graph, node: Node) -> Iterable[str]:
    """Return the parents whose states decide whether a task runs. For a teardown, these are its setups."""
    if node.trigger_rule != "all_done_setup_success":
        return node.parents
    return [name for name in node.parents if graph.nodes[name].arguments.get("is_setup")]


def apply_trigger_rule(rule: str, parents: Iterable[States]) -> States:
    """Return what the scheduler may do with a task. ``success`` means that it starts the task."""
    return _apply_to_parents(rule, tuple(parents))


@functools.lru_cache(maxsize=1024)
def _apply_to_parents(rule: str, parents: tuple[States, ...]) -> States:
    if not parents:
        return SUCCESS
    combinations: set[States] = {frozenset()}
    for possible in parents:
        combinations = {combination | {state} for combination in combinations for state in possible}
    return frozenset().union(*(_apply_to_states(rule, combination) for combination in combinations))


def _apply_to_states(rule: str, states: States) -> States:
    if rule not in _IS_SATISFIED:
        return ANY_STATE
    if "pending" in states:
        return _apply_before_all_finish(rule, states - PENDING)
    if _IS_SATISFIED[rule](states):
        return SUCCESS
    if rule in ("all_failed", "all_skipped", "none_skipped", "one_done", "one_failed"):
        return SKIPPED
    if not states & _FAILURES or (rule == "all_done_min_one_success" and "skipped" in states):
        return SKIPPED
    if rule == "all_success" and "skipped" in states:  # The parent that finishes first decides.
        return SKIPPED | UPSTREAM_FAILED
    return UPSTREAM_FAILED


def _apply_before_all_finish(rule: str, finished: States) -> States:
    if rule in START_EARLY:
        return SUCCESS if _IS_SATISFIED[rule](finished) else PENDING
    can_still_run = any(_IS_SATISFIED[rule](finished | {state}) for state in ANY_STATE)
    return PENDING if can_still_run else _apply_to_states(rule, finished)
