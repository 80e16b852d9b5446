"""Find what a task takes from other tasks: in its arguments, templates, code and callbacks."""

from __future__ import annotations

import os
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from airflow.sdk import DAG, BaseOperator, XComArg

from airflow_handoff._arguments.effective import get_operator_class
from airflow_handoff._checks import code, tasks, templates
from airflow_handoff._checks.templates import Reference
from airflow_handoff._request.policy import list_nested_values
from airflow_handoff.compat.structure import MappedOperator

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import Operator

#: How deep the attributes of an argument are searched, as in the environment of a pod's container.
_MAX_OBJECT_DEPTH = 4
_CALLBACKS = ("on_execute_callback", "on_success_callback")


@dataclass
class Inputs:
    """What a task takes.

    :param constants: Its strings, numbers and params, before they are rendered.
    :param is_complete: Whether it cannot read any other XCom.
    """

    references: set[Reference] = field(default_factory=set)
    constants: list[Any] = field(default_factory=list)
    is_complete: bool = True


def read_inputs(task: Operator, dag: DAG) -> Inputs:
    """Inspect a task. Whatever cannot be inspected makes the result incomplete."""
    reader = _InputReader(dag)
    reader.read_values(tasks.list_inputs(task), tuple(task.template_ext))
    for summary in tasks.summarize_task_code(task):
        reader.read_code(summary)
    reader.read_callbacks([getattr(task, name, None) for name in _CALLBACKS])
    # Another language or another Dag can pull anything.
    triggers_dag = any(cls.__name__ == "TriggerDagRunOperator" for cls in get_operator_class(task).__mro__)
    if tasks.is_program(task) or triggers_dag:
        reader.inputs.is_complete = False
    return reader.inputs


def read_callback_inputs(task: Operator, dag: DAG) -> Inputs:
    """Inspect the callbacks that run once a task, or its Dag run, has succeeded."""
    reader = _InputReader(dag)
    reader.read_callbacks([task.on_success_callback, dag.on_success_callback])
    return reader.inputs


class _InputReader:
    def __init__(self, dag: DAG) -> None:
        self._dag = dag
        self.inputs = Inputs()

    def read_callbacks(self, callbacks: list[Any]) -> None:
        functions = list(filter(None, list_nested_values(callbacks)))
        self.read_code(code.summarize_code(functions))
        for function in functions:  # A notifier has templates, and code in ``notify``.
            if fields := getattr(function, "template_fields", None):
                values = [getattr(function, name, None) for name in fields]
                self.read_values(values, tuple(getattr(function, "template_ext", ())), depth=1)
            notifier_class: type = type(function)
            self.read_code(code.summarize_methods(notifier_class, ("notify", "async_notify")))

    def read_code(self, summary: code.CodeSummary) -> None:
        if summary.unread_modules or summary.names & code.XCOM_NAMES:
            self.inputs.is_complete = False
        if summary.pulled:
            task_ids = (summary.names | summary.pulled) & self._dag.task_dict.keys()
            self.inputs.references.update(Reference(task_id) for task_id in task_ids)

    def read_values(self, values: list[Any], extensions: tuple[str, ...], depth: int = 0) -> None:
        for value in list_nested_values(values):
            if isinstance(value, XComArg):
                self.inputs.references.update(_iter_references(value))
            elif isinstance(value, BaseOperator | MappedOperator):
                self.inputs.references.add(Reference(value.task_id))
            elif isinstance(value, str):
                self._read_text(value, extensions)
            elif isinstance(value, os.PathLike) or hasattr(value, "storage_options"):
                self._read_text(str(value), ())  # Airflow renders an ObjectStoragePath.
            elif depth < _MAX_OBJECT_DEPTH and not (callable(value) or isinstance(value, DAG)):
                self.read_values(_list_attributes(value), extensions, depth + 1)
            if depth == 0 and (isinstance(value, str | int | float) or is_param(value)):
                self.inputs.constants.append(value)

    def _read_text(self, text: str, extensions: tuple[str, ...]) -> None:
        pulls = templates.find_pulls(self._dag, text)
        self.inputs.references.update(pulls.references)
        # Airflow loads the template file of a mapped task only when that runs.
        if not pulls.is_complete or text.endswith(extensions) or templates.has_hidden_parts(text):
            self.inputs.is_complete = False
        if macros := templates.list_own_macros(self._dag, text):
            self.read_code(code.summarize_code(macros))
            self.inputs.references.update(
                reference
                for macro in list_nested_values(macros)
                if isinstance(macro, XComArg)
                for reference in _iter_references(macro)
            )


def is_param(value: object) -> bool:
    """Return whether a value is an argument of a ``@dag`` function."""
    return type(value).__name__ == "DagParam"


def _iter_references(value: XComArg) -> Iterator[Reference]:
    for source, key in value.iter_references():
        path = () if key == "return_value" else (key,)
        yield Reference(source.task_id, getattr(value, "path", path))


def _list_attributes(value: object) -> list[Any]:
    names = [*getattr(value, "__dict__", ()), *getattr(type(value), "__slots__", ())]
    return [getattr(value, name, None) for name in names if not name.startswith("__")]
