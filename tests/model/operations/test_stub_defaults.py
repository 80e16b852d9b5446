"""The API server reads the defaults of a stub's signature from the stored Dag file."""

from __future__ import annotations

import json
import runpy
import uuid

import pytest
from airflow.api_fastapi.execution_api.app import _jwt_generator
from airflow.models import TaskInstance
from airflow.utils.session import create_session

from airflow_handoff._supervisor.limits import read_task_options
from airflow_handoff.compat.versions import HAS_COORDINATORS

pytestmark = [
    pytest.mark.versioned,
    pytest.mark.skipif(not HAS_COORDINATORS, reason="stubs run from Airflow 3.3 on"),
]

SOURCE = """
from airflow.sdk import DAG, dag, task

@dag(dag_id="{dag_id}")
def cleanup():
    @task.stub
    def purge(days=DAYS, *, dry_run={dry_run}):
        "Delete old rows."

    @task.stub
    def load(rows=None): ...

    @task.stub
    def twice(limit=1, same=0): ...

    purge()
    load(twice())

    @task.stub
    def twice(limit=2, same=0): ...

@task.stub
def purge(unrelated=1): ...

DAYS = 30
built = cleanup()
"""


@pytest.fixture
def deploy(airflow, tmp_path):
    """A function that stores the Dag file, and returns the task instances of its only run by task ID."""
    dag_id, path = f"stubs_{uuid.uuid4().hex}", tmp_path / "cleanup.py"

    def deploy(dry_run):
        path.write_text(SOURCE.format(dag_id=dag_id, dry_run=dry_run))
        dag = runpy.run_path(str(path))["built"]
        dag.fileloc = str(path)
        airflow.deploy(dag)
        if not airflow.task_instances(dag_id):
            body = {"dag_run_id": "R", "logical_date": None}
            airflow.call("admin", "POST", f"/api/v2/dags/{dag_id}/dagRuns", json=body).raise_for_status()
        return {ti.task_id: ti for ti in airflow.task_instances(dag_id)}

    return deploy


def read_defaults(instances):
    return {task_id: read_task_options(str(ti.id)).defaults for task_id, ti in instances.items()}


def test_only_defaults_that_the_call_leaves_out_are_read(deploy):
    assert read_defaults(deploy(True)) == {
        "purge": {"days": "DAYS", "dry_run": "True"},
        "load": {},
        "twice": {"limit": None, "same": "0"},
    }


def test_an_edited_default_applies_although_the_serialized_dag_is_the_same(deploy):
    assert read_defaults(deploy(False))["purge"]["dry_run"] == "False"
    assert read_defaults(deploy(True))["purge"]["dry_run"] == "True"


@pytest.mark.parametrize("asks", [True, False])
def test_the_start_has_the_options_only_if_the_worker_asks(airflow, deploy, asks):
    ti = deploy(True)["purge"]
    with create_session(scoped=False) as session:
        session.get(TaskInstance, ti.id).state = "queued"
    token = _jwt_generator().generate({"sub": str(ti.id), "scope": "execution"})
    headers = {"Authorization": f"Bearer {token}"} | ({"handoff-task-details": "true"} if asks else {})
    body = {
        "state": "running",
        "hostname": "h",
        "unixname": "u",
        "pid": 1,
        "start_date": "2027-01-01T00:00:00Z",
    }
    reply = airflow.execution_api.patch(f"/execution/task-instances/{ti.id}/run", json=body, headers=headers)
    options = [json.loads(variable["value"]) for variable in reply.json()["variables"]]
    assert [one["defaults"]["dry_run"] for one in options] == (["True"] if asks else [])
