"""Run the programs of stub tasks in tests, using the coordinator configured for each queue."""

from __future__ import annotations

import functools
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from airflow_handoff._airflow.supervisor.config import configured, newest_schema_version
from airflow_handoff.coordinators.arguments import SCHEMA_WITH_ARGUMENTS
from airflow_handoff.coordinators.launch import CoordinatorMisconfigured
from airflow_handoff.doctor.queues import explain
from airflow_handoff.operators.runtime import ExternalRuntimeOperator, RuntimeFunctionOperator

if TYPE_CHECKING:
    from airflow.sdk import DAG, Context


class _Program(ExternalRuntimeOperator):
    """Does the work of a stub task."""

    def _arguments(self, context: Context) -> Mapping[str, Any]:
        """Return the stub's arguments if this Airflow version would pass them."""
        stub: Any = context["task"]  # A copy with rendered templates.
        has_arguments = newest_schema_version() >= SCHEMA_WITH_ARGUMENTS
        return RuntimeFunctionOperator._arguments(stub, context) if has_arguments else {}


def host_stubs(dag: DAG) -> None:
    """Patch stub tasks to run their programs, because ``DAG.test`` does not use coordinators."""
    for task in dag.tasks:
        mapped: Any = task if task.is_mapped else None
        kind = mapped.operator_class if mapped else type(task)
        if getattr(kind, "custom_operator_name", "") == "@task.stub":
            if mapped:
                mapped.unmap = functools.partial(_unmapped, mapped.unmap)
            else:
                _host(task)


def _unmapped(unmap: Callable[..., Any], *given: Any, **named: Any) -> Any:
    """Patch an instance of a mapped stub, which is created at run time."""
    return _host(unmap(*given, **named))


def _host(stub: Any) -> Any:
    def program() -> _Program:
        queues = configured("sdk", "queue_to_coordinator")
        if stub.queue not in queues:
            raise CoordinatorMisconfigured(explain(str(stub.queue), queues))
        return _Program(task_id=stub.task_id, runtime=queues[stub.queue])

    stub.execute = lambda context: program()._run(context, None)
    stub.resume_execution = lambda **given: program().resume_execution(**given)
    return stub
