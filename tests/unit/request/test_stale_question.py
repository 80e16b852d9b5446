"""Outdated HITL rows when the plugin is not loaded."""

from __future__ import annotations

from typing import Any

import pytest
from airflow.sdk import DAG
from airflow.sdk.execution_time import comms
from dev.harness import SUSPENDED, Driver, build_event

from airflow_handoff.compat.versions import HAS_AWAITING_INPUT
from airflow_handoff.operators.hitl import HITLOperator


@pytest.mark.parametrize(("kept", "reported"), [("try 1", True), ("try 2", False)])
def test_outdated_row_is_logged(driver: Driver, caplog: Any, capsys: Any, kept: str, reported: bool) -> None:
    """Airflow's upsert returns the old question, and the task still suspends."""

    def row(msg: Any) -> Any:
        return comms.HITLDetailRequestResult(
            ti_id=msg.ti_id, options=msg.options, subject=kept, body=None, params={}, assigned_users=[]
        )

    driver.supervisor._CreateHITLDetailPayload = row  # type: ignore[attr-defined]
    with DAG("d"):
        task = HITLOperator(task_id="ask", subject="try 2", options=["a", "b"])
    assert driver.start(task).state == SUSPENDED
    said = caplog.text + capsys.readouterr().out
    assert ("question of an earlier round" in said) is reported


EVE = {"id": "9", "name": "eve"}


def _ask() -> HITLOperator:
    with DAG("d"):
        return HITLOperator(
            task_id="ask", subject="s", options=["a", "b"], assigned_users={"id": "1", "name": "ada"}
        )


def test_auth_manager_decision_is_trusted(driver: Driver) -> None:
    """Airflow has already checked the user against the same assignees."""
    task = _ask()
    assert driver.resume(task, driver.start(task), build_event("a", user=EVE)).state == "success"


def test_auth_manager_decision_is_trusted_for_a_standard_request(driver: Driver) -> None:
    """Its row has the same assignees."""
    assert driver.resume_with(_ask(), {"event": build_event("a", user=EVE)}).state == "success"


def test_task_checks_assignees_if_the_row_is_outdated(driver: Driver) -> None:
    """Airflow checked only the assignees of an earlier round."""
    driver.supervisor.kept_people = [EVE]
    task = _ask()
    again = driver.resume(task, driver.start(task), build_event("a", user=EVE))
    assert again.state == SUSPENDED
    assert "eve is not assigned" in str(again.handoff["refused"])
    reported = {**again.handoff, "admitted": ["9"]}
    assert (
        driver.resume_with(task, {"handoff": reported, "event": build_event("a", user=EVE)}).state
        == "success"
    )


@pytest.mark.skipif(HAS_AWAITING_INPUT, reason="this Airflow needs no trigger")
@pytest.mark.parametrize("resumes", [True, False])
@pytest.mark.compat
def test_the_trigger_knows_whether_the_api_server_resumes(driver: Driver, resumes: bool) -> None:
    """It then polls less often. The form is unchanged."""
    driver.supervisor.reported_params = {"handoff:resumes": {"value": True}} if resumes else {}
    suspended = driver.start(_ask())
    assert suspended.message.trigger_kwargs["resumed_by_server"] is resumes
    assert suspended.handoff["question"]["form"] == {}
