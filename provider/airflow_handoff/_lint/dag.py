"""The input of the Dag-level checks."""

from __future__ import annotations

from typing import TYPE_CHECKING

from airflow_handoff._lint import prediction, tasks
from airflow_handoff._lint.structure import build_graph

if TYPE_CHECKING:
    from airflow.sdk import DAG


class CheckedDag:
    """A Dag with its requests, and what each of their answers does."""

    def __init__(self, dag: DAG) -> None:
        self.tasks = dag.tasks
        self.requests = list(filter(None, map(tasks.read_request, self.tasks)))
        #: Each task with each value that it takes.
        self.inputs = [(task, value) for task in self.tasks for value in tasks.list_inputs(task)]
        self.predictions: list[prediction.Prediction] = []
        if questions := [request for request in self.requests if request.kind != "callback"]:
            graph = build_graph(dag, self.requests)
            self.predictions = [prediction.Prediction(graph, request) for request in questions]
