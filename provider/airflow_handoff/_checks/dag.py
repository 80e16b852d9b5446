"""The input of the Dag-level checks."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from airflow_handoff._checks import prediction, tasks
from airflow_handoff._checks.structure import build_graph

if TYPE_CHECKING:
    from airflow.sdk import DAG

    from airflow_handoff._airflow.dagfiles import KeyChain
    from airflow_handoff.hitl.guards.graph import Graph


class CheckedDag:
    """A Dag with its requests, and what each of their answers does."""

    def __init__(self, dag: DAG, key_chains: Sequence[KeyChain] = ()) -> None:
        self.tasks = dag.tasks
        self.tasks_by_id = dag.task_dict
        self.key_chains = [chain for chain in key_chains if chain.task.get_dag() is dag]
        self.requests = list(filter(None, map(tasks.read_request, self.tasks)))
        #: Each task with each value that it takes.
        self.inputs = [(task, value) for task in self.tasks for value in tasks.list_inputs(task)]
        self.predictions: list[prediction.Prediction] = []
        self.graph: Graph | None = None
        if questions := [request for request in self.requests if request.kind != "callback"]:
            self.graph = build_graph(dag, self.requests)
            self.predictions = [prediction.Prediction(self.graph, request) for request in questions]
