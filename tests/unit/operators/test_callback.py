"""The operator that waits for another system, through Airflow's own task runner."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta
from typing import Any

import pydantic
import pytest
from airflow.sdk import DAG
from airflow.sdk import task as task_decorator
from dev.harness import RUN_ID, SUSPENDED, Driver, build_event
from tests.unit.operators.callbacks import posted, waits

from airflow_handoff.exceptions import InvalidQuestion
from airflow_handoff.hitl.delivery import callback
from airflow_handoff.hitl.delivery.callback import Address
from airflow_handoff.hitl.delivery.token import LinkKeys
from airflow_handoff.operators.callback import CallbackFailed, ExternalCallbackOperator
from airflow_handoff.operators.hitl import HumanTimeout

SCHEMA = {"type": "object", "required": ["id"]}


def keep_early(driver: Driver, *posts: dict[str, Any]) -> str:
    """Keep posts as the api-server does before the task asks."""
    name = Address("d", RUN_ID, "paid").variable
    kept = [{"message": None, "payload": None, "at": "2026-03-01T12:00:00+00:00", **one} for one in posts]
    driver.supervisor.variables[name] = json.dumps(kept)
    return name


def test_the_payload_is_the_value(driver: Driver) -> None:
    """The HITL row shows that a callback is expected, and no user can answer instead."""
    task = waits(payload_schema=SCHEMA, body="Of order 7.")
    suspended = driver.start(task)
    assert suspended.state == SUSPENDED
    row = driver.supervisor.row
    assert row.body == "Of order 7.\n\n*Another system answers this, not a person.*"
    assert [user.id for user in row.assigned_users] == [callback.CALLBACK_RESPONDENT.id]
    ended = driver.resume(task, suspended, posted("success", {"id": 7}))
    assert ended.state == "success", ended.error
    assert driver.supervisor.xcom("paid") == {"id": 7}
    assert driver.supervisor.xcom("paid", "handoff")["outcome"] == "received"


def test_invalid_payload_reopens_the_request(driver: Driver) -> None:
    """This covers payloads that bypass the API server's validation."""
    task = waits(payload_schema=SCHEMA)
    suspended = driver.start(task)
    again = driver.resume(task, suspended, posted("success", {}))
    assert again.state == SUSPENDED
    assert "'id' is a required property" in again.handoff["refused"][0]["reasons"][0]


@pytest.mark.parametrize(("on_fatal", "state"), [("fail", "failed"), ("skip", "skipped")])
def test_a_fatal_result(driver: Driver, on_fatal: Any, state: str) -> None:
    """Fails without retries, or skips."""
    task = waits(on_fatal=on_fatal, retries=3)
    suspended = driver.start(task)
    ended = driver.resume(task, suspended, posted("fatal", {"reason": "lost"}))
    assert ended.state == state
    if on_fatal == "fail":
        assert isinstance(ended.error, CallbackFailed)
        assert "lost" in str(ended.error)


@pytest.mark.parametrize(("option", "expected"), [("Approve", "lost"), ("Reject", None)])
def test_a_rejected_payload_publishes_no_keys(driver: Driver, option: str, expected: str | None) -> None:
    """A task with another trigger rule may still run."""
    with DAG("d"):
        callback_task = ExternalCallbackOperator(
            task_id="paid", on_fatal="hitl_escalate", escalate_to=["ada"]
        )
        task_decorator(task_id="use")(lambda reason: None)(callback_task.output["reason"])
    asked = driver.resume(callback_task, driver.start(callback_task), posted("fatal", {"reason": "lost"}))
    driver.resume(callback_task, asked, build_event(option))
    assert driver.supervisor.xcom("paid", "reason") == expected


def test_user_decides_on_a_fatal_result(driver: Driver) -> None:
    """The same task asks, and shows the payload."""
    task = waits(on_fatal="hitl_escalate", escalate_to=["ada"])
    suspended = driver.start(task)
    asked = driver.resume(task, suspended, posted("fatal", {"reason": "lost"}))
    assert asked.state == SUSPENDED
    assert (asked.handoff["kind"], asked.handoff["callback"]) == ("approval", None)
    assert list(driver.supervisor.row.options) == ["Approve", "Reject"]
    assert "| **Reason** | lost |" in driver.supervisor.row.body
    assert driver.supervisor.row.params == {}
    ended = driver.resume(task, asked, build_event("Approve"))
    assert ended.state == "success", ended.error
    assert driver.supervisor.xcom("paid") == {"reason": "lost"}


def test_early_callbacks_are_processed_first(driver: Driver) -> None:
    """Progress is logged, the result is used, and the Variable is deleted."""
    task = waits(payload_schema=SCHEMA)
    name = keep_early(
        driver,
        {"status": "progress", "message": "begun"},
        {"status": "success", "payload": {"id": 3}},
    )
    ended = driver.start(task)
    assert ended.state == "success", ended.error
    assert driver.supervisor.xcom("paid") == {"id": 3}
    assert not driver.supervisor.list_messages("CreateHITLDetailPayload")
    assert [message.key for message in driver.supervisor.list_messages("DeleteVariable")] == [name]


def test_callback_during_row_creation_is_processed(driver: Driver) -> None:
    """The task checks again before it suspends."""
    task = waits()
    write = driver.supervisor._CreateHITLDetailPayload

    def written(message: Any) -> Any:
        keep_early(driver, {"status": "success", "payload": 5})
        return write(message)

    driver.supervisor._CreateHITLDetailPayload = written  # type: ignore[method-assign]
    assert driver.start(task).state == "success"
    assert driver.supervisor.xcom("paid") == 5


def test_progress_keeps_the_wait_alive(driver: Driver) -> None:
    """The API server extends the deadline, so the task suspends again when the old timer fires."""
    task = waits(response_timeout=timedelta(seconds=60))
    suspended = driver.start(task)
    late = (datetime.now(UTC) + timedelta(seconds=500)).isoformat()
    moved = {**suspended.handoff, "deadline": late, "progress": [["2026-03-01T12:00:00+00:00", "half way"]]}
    timeout = {"error": "Timeout", "error_type": "timeout"}
    rows = len(driver.supervisor.list_messages("CreateHITLDetailPayload"))
    again = driver.resume_with(task, {"handoff": moved, "event": timeout})
    assert again.state == SUSPENDED
    assert again.timeout is not None
    assert 400 < again.timeout <= 500
    assert len(driver.supervisor.list_messages("CreateHITLDetailPayload")) == rows, (
        "a row that is written loses its answer"
    )
    over = {**moved, "deadline": "2026-03-01T12:00:00+00:00"}
    ended = driver.resume_with(task, {"handoff": over, "event": timeout})
    assert isinstance(ended.error, HumanTimeout)


def test_url_and_secret_are_available_in_advance(monkeypatch: pytest.MonkeyPatch) -> None:
    """Any task of the run can get them. Secrets differ by run, key and map index."""
    monkeypatch.setenv("AIRFLOW__API__BASE_URL", "https://airflow.example/base/")
    monkeypatch.setenv("AIRFLOW__HANDOFF__SECRET_KEY", "a key that only this test knows")
    task = waits(callback_key="payment of 7")

    class Ti:
        dag_id, run_id, task_id, map_index = "d", "r 1", "before", -1

    context: Any = {"ti": Ti()}
    url = "https://airflow.example/base/handoff/v1/dags/d/runs/r%201/callbacks/payment%20of%207"
    assert task.callback_url(context) == url
    assert task.callback_url(context, 3) == f"{url}?map_index=3"
    secret = task.callback_secret(context)
    keys = LinkKeys.parse("a key that only this test knows")
    assert secret == callback.create_sender_secret(keys, Address("d", "r 1", "payment of 7"))
    assert secret != task.callback_secret(context, 0)


class Payment(pydantic.BaseModel):
    """A payload."""

    id: int


def test_a_model_is_a_schema() -> None:
    """A Pydantic model is converted to its JSON schema."""
    assert waits(payload_schema=Payment).payload_schema["required"] == ["id"]


def test_a_dag_with_params_may_wait_for_callbacks() -> None:
    """Dag params are not treated as form fields."""
    with DAG("d", schedule=None, params={"team": "data"}):
        task = ExternalCallbackOperator(task_id="paid")
        mapped = ExternalCallbackOperator.partial(task_id="each").expand(subject=["a", "b"])
    assert list(task.form) == list(mapped.unmap({"subject": "a"}).form) == [callback.STATUS, callback.PAYLOAD]


@pytest.mark.parametrize(
    ("arguments", "reported"),
    [
        ({"options": ["a"]}, "accept options"),
        ({"params": {"a": 1}}, "accept params"),
        ({"on_fatal": "retry"}, '"on_fatal" must be one of'),
        ({"escalate_to": ["ada"]}, '"escalate_to" needs'),
        ({"assigned_users": ["ada"]}, "manual=True"),
        ({"payload_schema": {"type": "strange"}}, "JSON Schema"),
        ({"payload_schema": 7}, "JSON schema or a pydantic model"),
    ],
)
def test_invalid_arguments_fail_at_parse_time(arguments: dict[str, Any], reported: str) -> None:
    """The message explains the fix."""
    with pytest.raises(InvalidQuestion, match=reported):
        waits(**arguments)
