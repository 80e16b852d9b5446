"""Run the programs of stub tasks in tests, using the coordinator configured for each queue."""

from __future__ import annotations

import functools
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from airflow_handoff._supervisor.config import read_json_option, read_newest_schema_version
from airflow_handoff.coordinators.arguments import SCHEMA_WITH_ARGUMENTS
from airflow_handoff.coordinators.launch import CoordinatorMisconfigured
from airflow_handoff.doctor.queues import explain_unrouted_queue
from airflow_handoff.operators.runtime import ExternalRuntimeOperator, RuntimeFunctionOperator

if TYPE_CHECKING:
    from airflow.sdk import DAG, Context


class _StubRunner(ExternalRuntimeOperator):
    """Does the work of a stub task."""

    def _collect_arguments(self, context: Context) -> Mapping[str, Any]:
        """Return the stub's arguments if this Airflow version would pass them."""
        stub: Any = context["task"]  # A copy with rendered templates.
        if read_newest_schema_version() < SCHEMA_WITH_ARGUMENTS:
            return {}
        return RuntimeFunctionOperator._collect_arguments(stub, context)


def patch_stub_tasks(dag: DAG) -> None:
    """Patch stub tasks to run their programs, because a worker in this process has no coordinators."""
    for task in dag.tasks:
        mapped_task: Any = task if task.is_mapped else None
        operator_class = mapped_task.operator_class if mapped_task else type(task)
        if getattr(operator_class, "custom_operator_name", "") == "@task.stub":
            if mapped_task:
                mapped_task.unmap = functools.partial(_unmap_and_patch, mapped_task.unmap)
            else:
                _patch_stub(task)


def _unmap_and_patch(unmap: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
    """Patch an instance of a mapped stub, which is created at run time."""
    return _patch_stub(unmap(*args, **kwargs))


def _patch_stub(stub: Any) -> Any:
    def build_runner() -> _StubRunner:
        queues = read_json_option("sdk", "queue_to_coordinator")
        if stub.queue not in queues:
            raise CoordinatorMisconfigured(explain_unrouted_queue(str(stub.queue), queues))
        return _StubRunner(task_id=stub.task_id, runtime=queues[stub.queue])

    stub.execute = lambda context: build_runner()._run_program(context, None)
    stub.resume_execution = lambda **kwargs: build_runner().resume_execution(**kwargs)
    return stub
