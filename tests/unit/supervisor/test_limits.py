"""Read the options of stub tasks from a serialized Dag."""

from __future__ import annotations

from datetime import timedelta
from types import SimpleNamespace
from typing import Any

import pytest
from airflow.sdk import DAG, Asset, task, task_group
from airflow.serialization import serialized_objects

from airflow_handoff._supervisor.limits import (
    has_multiple_outputs,
    list_ignored_options,
    read_stubs_by_queue,
    read_task_options,
)
from airflow_handoff.compat.versions import HAS_COORDINATORS

pytestmark = pytest.mark.compat


@pytest.mark.skipif(not HAS_COORDINATORS, reason="stubs run from Airflow 3.3 on")
def test_stub_limits() -> None:
    """Stub arguments that only a Python task would enforce are returned, if there are any."""

    def call(context: Any) -> None: ...

    hooks = [f"on_{what}_callback" for what in ("execute", "success", "failure", "retry", "skipped")]
    more = {"run_as_user": "ada", "map_index_template": "x", "pre_execute": call, "post_execute": call}
    given = {"outlets": [Asset("a")], **dict.fromkeys(hooks, call), **more}
    with DAG("d", schedule=None) as dag:

        @task.stub(queue="go", execution_timeout=timedelta(minutes=5), retries=2, **given)
        def everything(): ...

        @task.stub(queue="go")
        def template(day): ...

        @task.stub(queue="go")
        def parts(values) -> dict: ...

        @task.stub(queue="go")
        def whole(values) -> dict: ...

        @task
        def use(part: Any) -> Any:
            return part

        template("{{ ds }}")
        template.override(task_id="mapped").expand(day=[1])
        template.override(task_id="mapped_kwargs").expand_kwargs([{"day": 1}])
        use(parts(use(everything()))["sum"])
        use(whole(use(1)))
    dag.get_task("everything").retry_policy = object()  # As a cluster policy can.

    serializer: Any = getattr(serialized_objects, "DagSerialization", serialized_objects)
    stored = serializer.from_dict(serializer.to_dict(dag))
    options = {one.task_id: list_ignored_options(one) for one in stored.tasks if "use" not in one.task_id}
    assert set(options.pop("everything")) == {*given, "retry_policy"}
    assert options.pop("mapped") == options.pop("mapped_kwargs") == ["mapped arguments"]
    (lost,) = options.pop("template")
    assert "arguments" in lost
    assert options == {"parts": [], "whole": []}
    assert [has_multiple_outputs(stored.get_task(name)) for name in ("parts", "mapped")] == [True, False]


@pytest.mark.skipif(not HAS_COORDINATORS, reason="stubs run from Airflow 3.3 on")
def test_options_are_read_for_plain_and_mapped_stubs(monkeypatch: pytest.MonkeyPatch) -> None:
    """Airflow deserializes them as different classes."""
    with DAG("d", default_args={"execution_timeout": timedelta(minutes=5)}) as dag:

        @task.stub
        def plain(): ...

        @task.skip_if(lambda context: True)
        @task.stub(run_as_user="ada", do_xcom_push=False)
        def mapped(day): ...

        @task_group
        def group(day):
            plain()

        days = plain()
        mapped.expand(day=days)
        group.expand(day=days)

    serializer = serialized_objects.DagSerialization
    stored = serializer.from_dict(serializer.to_dict(dag))
    monkeypatch.setattr("airflow_handoff._store.dags.read_task", stored.get_task)
    monkeypatch.setattr("airflow_handoff._store.dags.read_source_version", lambda ti_id: None)
    assert read_task_options("plain") == (300, [], ["group", "mapped"], None, True, {}, False)
    assert read_task_options("mapped") == (
        300,
        ["run_as_user", "pre_execute", "mapped arguments"],
        [],
        "ada",
        False,
        {},
        False,
    )
    assert read_task_options("group.plain") == (300, [], [], None, True, {}, False)


def test_doctor_lists_default_impersonation_for_each_stub(monkeypatch: pytest.MonkeyPatch) -> None:
    """It replaces the ``run_as_user`` of a task."""
    stub = SimpleNamespace(dag_id="d", task_id="t", operator_name="@task.stub", queue="go", is_mapped=False)
    monkeypatch.setattr("airflow_handoff._store.dags.read_all_tasks", lambda: [stub])
    monkeypatch.setenv("AIRFLOW__CORE__DEFAULT_IMPERSONATION", "another-user")
    assert read_stubs_by_queue() == {"go": [("d", "t", ["[core] default_impersonation"])]}
