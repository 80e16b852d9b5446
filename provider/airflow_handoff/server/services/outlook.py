"""The tasks after an open request, as far as one reader may know them. This blocks on the database."""

from __future__ import annotations

import functools
from collections.abc import Collection, Mapping
from typing import NamedTuple

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema.formats import FormatTooNew
from airflow_handoff._store import stages, starts
from airflow_handoff.hitl.guards import forecast
from airflow_handoff.hitl.guards.consequences import Consequences, OpenRequest, TaskStates
from airflow_handoff.hitl.guards.forecast import BlockedWork, find_blocked_work
from airflow_handoff.hitl.guards.graph import Graph, Node, UnreadableDag, cache_on_graph
from airflow_handoff.hitl.guards.trigger_rules import MIN_ONE_SUCCESS
from airflow_handoff.hitl.presentation.next_steps import Survivors
from airflow_handoff.hitl.presentation.text import humanize_id
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.tasks import graphs
from airflow_handoff.server.services.tasks.starts import find_denial_after_edit, may_be_edited
from airflow_handoff.server.services.users.identity import AnyUser, resolve_account


class EditProblem(NamedTuple):
    """What an edit of the Dag does to an open request.

    :param reason: A clause that follows "because".
    """

    reason: str
    remedy: str


class Prediction(NamedTuple):
    """What is known about the rest of a run.

    :param forecasts: The effect of each option on the direct downstream tasks.
    :param unaffected: The downstream tasks that run after every answer.
    :param survivors: For each option, the later tasks that run although it stops the tasks before them.
    :param edit_problem: Why the tasks that need the request cannot run after an edit of the Dag.
    """

    forecasts: Mapping[str, forecast.Forecast]
    unaffected: tuple[str, ...] = ()
    blocked: BlockedWork | None = None
    survivors: Mapping[str, Survivors] | None = None
    edit_problem: EditProblem | None = None
    #: The name that approvers see for each task.
    step_names: Mapping[str, str] = {}


class Outlook:
    """The lookups that the parts of one request page share."""

    def __init__(self, request: StoredRequest, reader: AnyUser) -> None:
        self._request = request
        self._reader = reader

    def may_read(self, entity: apiserver.Entity) -> bool:
        """Return whether the reader may see this part of the Dag."""
        account = resolve_account(self._reader)
        return account is not None and apiserver.may_access(
            account, "GET", entity, self._request.record.dag_id
        )

    @functools.cached_property
    def prediction(self) -> Prediction:
        """The prediction for the Dag version with which the task will resume."""
        record = self._request.record
        state = self._request.state
        if state is None or (version_info := starts.read_effective_dag_version(record.ti_id)) is None:
            return Prediction({})
        version = version_info.version_id
        try:
            graph = graphs.read_graph(record.dag_id, version, version_info.dag_hash)
            question = forecast.classify_request(state, str(version))
        except (graphs.DagVersionNotFound, FormatTooNew, UnreadableDag):
            return Prediction({})
        if graph is None or record.task_id not in graph.nodes or graph.nodes[record.task_id].loop:
            return Prediction({})
        task_states = stages.read_task_states(record, *_list_relevant_tasks(graph, record.task_id))
        node = graph.nodes[record.task_id]
        if may_be_edited(version_info, record) and (parent_id := _find_skipped_parent(node, task_states)):
            reason = f"this request now needs the skipped task {parent_id}, so Airflow will skip it too"
            remedy = (
                f"The Dag's owner can clear the task that skipped {parent_id} with Downstream, to ask again."
            )
            return Prediction({}, edit_problem=EditProblem(reason, remedy))
        if denial := find_denial_after_edit(version_info, graph, record):
            remedy = (
                "The Dag's owner can follow the note of a task that is stopped. An answer is still accepted."
            )
            return Prediction({}, edit_problem=EditProblem(denial.reason, remedy))
        return predict_run(graph, record.task_id, question, frozenset(task_states.items()))

    @property
    def has_blocked_work(self) -> bool:
        """Whether later tasks cannot run, and the reader may know them."""
        return self.prediction.blocked is not None and self.may_read("TASK_INSTANCE")

    @property
    def blocked_work(self) -> BlockedWork | None:
        """The later tasks that cannot run, if the reader may know them."""
        blocked = self.prediction.blocked
        if blocked is None or not self.has_blocked_work:
            return None
        if not blocked.suspects:
            return blocked
        failed_names = [
            f"{task_id}[{map_index}]" if map_index >= 0 else task_id
            for task_id, map_index in stages.read_failed_instances(self._request.record)
            if task_id in blocked.suspects
        ]
        return blocked._replace(failed=tuple(failed_names))


def _find_skipped_parent(node: Node, task_states: TaskStates) -> str | None:
    """Return a skipped parent that a request needs. Airflow applies its trigger rule again on resuming."""
    if node.trigger_rule != "all_success":
        return None
    return next(
        (name for name in sorted(node.parents) if set(task_states.get(name, ())) == {"skipped"}), None
    )


@cache_on_graph(max_entries=8)  # A task can have thousands of children.
def _list_relevant_tasks(graph: Graph, task_id: str) -> tuple[set[str], set[str]]:
    """Return the tasks whose states matter, and those of which only the request's own item does."""
    node = graph.nodes[task_id]
    task_ids = set(graph.nodes) if node.children else set()
    return task_ids, {name for name in task_ids if graph.nodes[name].has_same_groups(node)}


@cache_on_graph(max_entries=8)
def predict_run(
    graph: Graph,
    task_id: str,
    question: forecast.QuestionKind,
    known_states: frozenset[tuple[str, frozenset[str | None]]],
) -> Prediction:
    """Predict the tasks after a request from the states of the run's tasks."""
    node = graph.nodes[task_id]
    task_states = dict(known_states)
    run = OpenRequest(graph, node, task_states, node.rules.aligned_tasks)
    if not forecast.is_predictable(node):
        return Prediction(
            {}, blocked=find_blocked_work(run, task_states, may_fail=True), step_names=name_steps(graph)
        )
    consequences = forecast.forecast_consequences(run, question)
    is_complete = len(consequences) == len(question.options)
    may_fail = not is_complete or any(outcome.state == "failed" for outcome in consequences.values())
    running = [set(outcome.running) for outcome in consequences.values()]
    always_running = set.intersection(*running) if is_complete else set()
    forecasts = forecast.forecast_options(graph, node, question, task_states)
    survivors = {
        option: _find_survivors(graph, outcome, forecasts[option], always_running)
        for option, outcome in consequences.items()
    }
    if node.is_mapped:  # Most tasks after it are uncertain, only because they depend on the other items.
        survivors = {
            option: tasks._replace(
                possible=tuple(name for name in tasks.possible if _ignores_item(graph.nodes[name]))
            )
            for option, tasks in survivors.items()
        }
    unaffected = tuple(name for name in run.downstream_tasks if name in always_running)
    blocked = find_blocked_work(run, task_states, may_fail=may_fail)
    return Prediction(forecasts, unaffected, blocked, survivors, step_names=name_steps(graph))


def _ignores_item(task: Node) -> bool:
    """Return whether a task after a mapped request may do something although this item is rejected."""
    is_shared_join = task.trigger_rule == MIN_ONE_SUCCESS and not task.is_mapped
    accepts_skips = is_shared_join or task.trigger_rule in ("none_failed", "all_done")
    return accepts_skips and not task.arguments.get("_is_empty")


@cache_on_graph(max_entries=1)
def name_steps(graph: Graph) -> dict[str, str]:
    """Return the display name of each task, or else its ID in words."""
    step_names = {}
    for task_id, node in graph.nodes.items():
        name = node.arguments.get("_task_display_name") or node.arguments.get("task_display_name")
        step_names[task_id] = humanize_id(task_id) if name in (None, task_id) else str(name)
    return step_names


def _find_survivors(
    graph: Graph, outcome: Consequences, direct_effect: forecast.Forecast, always_running: Collection[str]
) -> Survivors:
    """Return the tasks that run although an answer has stopped the tasks before them."""
    if not (direct_effect.skipped or direct_effect.fails):
        return Survivors()
    expected_ids = {*always_running, *direct_effect.continued}
    expected_ids.update(*(graph.find_relatives(name, upstream=False) for name in direct_effect.continued))
    return Survivors(
        tuple(name for name in outcome.running if name not in expected_ids),
        tuple(name for name in outcome.uncertain if name not in expected_ids),
    )
