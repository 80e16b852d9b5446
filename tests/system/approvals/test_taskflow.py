"""The decorators on a real Airflow."""

from __future__ import annotations

from typing import Any

import pytest


@pytest.mark.run("taskflow_claim")
def test_a_model_form_then_a_correction(run: Any) -> None:
    """The model validates the form, and the corrected instance reaches the next task."""
    (row,) = run.hitl()
    assert row["subject"] == "Hand in a claim"
    assert set(row["params"]) == {"amount", "purpose"}
    refused = run.answer("hand_in", "OK", {"amount": 5000, "purpose": "chairs"})
    assert refused.status_code == 400, refused.text
    assert run.answer("hand_in", "OK", {"amount": 500, "purpose": "tables"}).status_code == 200
    run.wait_tasks({"check": run.stack.suspended_state})
    asked = next(row for row in run.hitl() if row["task_instance"]["task_id"] == "check")
    assert asked["params"]["amount"]["value"] == 500
    assert run.answer("check", "Approve", {"amount": 400}).status_code == 200
    assert run.wait_run() == "success"
    assert run.xcom("pay") == ["Claim", 400, "tables", {"amount": {"before": 500, "after": 400}}]


@pytest.mark.run("taskflow_refunds")
def test_models_of_a_mapped_approval_reach_the_next_task(run):
    """That task runs in another process, which only parses the Dag."""
    assert run.wait_run() == "success"
    assert run.xcom("total") == 100


@pytest.mark.run("taskflow_talk")
def test_two_questions_in_one_function(run: Any) -> None:
    """The second question is on the page after the first was answered, and the function gets both."""
    assert run.hitl()[0]["subject"] == "Which?"
    assert run.answer("talk", "b").status_code == 200
    run.stack.until("the second question", lambda: run.hitl()[0]["subject"] == "How many?")
    (row,) = run.hitl()
    assert (row["body"], row["options"]) == ("Of b.", ["OK"])
    assert run.answer("talk", "OK", {"n": 7}).status_code == 200
    assert run.wait_run() == "success"
    assert run.xcom("talk") == ["b", 7, "admin"]


@pytest.mark.compat
@pytest.mark.run("taskflow_keys")
def test_a_corrected_key_reaches_a_command(run):
    """The function has no dictionary annotation."""
    assert run.answer("review", "Approve", {"path": "2027/b.csv"}).status_code == 200
    assert run.wait_run() == "success"
    assert run.xcom("load") == "/data/2027/b.csv 12.50 2027-01-15 None"
