"""Load native Dags as Python Dags whose tasks run the program, for in-process tests."""

from __future__ import annotations

import copy
import functools
import inspect
import os
import sys
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from airflow_handoff._airflow.inprocess import DagFileUnreadable
from airflow_handoff._native.dags import build_dag, finalize_result
from airflow_handoff._schema.envelopes import list_serialized_tasks, strip_envelopes, unwrap_mapping
from airflow_handoff._supervisor.native import get_import_timeout, is_native_dag_file
from airflow_handoff._utils.sdk_path import python_sdk_path
from airflow_handoff.bundles import interpreters
from airflow_handoff.coordinators.base import ExecutableCoordinator
from airflow_handoff.coordinators.launch import Launch, read_native_dags
from airflow_handoff.operators.runtime import RuntimeFunctionOperator, function_decorator
from airflow_handoff.wire.limits import SCHEMA_VERSION

if TYPE_CHECKING:
    from airflow.sdk import DAG


class _ProgramCoordinator(ExecutableCoordinator):
    """Runs one program, which does not have to be packaged."""

    def __init__(self, path: Path) -> None:
        python = interpreters.select_run_interpreter(path)
        super().__init__(env={"PYTHONPATH": str(python_sdk_path()), interpreters.PYTHON_VARIABLE: python})
        self.path = path.absolute()

    @property
    def argv(self) -> list[str]:
        """The command line. A Python file is run through the SDK."""
        if self.path.suffix == ".py":
            return [sys.executable, "-m", "airflow_handoff_sdk.run", str(self.path)]
        return [str(self.path)]

    def launch(self, what: Any, **kwargs: Any) -> Launch:
        """Start the program itself."""
        return Launch(command=self.argv, schema_version=SCHEMA_VERSION, what=str(self.path))


class _ProgramOperator(RuntimeFunctionOperator):
    """Runs one task of a native Dag. Its function comes from :func:`_declare_function`."""

    template_fields = ()

    def _bind_arguments(self, arguments: Mapping[str, Any]) -> list[dict[str, Any]]:
        """Pass references as in production, so that the arguments keep their types."""
        return list(vars(self.python_callable)["bindings"])


def is_sdk_program(path: Path) -> bool:
    """Return whether a file is an SDK program instead of an Airflow Dag file."""
    return is_native_dag_file(path) or (path.suffix == ".py" and b"airflow_handoff_sdk" in path.read_bytes())


def load_native_dags(path: Path, dag_id: str | None = None) -> dict[str, DAG]:
    """Return the Dags that a program defines, by their ids.

    :param dag_id: If the program defines this Dag, its other Dags and their errors are ignored.
    :raises DagFileUnreadable: If the program fails, defines no Dags or has an import error.
    """
    program = _ProgramCoordinator(path)
    try:
        result = read_native_dags(
            program.argv, {**os.environ, **program.env}, get_import_timeout(path, at_least=60)
        )
    except (OSError, ValueError) as error:
        raise DagFileUnreadable(f"Cannot read Dags from the program {path}: {error}") from error
    selected_dags = [entry for entry in result["serialized_dags"] if entry["data"]["dag"]["dag_id"] == dag_id]
    if selected_dags:
        result = {"serialized_dags": selected_dags}
    if errors := finalize_result(copy.deepcopy(result), str(path))["import_errors"]:
        raise DagFileUnreadable("\n".join(errors.values()))
    if not result["serialized_dags"]:
        raise DagFileUnreadable(f"{path} defines no Dag. Pass the Dag file that declares its tasks.")
    dags = [_build_runnable_dag(entry, program) for entry in result["serialized_dags"]]
    return {dag.dag_id: dag for dag in dags}


def _build_runnable_dag(entry: Mapping[str, Any], program: _ProgramCoordinator) -> DAG:
    serialized_tasks = {task["task_id"]: task for task in list_serialized_tasks(entry["data"]["dag"])}
    build_task = functools.partial(_build_program_task, program, serialized_tasks)
    # Airflow would create no task instances for a test run outside of the Dag's dates.
    return build_dag(entry, build_task, schedule=None, start_date=None, end_date=None, catchup=False)


def _build_program_task(
    program: _ProgramCoordinator, serialized_tasks: Mapping[str, Any], source: Any, dag: DAG, **options: Any
) -> Any:
    serialized_task = serialized_tasks[source.task_id]
    # The program finds its own item by the map index, so these lists only set the number of instances.
    expand = serialized_task.get("op_kwargs_expand_input", {"value": {}})
    expand_kwargs = {
        name: _resolve_expand_input(value, dag) for name, value in unwrap_mapping(expand["value"]).items()
    }
    bindings = serialized_task.get("_arg_bindings", ())
    decorate = function_decorator(_ProgramOperator, runtime=program, dag=dag, **options)
    task: Any = decorate(_declare_function(expand_kwargs, bindings))
    if expand_kwargs:
        return task.expand(**expand_kwargs).operator
    return task().operator


def _declare_function(names: Iterable[str], bindings: Iterable[dict[str, Any]]) -> Callable[..., None]:
    """Return a new function without a body, which has these parameters and carries the task's bindings."""

    def stand_in() -> None: ...

    parameters = [inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY) for name in names]
    vars(stand_in).update(__signature__=inspect.Signature(parameters), bindings=bindings)
    return stand_in


def _resolve_expand_input(value: Any, dag: DAG) -> Any:
    if isinstance(value, dict) and value.get("__type") == "xcomref":
        return dag.task_dict[unwrap_mapping(value)["task_id"]].output
    return strip_envelopes(value)
