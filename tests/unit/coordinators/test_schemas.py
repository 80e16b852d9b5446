"""The schema that a program is served with, on each Airflow release."""

from __future__ import annotations

import pytest

from airflow_handoff._supervisor import config
from airflow_handoff.coordinators.launch import Launch

FIRST, SECOND, THIRD = "2026-06-16", "2026-10-30", "2026-12-01"


@pytest.mark.parametrize(
    ("oldest", "newest", "schemas"),
    [
        (FIRST, THIRD, [FIRST, SECOND, THIRD]),
        (FIRST, SECOND, [FIRST, SECOND, SECOND]),
        (SECOND, THIRD, [SECOND, SECOND, THIRD]),
        (SECOND, None, [SECOND, SECOND, SECOND]),
        (FIRST, None, [FIRST, FIRST, FIRST]),
        (None, None, [None, None, None]),
    ],
)
def test_newest_shared_schema(oldest, newest, schemas):
    """The columns are Airflow 3.3, 3.4.0 and 3.4.1."""
    launch = Launch(command=["program"], schema_version=oldest, newest_schema_version=newest)
    assert [launch.effective_schema(supported) for supported in (FIRST, SECOND, THIRD)] == schemas


needs_third_schema = pytest.mark.skipif(
    config.read_newest_schema_version() != THIRD, reason="it is not the newest schema of this Airflow"
)


@needs_third_schema
@pytest.mark.parametrize("schema", [SECOND, THIRD])
def test_translator_is_not_loaded(stage, monkeypatch, schema):
    """Importing it costs more CPU time than the rest of a task."""
    for module in ("schema", "supervisor"):
        monkeypatch.delattr(f"airflow.sdk.execution_time.{module}.get_schema_version_migrator")
    stage.api.arg_bindings = [{"name": "count", "kind": "literal", "value": 3}]
    source = 'set_xcom(context["arg_bindings"][0]["value"]); succeed()'
    result = stage.script(source, schema=schema, schema_policy="strict")
    assert (result.state, result.api.xcoms) == ("success", {"return_value": 3})


@needs_third_schema
@pytest.mark.parametrize(("field", "state"), [("task_id", "failed"), ("value_schema", "success")])
def test_an_argument_that_loses_a_field_fails_the_task(stage, monkeypatch, field, state):
    """No schema removes one yet. With a field that selects an element, the program would read another."""
    from airflow_handoff._supervisor.task import TaskSupervisor

    serialize = TaskSupervisor._serialize_response

    def translate(self, message, **options):
        body = serialize(self, message, **options)
        for binding in body.get("ti_context", {}).get("arg_bindings") or ():
            del binding[field]
        return body

    monkeypatch.setattr(TaskSupervisor, "_serialize_response", translate)
    binding = {"name": "rows", "kind": "xcom", "task_id": "load", "value_schema": {"type": "array"}}
    stage.api.arg_bindings = [binding]
    result = stage.script("set_xcom(1); succeed()", schema=SECOND)
    assert (result.state, bool(result.api.xcoms)) == (state, state == "success")


@needs_third_schema
@pytest.mark.slow
def test_equivalent_schemas_differ_only_in_the_type_of_one_field():
    """Airflow converts no message between them."""
    from airflow.sdk.execution_time.schema.versions import get_bundle

    assert (SECOND, THIRD) in config.EQUIVALENT_SCHEMAS
    newest, previous, *_ = get_bundle().versions
    (change,) = newest.changes
    (instruction,) = change.alter_schema_instructions
    assert (previous.value, instruction.name) == (SECOND, "trigger_kwargs")
    assert not change.alter_request_by_schema_instructions
    assert not change.alter_response_by_schema_instructions
