"""The in-process deployment runs Dags as Airflow does. The other tests in this directory rely on it."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import DAG, task, task_group
from airflow.sdk._shared.secrets_masker import redact
from airflow.sdk.log import mask_secret
from starlette.responses import JSONResponse
from starlette.testclient import TestClient


def trigger(airflow, dag):
    airflow.deploy(dag)
    body = {"dag_run_id": "R", "logical_date": None}
    assert airflow.call("rita", "POST", f"/api/v2/dags/{dag.dag_id}/dagRuns", json=body).is_success


def states(airflow, dag):
    return [ti.state for ti in airflow.task_instances(dag.dag_id)]


@pytest.mark.full
def test_a_task_reads_all_results_of_a_mapped_task(airflow):
    received = []
    with DAG("deployment_mapped") as dag:
        items = task(task_id="items")(lambda: [1, 2, 3])()
        doubled = task(task_id="double")(lambda value: 2 * value).expand(value=items)
        total = task(task_id="total")(lambda values: received.extend([len(values), *values]))(doubled)
        doubled >> EmptyOperator(task_id="first") >> EmptyOperator(task_id="second") >> total
    trigger(airflow, dag)
    airflow.advance(dag.dag_id)
    assert received == [3, 2, 4, 6]


@pytest.mark.full
@pytest.mark.skipif(not hasattr(task_group(lambda: None), "loop"), reason="requires Airflow 3.4")
def test_a_loop_runs_every_iteration(airflow):
    received = []

    @task_group
    def body():
        @task
        def draft(*, loop):
            return loop.index

        task(task_id="read")(lambda value: received.append(value))(draft())

    with DAG("deployment_loop") as dag:
        body.loop(max_iterations=3)
    trigger(airflow, dag)
    airflow.advance(dag.dag_id)
    assert received == [1, 2, 3]


@pytest.mark.full
def test_only_an_unpaused_dag_runs(airflow):
    with DAG("deployment_paused") as dag:
        task(task_id="work")(lambda: None)()
    trigger(airflow, dag)
    path = f"/api/v2/dags/{dag.dag_id}"
    assert airflow.call("rita", "GET", path).json()["is_paused"] is False
    for paused, expected in ((True, None), (False, "success")):
        assert airflow.call("rita", "PATCH", path, json={"is_paused": paused}).is_success
        airflow.advance(dag.dag_id)
        assert states(airflow, dag) == [expected]


@pytest.mark.parametrize(
    ("status", "times", "expected"), [(409, 1, "failed"), (503, 1, "success"), (503, 100, "failed")]
)
def test_a_worker_runs_a_task_only_if_it_may_start(airflow, monkeypatch, status, times, expected):
    calls, errors = [], [TestClient(JSONResponse({"detail": "No."}, status))] * times

    def request(method, url, **arguments):
        server = errors.pop() if errors and url.endswith("/run") else airflow.client
        return server.request(method, url, **arguments)

    monkeypatch.setattr(airflow, "execution_api", SimpleNamespace(request=request))
    with DAG(f"deployment_start_{status}_{times}") as dag:
        task(task_id="work")(lambda: calls.append("work"))()
    trigger(airflow, dag)
    airflow.advance(dag.dag_id)
    assert states(airflow, dag) == [expected]
    assert bool(calls) == (expected == "success")


def test_only_the_worker_that_has_read_a_secret_masks_it(airflow):
    in_workers, in_server = [], set()

    def read_secret():
        in_workers.append(redact("made-up-secret"))
        mask_secret("made-up-secret")
        in_workers.append(redact("made-up-secret"))

    with DAG("deployment_secrets") as dag:
        task(task_id="first")(read_secret)()
        task(task_id="second")(read_secret)()
    trigger(airflow, dag)
    for ti in airflow.schedule(dag.dag_id):
        airflow.execute(ti, before_call=lambda: in_server.add(redact("made-up-secret")))
    assert in_workers == ["made-up-secret", "***"] * 2
    assert in_server == {"made-up-secret"}
