"""Load the Dags of a test, and run them with its answers and its clock."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

from airflow_handoff._airflow import inprocess
from airflow_handoff._airflow.dagtest import Engine
from airflow_handoff._airflow.testruns import RunKey, RunStuck, WaitingTask
from airflow_handoff.testing.native import is_sdk_program, load_native_dags
from airflow_handoff.testing.notifiers import Outbox
from airflow_handoff.testing.programs import patch_stub_tasks
from airflow_handoff.testing.responder import Responder
from airflow_handoff.testing.script import UnansweredRequest

if TYPE_CHECKING:
    from airflow.sdk import DAG


class Runner:
    """Runs the Dags of one test; see :class:`airflow_handoff.testing.human.Human`."""

    def __init__(self, responder: Responder, outbox: Outbox) -> None:
        self.responder = responder
        self.outbox = outbox
        self.engine = Engine(responder.clock.move_to)

    @contextlib.contextmanager
    def activate(self) -> Iterator[None]:
        """Apply the test's clock and patches. Every change through the engine needs them."""
        with self.responder.clock.running(), inprocess.prepare_for_runs(), self.outbox.intercept():
            yield

    def start(
        self,
        dag_id: str,
        dags: Sequence[DAG],
        conf: Mapping[str, Any] | None,
        mocked_results: Mapping[str, Any],
        started_by: str | None,
    ) -> RunKey:
        """Deploy Dags, and trigger one of them.

        :raises LookupError: If *mocked_results* contains an unknown or mapped task.
        """
        _validate_mocked_tasks(dags, mocked_results)
        with self.activate():
            for dag in dags:
                patch_stub_tasks(dag)
                self.engine.deploy(dag)
            return self.engine.trigger(dag_id, conf, mocked_results, started_by)

    def advance(self, key: RunKey, *, wait: bool) -> None:
        """Continue a run until it ends or, without *wait*, until none of its requests has an answer."""

        def respond(waiting: list[WaitingTask], next_event: datetime | None) -> bool:
            try:
                self.responder.respond(waiting, next_event)
            except UnansweredRequest:
                if wait:
                    raise
                return False
            return True

        self.responder.skips_unanswered = not wait
        with self.activate():
            try:
                queued_runs = self.engine.advance(key, respond)
                if queued_runs and wait:
                    raise RunStuck(
                        f"The run of {queued_runs[0].dag_id!r} stays queued because of max_active_runs. "
                        "Pass wait=False, and resume the earlier run first."
                    )
            except Exception:
                self.engine.abandon(key)
                raise


def _validate_mocked_tasks(dags: Sequence[DAG], mocked_results: Mapping[str, Any]) -> None:
    tasks = [task for dag in dags for task in dag.tasks]
    for task_id in mocked_results:
        matches = [task for task in tasks if task.task_id == task_id]
        if not matches:
            dag_ids = " or ".join(repr(dag.dag_id) for dag in dags)
            task_ids = ", ".join(sorted({task.task_id for task in tasks}))
            raise LookupError(f"Task {task_id!r} was not found in {dag_ids}. Available tasks: {task_ids}.")
        if any(task.is_mapped for task in matches):
            raise LookupError(f"Task {task_id!r} is mapped, so it cannot be mocked with `instead`.")


def list_dags(source: Any, dag_id: str | None = None) -> list[DAG]:
    """Return the Dags of a file, a Dag itself, or that of a ``@dag`` function.

    :param dag_id: If a program defines this Dag, its others are ignored.
    """
    if isinstance(source, (str, Path)):
        path = Path(source)
        is_program = path.is_file() and is_sdk_program(path)
        dags = load_native_dags(path, dag_id) if is_program else inprocess.load_dags(path)
        return list(dags.values())
    if callable(source) and not hasattr(source, "task_dict"):  # A function that is decorated with @dag.
        source = source()
    return [cast("DAG", source)]


def dag_of(source: Any, dag_id: str | None) -> DAG:
    """Resolve a Dag, a ``@dag`` function or a file path to one Dag."""
    dags = {dag.dag_id: dag for dag in list_dags(source, dag_id)}
    if dag_id in dags:
        return dags[dag_id]
    if len(dags) == 1 and (dag_id is None or not isinstance(source, (str, Path))):
        return next(iter(dags.values()))
    problem = "Specify a dag_id" if dag_id is None else f"Dag {dag_id!r} was not found"
    raise inprocess.DagFileUnreadable(f"{problem}. {source} defines {', '.join(sorted(dags))}.")
