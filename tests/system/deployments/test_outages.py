"""Requests keep their votes, and non-Python tasks their retries, while the API server is down."""

from __future__ import annotations

import json
import os
import signal

import pytest
from dev.stack import ROOT, Stack
from tests.chaos import outages

PROGRAM = """
import os, pathlib, time
from airflow_handoff_sdk import task

def work(ctx):
    if ctx.try_number == 1:
        pathlib.Path(__file__).with_name(ctx.task_id + ".pid").write_text(f"{os.getpid()}\\n")
        time.sleep(600)
    return ctx.try_number

task("outage", "stub")(work)
task("outage", "runtime")(work)
"""
DAG = """
from datetime import timedelta
from airflow.sdk import DAG, task
from airflow_handoff.operators.runtime import ExternalRuntimeOperator

with DAG("outage", default_args={{"retries": 1, "retry_delay": timedelta(0)}}):
    @task.stub(queue="program")
    def stub(): ...

    stub()
    ExternalRuntimeOperator(task_id="runtime", runtime={classpath!r}, runtime_kwargs={kwargs!r})
"""
TASKS = ("stub", "runtime")


@pytest.mark.full
def test_a_program_that_is_killed_during_an_outage_is_retried(tmp_path):
    """The server is back in time for any call that follows the report of the retry."""
    program = tmp_path / "program.py"
    program.write_text(PROGRAM)
    coordinator = {
        "classpath": "airflow_handoff.coordinators.PythonCoordinator",
        "kwargs": {"module": str(program)},
    }
    (tmp_path / "dags").mkdir()
    (tmp_path / "dags/outage.py").write_text(DAG.format(**coordinator))
    settings = {
        "AIRFLOW__SDK__COORDINATORS": json.dumps({"program": coordinator}),
        "AIRFLOW__SDK__QUEUE_TO_COORDINATOR": json.dumps({"program": "program"}),
        "AIRFLOW__WORKERS__MIN_HEARTBEAT_INTERVAL": "200",
        "AIRFLOW__WORKERS__EXECUTION_API_RETRIES": "4",
        "AIRFLOW__WORKERS__EXECUTION_API_RETRY_WAIT_MIN": "8",
        "AIRFLOW__WORKERS__EXECUTION_API_RETRY_WAIT_MAX": "8",
    }
    pid_files = [tmp_path / f"{task_id}.pid" for task_id in TASKS]
    with Stack("3.4", tmp_path / "dags", database="postgresql", env=settings) as stack:
        run_id = stack.trigger("outage")
        stack.until("both programs", lambda: all(file.exists() and file.read_text() for file in pid_files))
        stack.stop("api-server")
        for file in pid_files:
            os.kill(int(file.read_text()), signal.SIGKILL)
        log = stack.home / "scheduler.log"
        stack.until("the report to fail", lambda: "Failed to update the task state" in log.read_text())
        stack.start("api-server")
        stack.wait_healthy()
        assert stack.wait_run("outage", run_id) == "success"
        assert [stack.xcom("outage", run_id, task_id) for task_id in TASKS] == [2, 2]


@pytest.mark.full
@pytest.mark.parametrize(
    ("version", "executor"),
    [
        ("3.4", "LocalExecutor"),
        pytest.param("3.4", "CeleryExecutor", marks=pytest.mark.needs("redis-server")),
        ("3.1", "LocalExecutor"),
    ],
)
def test_requests_survive_an_outage_in_which_the_schedulers_restart(version, executor):
    """A request whose deadline passes meanwhile fails, and so does one of the standard provider."""
    users = {"admin": "admin", "ada": "user", "bob": "user"}
    options = {"database": "postgresql", "executor": executor, "users": users, "dag_files": ["outage.py"]}
    stack = Stack(version, ROOT / "tests/chaos/dags", env=outages.SETTINGS, **options)
    stack.has_second_scheduler = True
    with stack:
        outages.survive(stack, "run", seconds=180)
