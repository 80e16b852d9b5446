"""The scheduler waits for the date to which a program reschedules its task."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from unittest.mock import MagicMock
from uuid import uuid4

import pytest
from airflow.models.taskinstance import TaskInstance
from airflow.sdk import DAG, task
from airflow.ti_deps.dep_context import DepContext

from airflow_handoff._supervisor.serialization import DagSerialization
from airflow_handoff.compat.versions import HAS_RESCHEDULE_FOR_ALL_TASKS
from airflow_handoff.operators.runtime import ExternalRuntimeOperator


def build_serialized_dag():
    """Return the scheduler's copy of a Dag that declares a program's task in every way."""

    @task.runtime(runtime="go")
    def poll(region): ...

    with DAG("polling") as dag:
        ExternalRuntimeOperator(task_id="operator", runtime="go")
        ExternalRuntimeOperator.partial(task_id="expand").expand(runtime=["go"])
        ExternalRuntimeOperator.partial(task_id="expand_kwargs").expand_kwargs([{"runtime": "go"}])
        poll.override(task_id="function")("north")
        poll.override(task_id="mapped_function").expand(region=["north"])
    return DagSerialization.from_dict(DagSerialization.to_dict(dag))


@pytest.mark.compat
@pytest.mark.skipif(HAS_RESCHEDULE_FOR_ALL_TASKS, reason="this Airflow checks the date of every task")
@pytest.mark.parametrize("task_id", ["operator", "expand", "expand_kwargs", "function", "mapped_function"])
@pytest.mark.parametrize(("hours", "expected"), [(1, ["Ready To Reschedule"]), (-1, [])])
def test_a_task_is_blocked_until_its_reschedule_date(task_id, hours, expected):
    """Airflow 3.1 checks the date only for a task that is serialized like a sensor."""
    operator = build_serialized_dag().get_task(task_id)
    ti = TaskInstance(operator, run_id="manual", state="up_for_reschedule", dag_version_id=uuid4())
    session = MagicMock()
    session.scalar.return_value = datetime.now(UTC) + timedelta(hours=hours)
    statuses = ti.get_failed_dep_statuses(DepContext(finished_tis=[]), session=session)
    assert [status.dep_name for status in statuses] == expected
