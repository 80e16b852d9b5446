"""The process that forks tasks loads Handoff once, and no other process does."""

from __future__ import annotations

import json
import multiprocessing
import os
import subprocess
import sys
from pathlib import Path

import pytest

from airflow_handoff.compat.executors import is_scheduler_with_local_executor

ROOT = Path(__file__).parents[2]
#: A scheduler loads the plugins when it creates its job.
SCHEDULER = """
import json, sys
sys.argv = ["airflow", "scheduler"]
{before}
from airflow.jobs.job import Job
Job()
from airflow.plugins_manager import get_plugin_info
from airflow.providers.standard.exceptions import HITLTimeoutError
assert "handoff" in [plugin["name"] for plugin in get_plugin_info(["macros"])]
if errors := sys.modules.get("airflow_handoff._request.errors"):
    assert issubclass(errors.HumanTimeout, HITLTimeoutError), "An import cycle has selected the fallbacks."
print(json.dumps("airflow_handoff._kinds.function_requests" in sys.modules))
"""
FORK_SERVER = """
import json, multiprocessing, sys
from concurrent.futures import ProcessPoolExecutor
sys.argv = ["airflow", "scheduler"]
multiprocessing.set_start_method("forkserver")
multiprocessing.set_forkserver_preload(["wave"])
from airflow.jobs.job import Job
Job()
with ProcessPoolExecutor(1) as worker:
    modules = worker.submit(eval, "list(__import__('sys').modules)").result()
    from airflow.plugins_manager import get_plugin_info
    plugins = [plugin["name"] for plugin in worker.submit(get_plugin_info, ["macros"]).result()]
print(json.dumps([modules, plugins]))
"""
SIDE_EFFECTS = """
import json, logging, os, signal, sys, warnings
import psutil
import airflow.jobs.scheduler_job_runner, airflow.sdk.execution_time.task_runner

def describe_process():
    process = psutil.Process()
    return {
        "threads": process.num_threads(),
        "descriptors": process.num_fds(),
        "children": len(process.children()),
        "environment": dict(os.environ),
        "path": list(sys.path),
        "signals": [repr(signal.getsignal(number)) for number in signal.valid_signals()],
        "warnings": repr(warnings.filters),
        "log handlers": repr(logging.root.handlers),
        "pandas": "pandas" in sys.modules,
    }

before = describe_process()
import airflow_handoff.preload
print(json.dumps([before, describe_process()]))
"""
APPROVALS = """
import json, runpy, sys
import airflow_handoff.preload
from airflow_handoff.hitl.state import RequestState
from dev.harness import build_event, mock_supervisor

assert RequestState.__pydantic_complete__
before = set(sys.modules)
for name in ("handoff_approval", "handoff_result"):
    review = runpy.run_path(f"benchmarks/approval_dags/{name}.py")["dag"].get_task("review")
    for option in ("Approve", "Reject"):
        with mock_supervisor() as driver:
            driver.resume(review, driver.start(review), build_event(option))
            assert driver.supervisor.xcom("review", "handoff")["outcome"] in ("approved", "rejected")
print(json.dumps([name for name in set(sys.modules) - before if name.startswith("airflow_handoff")]))
"""


def run_program(program, **settings):
    """Return the JSON that a new interpreter prints last, and all of its output."""
    env = os.environ | {f"AIRFLOW__CORE__{name.upper()}": value for name, value in settings.items()}
    command = [sys.executable, "-c", program]
    done = subprocess.run(command, cwd=ROOT, env=env, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout.splitlines()[-1]), done.stdout + done.stderr


@pytest.mark.parametrize(
    ("command", "executor", "preloads"),
    [
        ("scheduler --daemon", "LocalExecutor", True),
        ("scheduler", "CeleryExecutor,airflow.executors.local_executor.LocalExecutor", True),
        ("scheduler", "CeleryExecutor", False),
        ("api-server", "LocalExecutor", False),
        ("dags test scheduler", "LocalExecutor", False),
        ("", "LocalExecutor", False),
    ],
)
def test_only_a_scheduler_with_local_executor_preloads(monkeypatch, command, executor, preloads):
    """Other processes fork no tasks."""
    monkeypatch.setattr(sys, "argv", ["airflow", *command.split()])
    monkeypatch.setenv("AIRFLOW__CORE__EXECUTOR", executor)
    monkeypatch.setattr(multiprocessing, "parent_process", lambda: None)
    assert is_scheduler_with_local_executor() is preloads


def test_a_worker_that_was_not_forked_does_not_preload(monkeypatch):
    """On Python 3.14, each task of every Dag loads the plugin itself, with the scheduler's arguments."""
    monkeypatch.setattr(sys, "argv", ["airflow", "scheduler"])
    monkeypatch.setenv("AIRFLOW__CORE__EXECUTOR", "LocalExecutor")
    monkeypatch.setattr(multiprocessing, "parent_process", multiprocessing.current_process)
    assert not is_scheduler_with_local_executor()


@pytest.mark.slow
@pytest.mark.compat
@pytest.mark.parametrize("is_lazy", ["True", pytest.param("False", marks=pytest.mark.full)])
def test_the_plugin_preloads_in_a_scheduler(is_lazy):
    """Without lazy loading, that happens while Airflow itself is being imported."""
    program = SCHEDULER.format(before="")
    is_loaded, output = run_program(program, executor="LocalExecutor", lazy_load_plugins=is_lazy)
    assert is_loaded
    assert "Could not preload" not in output


@pytest.mark.slow
@pytest.mark.parametrize("is_lazy", ["True", pytest.param("False", marks=pytest.mark.full)])
def test_the_workers_of_a_fork_server_are_preloaded(is_lazy):
    """That is the default on Python 3.14. They keep the modules that the site has configured."""
    (modules, plugins), _ = run_program(FORK_SERVER, executor="LocalExecutor", lazy_load_plugins=is_lazy)
    assert {"wave", "airflow_handoff._kinds.function_requests"} <= set(modules)
    assert "handoff" in plugins


@pytest.mark.slow
def test_an_unknown_fork_server_is_logged_and_keeps_the_plugin():
    """Its list of modules is private, so another Python can lack it."""
    before = (
        "import multiprocessing.forkserver; multiprocessing.set_start_method('forkserver'); "
        "del multiprocessing.forkserver._forkserver._preload_modules"
    )
    _, output = run_program(SCHEDULER.format(before=before), executor="LocalExecutor")
    assert "Could not preload" in output


@pytest.mark.slow
def test_a_failed_preload_is_logged_and_keeps_the_plugin():
    """The tasks of other Dags must still run."""
    program = SCHEDULER.format(before='sys.modules["airflow_handoff._request.session"] = None')
    is_loaded, output = run_program(program, executor="LocalExecutor")
    assert not is_loaded
    assert "Could not preload" in output


@pytest.mark.slow
def test_preloading_leaves_the_process_as_it_was():
    """The tasks of every Dag inherit it."""
    (before, after), _ = run_program(SIDE_EFFECTS)
    assert after == before


@pytest.mark.slow
def test_a_preloaded_approval_imports_nothing_more():
    """If this fails, add the module to ``_preloading.py``."""
    modules, _ = run_program(APPROVALS)
    assert modules == []
