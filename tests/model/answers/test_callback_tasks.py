"""The API server recognizes callback tasks in the serialized Dag, including mapped tasks and subclasses."""

from __future__ import annotations

import pytest
from airflow.sdk import task
from tests.model.run import Run
from tests.model.scenarios import CALLBACK, Scenario
from tests.tiers import mark_full

from airflow_handoff.operators.callback import ExternalCallbackOperator

SCHEMA = {"type": "object", "properties": {"quantity": {"type": "integer"}}}


class VendorCallback(ExternalCallbackOperator):
    """A subclass that replaces the template fields."""

    template_fields = ("subject",)


@pytest.fixture(params=[ExternalCallbackOperator, VendorCallback])
def operator(request):
    return request.param


@pytest.fixture(params=[-1, 0], ids=["unmapped", "mapped"])
def target(request, monkeypatch, operator):
    """Replace the scenario's task, and return the end of its URLs."""

    def build(_, **arguments):
        if request.param < 0:
            return operator(**arguments).output
        return operator.partial(**arguments).expand(subject=["Export"]).output

    monkeypatch.setattr(Scenario, "_task", build)
    return f"ask?map_index={request.param}"


def test_only_an_op_can_reassign_a_callback_to_a_person(airflow):
    run = Run(airflow, CALLBACK)
    run.advance()

    def answer():
        path = f"{run.path}/taskInstances/ask/-1/hitlDetails"
        return airflow.call("bob", "PATCH", path, json={"chosen_options": ["Received"]}).status_code

    path, body = f"{run.handoff_path}/requests/ask/hand-over", {"from": "callback", "to": "bob"}
    assert answer() == 403
    assert [airflow.call(user, "POST", path, json=body).status_code for user in ("bob", "olaf")] == [403, 200]
    assert answer() == 200
    run.advance()
    assert run.state() == "success"


@pytest.mark.parametrize("operator", [VendorCallback, *mark_full(ExternalCallbackOperator)])
def test_escalated_payload_is_not_audited(airflow, target):
    run = Run(airflow, CALLBACK, on_fatal="hitl_escalate")
    run.advance()
    assert run.answer("ada", "fatal", quantity=3, task_id=target).is_success
    run.advance()
    run.ok("ada", "POST", f"{run.handoff_path}/answer/{target}", options=["Approve"])
    run.advance()
    log = airflow.read_audit_log(run.dag_id)
    assert "payload omitted" in log
    assert "quantity" not in log


@pytest.mark.parametrize("operator", [VendorCallback])
def test_early_callback_is_delivered(airflow, target):
    run = Run(airflow, CALLBACK, payload_schema=SCHEMA)
    assert run.answer("ada", quantity=3, task_id=target).is_success
    run.advance()
    assert run.state() == "success"


@pytest.mark.parametrize("target", [0, *mark_full(-1)], indirect=True)
def test_invalid_early_callback_is_refused_or_fails_the_task(airflow, operator, target):
    run = Run(airflow, CALLBACK, payload_schema=SCHEMA)
    response = run.answer("ada", quantity="three", task_id=target)
    run.advance()
    if response.is_success:  # Only the task has the schema.
        assert "payload_schema" not in operator.template_fields
        assert (run.state(), airflow.task_instance(run.dag_id, "ask").try_number) == ("failed", 1)
        return
    assert (response.status_code, run.state()) == (400, "pending")
    assert run.answer("ada", quantity=3, task_id=target).is_success
    run.advance()
    assert run.state() == "success"


@pytest.mark.full
@pytest.mark.parametrize("operator", [ExternalCallbackOperator])
def test_early_callback_is_validated_against_the_rendered_schema(airflow, target):
    run = Run(airflow, CALLBACK, payload_schema={"properties": {"quantity": {"const": "{{ 1 + 2 }} kg"}}})
    assert run.answer("ada", quantity="3 kg", task_id=target).is_success
    run.advance()
    assert run.state() == "success"


@pytest.mark.full
@pytest.mark.parametrize("target", [0], indirect=True)
def test_invalid_schema_fails_the_mapped_task_and_not_the_sender(airflow, target):
    run = Run(airflow, CALLBACK, payload_schema={"type": "amount"}, retries=0)
    assert run.answer("ada", quantity=3, task_id=target).is_success
    run.advance()
    assert run.state() == "failed"


@pytest.mark.full
@pytest.mark.parametrize("source", ["xcom", "param"])
def test_mapped_task_resolves_references_in_its_schema(airflow, monkeypatch, source):
    def build(_, **arguments):
        count = task(task_id="count")(lambda: 3)()
        quantity = count if source == "xcom" else count.operator.dag.param("quantity", 3)
        schema = {"properties": {"quantity": {"const": quantity}}}
        return (
            ExternalCallbackOperator.partial(payload_schema=schema, **arguments)
            .expand(subject=["Export"])
            .output
        )

    monkeypatch.setattr(Scenario, "_task", build)
    run = Run(airflow, CALLBACK)
    assert run.answer("ada", quantity=3, task_id="ask?map_index=0").is_success
    run.advance()
    assert run.state() == "success"
