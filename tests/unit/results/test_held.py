"""Downstream tasks receive exactly the result that was approved."""

from __future__ import annotations

from datetime import UTC, datetime
from decimal import Decimal
from typing import Any

import pytest
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.sdk import DAG, task
from dev.harness import SUSPENDED, TIMEOUT, Driver, Outcome, build_event
from pydantic import BaseModel

from airflow_handoff._schema.keys import XCom
from airflow_handoff.hitl.delivery import callback
from airflow_handoff.operators.callback import ExternalCallbackOperator
from airflow_handoff.operators.taskflow import ApprovalFunctionOperator, create_decorator

MIRA, OLAF = {"to": "Mira", "amount": 42}, {"to": "Olaf", "amount": 4200}


class Payment(BaseModel):
    """What a function may return."""

    to: str
    at: datetime


def held(value: Any, **arguments: Any) -> Any:
    """A task that holds *value* until it is approved."""

    def draft():  # type: ignore[no-untyped-def]
        return value

    draft.__annotations__["return"] = type(value)
    with DAG("d"):
        return create_decorator(ApprovalFunctionOperator, draft, {"task_id": "ask", **arguments})().operator


def exchanged(driver: Driver, task: Any, answer: dict[str, Any]) -> Outcome:
    """Change the stored result before the task resumes."""
    suspended = driver.start(task)
    driver.supervisor.xcoms["ask", -1, XCom.PENDING_RESULT] = OLAF
    return driver.resume(task, suspended, answer)


@pytest.mark.parametrize(
    ("arguments", "answer"),
    [
        ({}, build_event("Approve")),
        ({"edit": ["amount"]}, build_event("Approve", amount=42)),
        ({"required_approvals": 1, "assigned_users": ["1", "2"]}, build_event("Approve")),
        ({"response_timeout": 60, "on_timeout": "auto_approve"}, TIMEOUT),
    ],
    ids=["plain", "edited", "policy", "timeout"],
)
def test_tampered_result_is_asked_again(
    driver: Driver, arguments: dict[str, Any], answer: dict[str, Any]
) -> None:
    """The request explains why, and the displayed result is released."""
    task = held(MIRA, **arguments)
    again = exchanged(driver, task, answer)
    assert again.state == SUSPENDED, again.error
    assert "was changed after it had been shown" in driver.supervisor.row.body
    assert "was changed after it had been shown" in str(again.handoff["refused"])
    assert driver.supervisor.xcom("ask") is None
    done = driver.resume(task, again, answer)
    assert done.state == "success", done.error
    assert driver.supervisor.xcom("ask") == MIRA


def test_rejection_ignores_a_tampered_result(driver: Driver) -> None:
    """There is nothing to compare."""
    assert exchanged(driver, held(MIRA), build_event("Reject")).state == "success"
    assert driver.supervisor.xcom("ask") is None


def test_request_from_an_earlier_release_completes(driver: Driver) -> None:
    """Its state has no digest of the result."""
    task = held(MIRA)
    old = {name: value for name, value in driver.start(task).handoff.items() if name != "held"}
    assert driver.resume_with(task, {"handoff": old, "event": build_event("Approve")}).state == "success"
    assert driver.supervisor.xcom("ask") == MIRA


@pytest.mark.parametrize(
    "value",
    [
        "text",
        None,
        [1, 2.5, True],
        (1, {"a": (2,)}),
        {"x", "y", "z"},
        {"at": datetime(2026, 3, 1, 12, 0, 0, 123456, tzinfo=UTC), "sum": Decimal("1.10")},
        Payment(to="Mira", at=datetime(2026, 3, 1, tzinfo=UTC)),
    ],
    ids=lambda value: type(value).__name__,
)
def test_xcom_type_conversion_is_not_tampering(driver: Driver, value: Any) -> None:
    """An XCom may give back another class than it was given."""
    done = driver.answer(held(value), "Approve")
    assert done.state == "success", done.error


def test_fatal_callback_releases_the_displayed_payload(driver: Driver) -> None:
    """The payload is also stored until a user decides."""
    with DAG("d"):
        paid = ExternalCallbackOperator(task_id="ask", on_fatal="hitl_escalate")
    by = {"id": callback.CALLBACK_RESPONDENT.id, "name": "callback"}
    fatal = {**build_event(callback.RECEIVED, status="fatal", payload=MIRA), "responded_by_user": by}
    asked = driver.resume(paid, driver.start(paid), fatal)
    driver.supervisor.xcoms["ask", -1, "fatal"] = OLAF
    assert driver.resume(paid, asked, build_event("Approve")).state == "success"
    assert driver.supervisor.xcom("ask") == MIRA


def test_result_is_released_with_a_rejection_branch(driver: Driver) -> None:
    """Skipping the branch does not affect the result."""
    task = held(MIRA, on_reject="branch:redo")
    with task.get_dag():
        task >> [EmptyOperator(task_id="redo"), EmptyOperator(task_id="pay")]
    done = driver.answer(task, "Approve")
    assert driver.supervisor.xcom("ask") == MIRA, done.error
    assert driver.supervisor.xcom("ask", "skipmixin_key") == {"skipped": ["redo"]}


def test_repeated_request_shows_the_new_result(driver: Driver) -> None:
    """The displayed and stored results match even if the function's result changes."""
    values = iter(["pay Mira", "pay Zoe"])

    def draft() -> str:
        return next(values)

    with DAG("d"):
        task = create_decorator(ApprovalFunctionOperator, draft, {"task_id": "ask"})().operator
    again = exchanged(driver, task, build_event("Approve"))
    assert "pay Zoe" in driver.supervisor.row.body
    assert "pay Mira" not in driver.supervisor.row.body
    assert driver.resume(task, again, build_event("Approve")).state == "success"
    assert driver.supervisor.xcom("ask") == "pay Zoe"


def test_the_function_of_an_approval_can_be_async(driver):
    """Its coroutine is awaited."""

    async def draft():
        return 3

    with DAG("drafts"):
        approval = task.approval(draft)().operator
    driver.answer(approval, "Approve")
    assert driver.supervisor.xcom("draft") == 3
