"""With teams, a program reads the same secrets as a Python task."""

from __future__ import annotations

import json

import pytest
from dev.stack import NEWEST
from tests.system.teams import TwoTeams

PROGRAM = """
from airflow_handoff_sdk import task

def read(ctx):
    return [[ctx.connection(name).host, ctx.variables.get(name)] for name in ("warehouse", "mail")]

task("teams", "stub")(read)
task("teams", "runtime")(read)
"""
DAG = """
from airflow.sdk import DAG, Connection, Variable, task

with DAG("teams", schedule=None):
    @task
    def python():
        return [[Connection.get(name).host, Variable.get(name)] for name in ("warehouse", "mail")]

    @task.stub(queue="programs")
    def stub(): ...

    @task.runtime("programs")
    def runtime(): ...

    python(), stub(), runtime()
"""


@pytest.mark.full
@pytest.mark.needs("postgresql")
def test_programs_read_the_secrets_of_their_team(tmp_path):
    """The Dag belongs to ``team-a``, which has its own warehouse but shares the mail server."""
    (tmp_path / "dags").mkdir()
    (tmp_path / "dags" / "teams.py").write_text(DAG)
    (tmp_path / "program.py").write_text(PROGRAM)
    coordinator = {
        "classpath": "airflow_handoff.coordinators.PythonCoordinator",
        "kwargs": {"module": str(tmp_path / "program.py")},
    }
    env = {
        "AIRFLOW__SDK__COORDINATORS": json.dumps({"programs": coordinator}),
        "AIRFLOW__SDK__QUEUE_TO_COORDINATOR": json.dumps({"programs": "programs"}),
    }
    owners = {
        "WAREHOUSE": "shared",
        "_TEAM-A___WAREHOUSE": "own",
        "MAIL": "shared",
        "_TEAM-B___MAIL": "other",
    }
    for name, owner in owners.items():
        env[f"AIRFLOW_CONN_{name}"] = f"generic://{owner}"
        env[f"AIRFLOW_VAR_{name}"] = owner
    task_ids = ("python", "stub", "runtime")
    users = {"admin": "admin"}
    with TwoTeams(NEWEST, tmp_path / "dags", users=users, env=env, database="postgresql") as airflow:
        airflow.wait_dag("teams")
        run_id = airflow.trigger("teams")
        airflow.wait_tasks("teams", run_id, dict.fromkeys(task_ids, "success"))
        results = {task_id: airflow.xcom("teams", run_id, task_id) for task_id in task_ids}
    assert results == {task_id: [["own", "own"], ["shared", "shared"]] for task_id in task_ids}
