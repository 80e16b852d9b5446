"""What happens after an answer, for the request page. These functions block on the database."""

from __future__ import annotations

import functools
from collections.abc import Mapping
from typing import TYPE_CHECKING

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema.formats import FormatTooNew
from airflow_handoff._store import stages, starts
from airflow_handoff.hitl.guards import forecast
from airflow_handoff.hitl.guards.graph import Graph, UnreadableDag
from airflow_handoff.hitl.presentation.next_steps import Part, describe_forecasts
from airflow_handoff.server.services.lists import approval_keys
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users.identity import resolve_account

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser
    from airflow_handoff.server.services.users.identity import SignedUser


def describe_next_steps(request: StoredRequest, user: BaseUser | SignedUser) -> list[Part]:
    """Return what each option does, or nothing if that cannot be known."""
    forecasts = _read_forecasts(request)
    if request.state is None or not forecasts:
        return []
    account = resolve_account(user)
    shows_names = account is not None and apiserver.may_access(account, "GET", "TASK", request.record.dag_id)
    return describe_forecasts(request.state, forecasts, shows_names=shows_names)


def _read_forecasts(request: StoredRequest) -> Mapping[str, forecast.Forecast]:
    """Return the known effects of the options, in the Dag version with which the task will resume."""
    record = request.record
    if request.state is None or (version_info := starts.read_effective_dag_version(record.ti_id)) is None:
        return {}
    _, _, version, dag_hash = version_info
    try:
        graph = approval_keys.read_graph(record.dag_id, version, dag_hash)
        question = forecast.classify_request(request.state, str(version))
    except (approval_keys.DagVersionNotFound, FormatTooNew, UnreadableDag):
        return {}
    node = graph.nodes.get(record.task_id) if graph else None
    if graph is None or node is None or not forecast.is_predictable(node):
        return {}
    task_states = stages.read_task_states(record, *_list_relevant_tasks(graph, record.task_id))
    return _forecast_options(graph, record.task_id, question, frozenset(task_states.items()))


# A task can have thousands of children. Each version of a Dag has one graph object.
@functools.lru_cache(maxsize=256)
def _list_relevant_tasks(graph: Graph, task_id: str) -> tuple[set[str], set[str]]:
    """Return the tasks whose states matter, and those of which only the request's own item does."""
    node = graph.nodes[task_id]
    own_item_ids = {name for name in node.children if graph.nodes[name].has_same_groups(node)}
    return forecast.list_relevant_tasks(graph, node), own_item_ids


@functools.lru_cache(maxsize=256)
def _forecast_options(
    graph: Graph,
    task_id: str,
    question: forecast.QuestionKind,
    task_states: frozenset[tuple[str, frozenset[str | None]]],
) -> Mapping[str, forecast.Forecast]:
    return forecast.forecast_options(graph, graph.nodes[task_id], question, dict(task_states))
