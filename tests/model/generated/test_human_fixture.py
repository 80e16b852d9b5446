"""The ``human`` fixture ends each generated Dag as the deployment does."""

from __future__ import annotations

import json
import os
import subprocess
import sys

import pytest
from dev.deployment import SUSPENDED
from tests.model.fixture_runs import GeneratedDag


def run_in_deployment(airflow, seed):
    generated = GeneratedDag(seed)
    dag_id = generated.dag.dag_id
    airflow.deploy(generated.dag)
    airflow.call(
        "rita", "POST", f"/api/v2/dags/{dag_id}/dagRuns", json={"dag_run_id": "R", "logical_date": None}
    )
    while True:
        airflow.advance(dag_id)
        instances = airflow.task_instances(dag_id)
        waiting = next((ti for ti in instances if ti.state in SUSPENDED), None)
        if waiting is None:
            return [[ti.task_id, ti.map_index, ti.state] for ti in instances]
        path = f"/handoff/v1/dags/{dag_id}/runs/R/answer/{waiting.task_id}?map_index={waiting.map_index}"
        option = generated.answers[waiting.task_id, waiting.map_index]
        airflow.call("ada", "POST", path, json={"options": [option]}).raise_for_status()


@pytest.mark.parametrize("seeds", [range(3), pytest.param(range(3, 20), marks=pytest.mark.full)], ids=str)
def test_task_states_equal_those_of_the_deployment(airflow, tmp_path, seeds):
    output = tmp_path / "states.json"
    environment = {name: value for name, value in os.environ.items() if not name.startswith("AIRFLOW__")}
    command = [sys.executable, "-m", "tests.model.fixture_runs", output, *map(str, seeds)]
    subprocess.run(command, env=environment, check=True)
    expected = {str(seed): run_in_deployment(airflow, seed) for seed in seeds}
    assert json.loads(output.read_text()) == expected
    assert {"success", "skipped"} <= {state for tasks in expected.values() for *_, state in tasks}
