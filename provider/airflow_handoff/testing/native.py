"""Whole Dags of a program, for a run in this process: each task stands for the program that defines it."""

from __future__ import annotations

import inspect
import json
import os
import subprocess
import sys
from collections.abc import Mapping
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any

from airflow_handoff._airflow.inprocess import DagFileUnreadable
from airflow_handoff._airflow.supervisor.native import is_native
from airflow_handoff.coordinators.base import ExecutableCoordinator
from airflow_handoff.coordinators.launch import Launch
from airflow_handoff.operators.runtime import RuntimeFunctionOperator, function_decorator
from airflow_handoff.sdk_path import python_sdk_path
from airflow_handoff.wire.limits import SCHEMA_VERSION

if TYPE_CHECKING:
    from airflow.sdk import DAG

#: What a task says of itself and means something in one run.
_OPTIONS = ("trigger_rule", "retries")
_DURATIONS = ("retry_delay", "execution_timeout")


class _Program(ExecutableCoordinator):
    """Runs one program, bundle or not."""

    def __init__(self, path: Path) -> None:
        super().__init__(env={"PYTHONPATH": str(python_sdk_path())})
        self.path = path.absolute()

    @property
    def asked(self) -> list[str]:
        """How it is started: a Python file by the SDK."""
        by = [sys.executable, "-m", "airflow_handoff_sdk.run"] if self.path.suffix == ".py" else []
        return [*by, str(self.path)]

    def launch(self, what: Any, **kwargs: Any) -> Launch:
        """Start the program itself."""
        return Launch(command=self.asked, schema_version=SCHEMA_VERSION, what=str(self.path))


def defines_dags(path: Path) -> bool:
    """Return whether a file is a program with Dags, and not a Dag file of Airflow's."""
    return is_native(path) or (path.suffix == ".py" and b"airflow_handoff_sdk" in path.read_bytes())


def native_dags(path: Path) -> dict[str, DAG]:
    """Return the Dags that a program defines, by their ids.

    :raises DagFileUnreadable: with what the program says in place of Dags.
    """
    program = _Program(path)
    try:
        asked = subprocess.run(  # noqa: S603  # the program that was named
            [*program.asked, "--airflow-dags"],
            env={**os.environ, **program.env},
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
        )
        told = json.loads(asked.stdout)
    except (OSError, ValueError, subprocess.TimeoutExpired) as error:
        raise DagFileUnreadable(f"{path} is no Python file, and says nothing of Dags: {error}") from error
    if told.get("import_errors"):
        raise DagFileUnreadable("\n".join(told["import_errors"].values()))
    found = [_dag(each["data"]["dag"], program) for each in told["serialized_dags"]]
    if not found:
        raise DagFileUnreadable(f"{path} defines no Dag: it runs the tasks of others.")
    return {dag.dag_id: dag for dag in found}


def _dag(said: Mapping[str, Any], program: _Program) -> DAG:
    from airflow.sdk import DAG

    made: dict[str, Any] = {}
    params = {name: param["default"] for name, param in said["params"]}
    with DAG(said["dag_id"], schedule=None, params=params) as dag:
        for each in said["tasks"]:
            made[each["__var"]["task_id"]] = _task(each["__var"], program, made)
    for each in said["tasks"]:
        for behind in each["__var"]["downstream_task_ids"]:
            made[each["__var"]["task_id"]] >> made[behind]
    made_dag: DAG = dag
    return made_dag


def _task(said: Mapping[str, Any], program: _Program, made: Mapping[str, Any]) -> Any:
    given = {
        binding["name"]: made[binding["task_id"]] if binding["kind"] == "xcom" else binding["value"]
        for binding in said.get("_arg_bindings", ())
    }
    options = said.get("partial_kwargs", said)
    settings = {name: options[name] for name in _OPTIONS if name in options}
    for name in _DURATIONS:
        if name in options:
            value = options[name]
            settings[name] = timedelta(seconds=value["__var"] if isinstance(value, dict) else value)
    expanded = said["op_kwargs_expand_input"]["value"]["__var"] if said.get("_is_mapped") else {}

    def stand_in() -> None: ...

    names = [inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY) for name in (*given, *expanded)]
    stand_in.__signature__ = inspect.Signature(names)  # type: ignore[attr-defined]
    task = function_decorator(RuntimeFunctionOperator, runtime=program, task_id=said["task_id"], **settings)
    task = task(stand_in)
    items = {
        name: made[source["__var"]["task_id"]] if isinstance(source, dict) else source
        for name, source in expanded.items()
    }
    called = (task.partial(**given) if given else task).expand(**items) if expanded else task(**given)
    if options.get("is_setup"):
        called.as_setup()
    if options.get("is_teardown"):
        called.as_teardown(on_failure_fail_dagrun=options.get("on_failure_fail_dagrun"))
    return called
