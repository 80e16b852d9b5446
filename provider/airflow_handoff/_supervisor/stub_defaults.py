"""
Find the defaults in the signature of a stub that Airflow does not pass. This runs on the API server.

Airflow 3.4 stores them only if the call has an argument, and 3.3 never does. They are read from the stored
source of the Dag file, which is parsed but not run.
"""

from __future__ import annotations

import ast
import functools
from collections.abc import Iterator
from typing import Any, NamedTuple

from airflow_handoff._store import dags
from airflow_handoff._supervisor.native import is_native_dag_file


class Parameter(NamedTuple):
    """A parameter that has a default."""

    #: ``None`` if it is keyword-only.
    position: int | None
    name: str
    #: The source of the default.
    expression: str


def read_unpassed_defaults(task: Any, ti_id: str) -> dict[str, str | None]:
    """
    Return the source of each such default by name, or ``None`` if functions of that name disagree on it.

    :param task: The deserialized task of the task instance.
    """
    if task.is_mapped or getattr(task, "arg_bindings", None) or is_native_dag_file(task.dag.fileloc):
        return {}
    source = dags.read_source_version(ti_id)
    candidates = _read_signatures(source).get(task.task_id, []) if source else []
    passed_count = len(getattr(task, "op_args", None) or ())
    passed_names = getattr(task, "op_kwargs", None) or {}
    return {
        parameter.name: parameter.expression if all(parameter in other for other in candidates) else None
        for parameters in candidates
        for parameter in parameters
        if parameter.name not in passed_names
        and (parameter.position is None or parameter.position >= passed_count)
    }


@functools.lru_cache(maxsize=256)
def _read_signatures(source: dags.SourceVersion) -> dict[str, list[list[Parameter]]]:
    """Return the parameters of each function that can be a task's stub, by task ID."""
    try:
        module = ast.parse(dags.read_source(source.dag_version_id))
    except (SyntaxError, ValueError):  # The Dag was not defined in Python.
        return {}
    signatures: dict[str, list[list[Parameter]]] = {}
    for name, function in _list_empty_functions(module):
        signatures.setdefault(name, []).append(_list_parameters(function.args))
    if not any(map(any, signatures.values())):
        return {}
    tasks = dags.read_serialized_tasks(source.dag_id, source.dag_version_id)
    names = {task_id: task.get("python_callable_name") for task_id, task in tasks.items()}
    return {task_id: signatures[name] for task_id, name in names.items() if name in signatures}


def _list_empty_functions(scope: ast.AST, prefix: str = "") -> Iterator[tuple[str, ast.FunctionDef]]:
    """Yield each function without code, with its ``__qualname__``."""
    for node in ast.iter_child_nodes(scope):
        if isinstance(node, ast.ClassDef):
            yield from _list_empty_functions(node, f"{prefix}{node.name}.")
        elif not isinstance(node, ast.FunctionDef):
            yield from _list_empty_functions(node, prefix)
        elif all(map(_does_nothing, node.body)):
            yield f"{prefix}{node.name}", node
        else:
            yield from _list_empty_functions(node, f"{prefix}{node.name}.<locals>.")


def _does_nothing(statement: ast.stmt) -> bool:
    is_constant = isinstance(statement, ast.Expr) and isinstance(statement.value, ast.Constant)
    return is_constant or isinstance(statement, ast.Pass)


def _list_parameters(arguments: ast.arguments) -> list[Parameter]:
    positional = list(enumerate([*arguments.posonlyargs, *arguments.args]))
    optional = positional[len(positional) - len(arguments.defaults) :]
    parameters = [
        Parameter(position, argument.arg, ast.unparse(default))
        for (position, argument), default in zip(optional, arguments.defaults, strict=True)
    ]
    parameters += [
        Parameter(None, argument.arg, ast.unparse(default))
        for argument, default in zip(arguments.kwonlyargs, arguments.kw_defaults, strict=True)
        if default is not None
    ]
    return parameters
