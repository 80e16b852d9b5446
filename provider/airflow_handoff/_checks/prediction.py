"""Predict what each way of ending a request does, for any run of its Dag."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from airflow_handoff._checks import tasks
from airflow_handoff._checks.structure import build_graph
from airflow_handoff._checks.tasks import RequestTask, predict_timeout_action
from airflow_handoff._request.downstream.expansion import list_aligned_tasks
from airflow_handoff._request.parsing.arguments import is_literal, to_string_list
from airflow_handoff.hitl.guards import forecast
from airflow_handoff.hitl.guards.consequences import Consequences, OpenRequest
from airflow_handoff.hitl.guards.decisions import InstanceDecision
from airflow_handoff.hitl.guards.graph import Graph
from airflow_handoff.hitl.guards.rejections import plan_rejection
from airflow_handoff.hitl.question import APPROVE, REJECT
from airflow_handoff.hitl.timeouts import TimeoutAction

if TYPE_CHECKING:
    from airflow.sdk import DAG

    from airflow_handoff._airflow.dagfiles import KeyChain
    from airflow_handoff.hitl.guards.graph import Graph
#: Stands for all options of a request that only collects an answer, or whose options are computed.
ANY_ANSWER = "Any answer"


class Prediction:
    """The outcomes of one request."""

    def __init__(self, graph: Graph, request: RequestTask) -> None:
        self.graph = graph
        self.request = request
        self.node = graph.nodes[request.task_id]
        aligned_ids = list_aligned_tasks(request.task) if self.node.is_mapped else ()
        self.run = OpenRequest(graph, self.node, own_item_ids=aligned_ids)
        self.assumed_branches = self.run.assumed_branches
        self.early_tasks = self.run.early_tasks
        # What the standard provider skips for a mapped request depends on the version of Airflow.
        self._is_known = not (
            request.has_custom_routing or self.node.loop or (request.is_standard and self.node.is_mapped)
        )
        question = forecast.QuestionKind(request.kind, self._list_options(), can_be_revised=False)
        forecasts = forecast.forecast_consequences(self.run, question) if self._is_known else {}
        self.options = {
            option: forecasts.get(option) or self._follow_decision(None) for option in question.options
        }
        action = predict_timeout_action(request)
        #: The options that a timeout chooses.
        self.timeout_options = action.options if action else ()
        #: ``None`` if the request has no deadline.
        self.timeout = self._follow_timeout(action) if action else None

    def _list_options(self) -> tuple[str, ...]:
        if self.request.kind == "approval":
            return (APPROVE, REJECT)
        options = self.request.read_question_argument("options")
        if self.request.kind == "branch" and options and is_literal(options):
            return tuple(to_string_list(options))
        return (ANY_ANSWER,)

    def _follow_decision(self, decision: InstanceDecision | None) -> Consequences:
        if decision is None or not self._is_known:
            return Consequences(uncertain=self.run.downstream_tasks)
        return self.run.follow_decision(decision, plan_rejection(self.graph, self.node.task_id).item_work_ids)

    def _follow_timeout(self, action: TimeoutAction) -> Consequences:
        if action.state:
            return self._follow_decision(InstanceDecision(action.state))
        if len(action.options) == 1 and action.options[0] in self.options:
            return self.options[action.options[0]]
        if action.options and ANY_ANSWER in self.options:
            return self.options[ANY_ANSWER]
        return self._follow_decision(None)


class CheckedDag:
    """A Dag with its requests, and what each of their answers does."""

    def __init__(self, dag: DAG, key_chains: Sequence[KeyChain] = ()) -> None:
        self.tasks = dag.tasks
        self.tasks_by_id = dag.task_dict
        self.key_chains = [chain for chain in key_chains if chain.task.get_dag() is dag]
        self.requests = list(filter(None, map(tasks.read_request, self.tasks)))
        #: Each task with each value that it takes.
        self.inputs = [(task, value) for task in self.tasks for value in tasks.list_inputs(task)]
        self.predictions: list[Prediction] = []
        self.graph: Graph | None = None
        if questions := [request for request in self.requests if request.kind != "callback"]:
            self.graph = build_graph(dag, self.requests)
            self.predictions = [Prediction(self.graph, request) for request in questions]
