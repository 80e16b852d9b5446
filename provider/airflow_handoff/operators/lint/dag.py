"""Check a whole parsed Dag."""

from __future__ import annotations

from typing import TYPE_CHECKING

from airflow_handoff.operators.lint import prediction, table, tasks
from airflow_handoff.operators.lint.structure import build_graph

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

    def list_findings(self) -> list[table.Finding]:
        """Return the findings that no task silences."""
        findings: list[table.Finding] = []
        for check in table.CHECKS:
            if check.check_dag:
                findings += check.build_findings(check.check_dag(self))
        for request in self.requests:
            findings += table.check_request(request)
        return list(dict.fromkeys(findings))
