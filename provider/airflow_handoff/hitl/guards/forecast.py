"""Predict what an answer does to the downstream tasks, with the rule that the start check applies."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from airflow_handoff.hitl.guards.consequences import (
    Consequences,
    OpenRequest,
    TaskStates,
    is_excluded,
    is_skip_certain,
)
from airflow_handoff.hitl.guards.decisions import InstanceDecision
from airflow_handoff.hitl.guards.graph import Graph, Node
from airflow_handoff.hitl.guards.rejections import RejectionPlan, plan_rejection
from airflow_handoff.hitl.guards.routing import Routing
from airflow_handoff.hitl.guards.trigger_rules import SUCCESS, apply_trigger_rule
from airflow_handoff.hitl.question import APPROVE, REJECT
from airflow_handoff.hitl.state import RequestKind, RequestState
from airflow_handoff.hitl.task_rules import TaskRules

#: A subclass can route as it likes, and these modules have Handoff's own operators for a single question.
_KNOWN_MODULES = ("airflow_handoff.operators.hitl", "airflow_handoff.operators.taskflow")


class QuestionKind(NamedTuple):
    """The parts of a request that its routing depends on.

    :param can_be_revised: Whether every rejection leads to another round instead of deciding the request.
    :param resolved_rules: The routing of an open request, which replaces that of the serialized task.
    """

    kind: RequestKind
    options: tuple[str, ...]
    can_be_revised: bool
    resolved_rules: TaskRules | None = None


def classify_request(state: RequestState, dag_version_id: str) -> QuestionKind:
    """Return what the routing of an open request depends on.

    :param dag_version_id: The version with which the task will resume. It may route differently.
    """
    can_be_revised = state.rounds_left > 0 and not state.offers_final_rejection
    resolved_rules = None
    if state.routing is not None and state.routing_dag_version == dag_version_id:
        resolved_rules = TaskRules.parse(state.routing)
    return QuestionKind(state.kind, tuple(state.question.options), can_be_revised, resolved_rules)


class Forecast(NamedTuple):
    """The effect of one option on the direct downstream tasks that have not started.

    :param is_conditional: Whether one of the *continued* tasks also depends on another task or item.
    :param fails: Whether the deciding task fails.
    :param is_summarized: Whether the *continued* tasks are summaries, which decide from several answers.
    """

    continued: tuple[str, ...] = ()
    skipped: tuple[str, ...] = ()
    is_conditional: bool = False
    fails: bool = False
    is_summarized: bool = False


def is_predictable(node: Node) -> bool:
    """Return whether the routing of a task follows from its arguments."""
    return node.arguments.get("_task_module") in _KNOWN_MODULES and not node.loop


def forecast_options(
    graph: Graph, node: Node, question: QuestionKind, task_states: Mapping[str, Collection[str | None]]
) -> dict[str, Forecast]:
    """Return the effect of each option for which it is known, if that option decides the request.

    :param task_states: The states of each task's instances. It may omit a task that has none but ``None``.
    """
    started_ids = {name for name in node.children if None not in task_states.get(name, (None,))}
    children = [
        child
        for child in map(graph.nodes.__getitem__, sorted(node.children - started_ids))
        if child.trigger_rule != "always" and not child.arguments.get("is_teardown")
    ]
    conditional_ids = {child.task_id for child in children if _depends_on_others(node, child, task_states)}
    forecasts = {}
    for option, decision in simulate_decisions(graph, node, question).items():
        fails = decision.state == "failed"
        continued = []
        skipped = []
        for child in children:
            if is_excluded(graph, node, child, decision):
                if is_skip_certain(node, child, decision):
                    skipped.append(child.task_id)
            elif apply_trigger_rule(child.trigger_rule, [frozenset({str(decision.state)})]) == SUCCESS:
                continued.append(child.task_id)
        forecasts[option] = Forecast(
            tuple(continued),
            tuple(skipped),
            is_conditional=not conditional_ids.isdisjoint(continued),
            fails=fails,
            is_summarized={graph.nodes[name].kind for name in continued} == {"summary"},
        )
    return forecasts


def forecast_consequences(run: OpenRequest, question: QuestionKind) -> dict[str, Consequences]:
    """Extend :func:`forecast_options` to the downstream tasks at any distance."""
    decisions = simulate_decisions(run.graph, run.node, question)
    stopped_ids = {REJECT: plan_rejection(run.graph, run.node.task_id).item_work_ids}
    return {
        option: run.follow_decision(decision, stopped_ids.get(option, ()))
        for option, decision in decisions.items()
    }


def _depends_on_others(node: Node, child: Node, task_states: Mapping[str, Collection[str | None]]) -> bool:
    if node.is_mapped and not (child.has_same_groups(node) and not node.arguments.get("_is_mapped")):
        return True
    return len(child.parents) > 1 and any(
        set(task_states.get(name, ())) != {"success"} for name in child.parents - {node.task_id}
    )


def simulate_decisions(graph: Graph, node: Node, question: QuestionKind) -> dict[str, InstanceDecision]:
    """Return the record that each option would leave."""
    options = question.options
    if question.kind not in ("approval", "branch"):
        return dict.fromkeys(options, InstanceDecision("success"))
    rules = question.resolved_rules or node.rules
    if not rules.is_routing_known:
        return {}
    if question.kind == "approval":
        return _simulate_approval(graph, node, question)
    mapping = dict(rules.options_mapping)
    branches = {option: node.find_branch_tasks(mapping.get(option, option)) for option in options}
    return {option: _follow_branch(graph, node, branch) for option, branch in branches.items() if branch}


def _simulate_approval(graph: Graph, node: Node, question: QuestionKind) -> dict[str, InstanceDecision]:
    plan = plan_rejection(graph, node.task_id)
    if question.resolved_rules:
        plan = RejectionPlan(graph, node, question.resolved_rules)
    if plan.has_branch and not plan.branch_ids:
        return {}
    routing = Routing(frozenset(plan.branch_ids), reject_policy="all") if plan.has_branch else None
    decisions = {APPROVE: InstanceDecision("success", routing)}
    if not question.can_be_revised:
        decisions[REJECT] = plan.decision
    return decisions


def _follow_branch(graph: Graph, node: Node, branch: Sequence[str]) -> InstanceDecision:
    """Exclude the other children, except for the joins downstream of the branch."""
    excluded_ids = node.children - graph.add_downstream(branch)
    return InstanceDecision("success", Routing(excluded_ids, reject_policy="all"))


class BlockedWork(NamedTuple):
    """Tasks that cannot run, each after its parents.

    :param failed: The tasks whose failure stops them. If there are none, they have ended without running.
    :param suspects: If a failure has stopped them although none is known, the tasks before them. The states
        of a mapped request's run omit the other items, one of which may have failed.
    """

    tasks: tuple[str, ...]
    failed: tuple[str, ...]
    suspects: frozenset[str] = frozenset()


def find_blocked_work(run: OpenRequest, task_states: TaskStates, *, may_fail: bool) -> BlockedWork | None:
    """Return the tasks that a failure stops, or else the request's children if none of them can start.

    In ``[tests, ask] >> deploy``, no answer can start ``deploy`` once ``tests`` has failed.

    :param may_fail: Whether an answer can fail the request's task, which some trigger rules wait for.
    """
    graph = run.graph
    downstream_ids = graph.find_relatives(run.node.task_id, upstream=False)
    # In a paused Dag, the scheduler has not applied the trigger rules.
    stopped_ids = set(run.follow_decision(InstanceDecision("success")).stopped)
    if may_fail:
        after_failure = run.follow_decision(InstanceDecision("failed"))
        stopped_ids -= {*after_failure.running, *after_failure.uncertain}
    stopped_ids |= _filter_by_state(task_states, {"upstream_failed"}) & downstream_ids
    if failed_ids := _find_causes(graph, stopped_ids, task_states):
        return BlockedWork(
            tuple(name for name in graph.nodes if name in stopped_ids), tuple(sorted(failed_ids))
        )
    # A branch may well skip only some of them.
    children = run.node.children
    if children and children <= _filter_by_state(task_states, {"skipped", "upstream_failed"}):
        suspects = [graph.find_relatives(name, upstream=True) for name in children & stopped_ids]
        return BlockedWork(tuple(sorted(children)), failed=(), suspects=frozenset().union(*suspects))
    return None


def _filter_by_state(task_states: TaskStates, states: set[str]) -> set[str]:
    """Return the tasks whose instances all have one of these states."""
    return {name for name, actual in task_states.items() if actual and states.issuperset(actual)}


def _find_causes(graph: Graph, stopped_ids: set[str], task_states: TaskStates) -> set[str]:
    """Follow the tasks that did not run back to those that have failed."""
    visited_ids = set(stopped_ids)
    unvisited = list(stopped_ids)
    while unvisited:
        for name in graph.nodes[unvisited.pop()].parents - visited_ids:
            visited_ids.add(name)
            states = task_states.get(name, (None,))
            if "upstream_failed" in states or None in states:
                unvisited.append(name)
    return {name for name in visited_ids if "failed" in task_states.get(name, ())}
