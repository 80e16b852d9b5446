"""
Convert native Dags to Python Dags whose tasks run the program, for in-process tests.

Unlike ``_native/dags.py``, this does not need the deserializer of Airflow 3.4, so it works on every version.
"""

from __future__ import annotations

import inspect
import os
import subprocess
import sys
from collections.abc import Mapping
from datetime import timedelta
from graphlib import TopologicalSorter
from pathlib import Path
from typing import TYPE_CHECKING, Any

from airflow_handoff._airflow.inprocess import DagFileUnreadable
from airflow_handoff._airflow.supervisor.native import is_native
from airflow_handoff._native.approvals import approval_operator
from airflow_handoff.coordinators.base import ExecutableCoordinator
from airflow_handoff.coordinators.launch import Launch, read_native_dags
from airflow_handoff.operators.runtime import RuntimeFunctionOperator, function_decorator
from airflow_handoff.sdk_path import python_sdk_path
from airflow_handoff.wire.limits import SCHEMA_VERSION

if TYPE_CHECKING:
    from airflow.sdk import DAG

#: The task options that affect a single run.
_OPTIONS = ("trigger_rule", "retries")
_DURATIONS = ("retry_delay", "execution_timeout")


class _Program(ExecutableCoordinator):
    """Runs one program, which does not have to be packaged."""

    def __init__(self, path: Path) -> None:
        super().__init__(env={"PYTHONPATH": str(python_sdk_path())})
        self.path = path.absolute()

    @property
    def argv(self) -> list[str]:
        """The command line. A Python file is run through the SDK."""
        by = [sys.executable, "-m", "airflow_handoff_sdk.run"] if self.path.suffix == ".py" else []
        return [*by, str(self.path)]

    def launch(self, what: Any, **kwargs: Any) -> Launch:
        """Start the program itself."""
        return Launch(command=self.argv, schema_version=SCHEMA_VERSION, what=str(self.path))


def defines_dags(path: Path) -> bool:
    """Return whether a file is an SDK program instead of an Airflow Dag file."""
    return is_native(path) or (path.suffix == ".py" and b"airflow_handoff_sdk" in path.read_bytes())


def native_dags(path: Path) -> dict[str, DAG]:
    """Return the Dags that a program defines, by their ids.

    :raises DagFileUnreadable: If the program fails or defines no Dags.
    """
    program = _Program(path)
    try:
        result = read_native_dags(program.argv, {**os.environ, **program.env}, timeout=60)
    except (OSError, ValueError, subprocess.TimeoutExpired) as error:
        raise DagFileUnreadable(f"Cannot read Dags from the program {path}: {error}") from error
    if result.get("import_errors"):
        raise DagFileUnreadable("\n".join(result["import_errors"].values()))
    found = [
        _dag(each["data"]["dag"], program, each.get("approvals") or {}) for each in result["serialized_dags"]
    ]
    if not found:
        raise DagFileUnreadable(f"{path} defines no Dag. Pass the Dag file that declares its tasks.")
    return {dag.dag_id: dag for dag in found}


def _dag(serialized: Mapping[str, Any], program: _Program, approvals: Mapping[str, Any]) -> DAG:
    from airflow.sdk import DAG

    made: dict[str, Any] = {}
    params = {name: param["default"] for name, param in serialized["params"]}
    tasks = {each["__var"]["task_id"]: each["__var"] for each in serialized["tasks"]}
    order = TopologicalSorter(dict.fromkeys(tasks, ()))  # An argument can refer to a later task.
    for task_id, task in tasks.items():
        for downstream in task.get("downstream_task_ids", ()):
            order.add(downstream, task_id)
    with DAG(serialized["dag_id"], schedule=None, params=params) as dag:
        for task_id in order.static_order():
            made[task_id] = _task(tasks[task_id], program, made, approvals)
    for each in serialized["tasks"]:
        for downstream in each["__var"].get("downstream_task_ids", ()):
            made[each["__var"]["task_id"]] >> made[downstream]
    made_dag: DAG = dag
    return made_dag


def _task(
    serialized: Mapping[str, Any], program: _Program, made: Mapping[str, Any], approvals: Mapping[str, Any]
) -> Any:
    given = {
        binding["name"]: made[binding["task_id"]] if binding["kind"] == "xcom" else binding["value"]
        for binding in serialized.get("_arg_bindings", ())
    }
    options = serialized.get("partial_kwargs", serialized)
    settings = {name: options[name] for name in _OPTIONS if name in options}
    for name in _DURATIONS:
        if name in options:
            value = options[name]
            settings[name] = timedelta(seconds=value["__var"] if isinstance(value, dict) else value)
    if (task_id := serialized["task_id"]) in approvals:
        return approval_operator(approvals[task_id], task_id=task_id, **settings).output
    expanded = serialized["op_kwargs_expand_input"]["value"]["__var"] if serialized.get("_is_mapped") else {}

    class Operator(RuntimeFunctionOperator):
        def _bindings(self, arguments: Mapping[str, Any]) -> list[dict[str, Any]]:
            """Pass references as in production, so that the arguments keep their types."""
            return list(serialized.get("_arg_bindings", ()))

    def stand_in() -> None: ...

    names = [inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY) for name in (*given, *expanded)]
    stand_in.__signature__ = inspect.Signature(names)  # type: ignore[attr-defined]
    task: Any = function_decorator(Operator, runtime=program, task_id=serialized["task_id"], **settings)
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
