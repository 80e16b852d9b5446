"""Migrating pending requests to the standard provider."""

from __future__ import annotations

import json
from datetime import timedelta

import pytest
from airflow.models import TaskInstance
from airflow.providers.standard.operators.empty import EmptyOperator
from airflow.providers.standard.operators.hitl import ApprovalOperator as StandardApproval
from airflow.sdk import DAG, Param, TaskGroup
from airflow.serialization import serialized_objects
from airflow.utils.session import create_session
from click.testing import CliRunner
from dev import rows
from dev.harness import build_event, mock_supervisor
from sqlalchemy import update

from airflow_handoff._airflow import accounts, apiserver
from airflow_handoff._schema.envelopes import strip_envelopes
from airflow_handoff._store import dags, records
from airflow_handoff.compat.versions import HAS_AWAITING_INPUT
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.operators.hitl import HITLBranchOperator
from airflow_handoff.server.services import migration
from airflow_handoff.server.services.removal import to_standard

pytestmark = pytest.mark.asyncio


@pytest.mark.slow
async def test_only_requests_with_one_approver_are_migrated(api, dag_id, capfd):
    """Requests with multiple approvers are not migrated."""
    ends = rows.utcnow() + timedelta(days=1)
    rows.add_task(dag_id, "run", "plain", asked=rows.build_question(form={}), deadline=ends)
    rows.add_task(
        dag_id, "run", "quorum", policy=Rules(required_approvals=2, first=(Respondent.from_value("bob"),))
    )

    def run(*options: str) -> list[str]:
        capfd.readouterr()
        assert CliRunner().invoke(to_standard, options).exit_code == 1, "something is left"
        return [line.partition(": ")[2].split(":")[0] for line in sorted(capfd.readouterr().out.splitlines())]

    assert run() == ["can be migrated with --now", "not migrated"]
    assert "handoff" in strip_envelopes(records.read_request(dag_id, "run", "plain", -1).next_kwargs)
    assert run("--now") == ["migrated", "not migrated"]
    assert run() == ["not migrated"]
    interrupts = (await api.call("GET", f"/handoff/v1/dags/{dag_id}/runs/run")).json()["interrupts"]
    known = {one["task_id"]: one["expires_at"] for one in interrupts}
    # A trigger keeps its own time.
    assert bool(known["plain"]) is HAS_AWAITING_INPUT, known
    taken = await api.call(
        "PATCH",
        f"/api/v2/dags/{dag_id}/dagRuns/run/taskInstances/plain/-1/hitlDetails",
        json={"chosen_options": ["Approve"], "params_input": {}},
    )
    assert taken.status_code == 200, taken.text
    kwargs = strip_envelopes(records.read_request(dag_id, "run", "plain", -1).next_kwargs)
    with DAG("d"):
        theirs = StandardApproval(task_id="plain", subject="Buy it?")
    with mock_supervisor() as driver:
        assert driver.resume_with(theirs, {**kwargs, "event": build_event("Approve")}).state == "success"


@pytest.mark.parametrize("state", [{"version": 999}, {"question": 7}])
async def test_unreadable_request_is_listed(api, dag_id, capfd, state):
    """It would fail after Handoff is uninstalled."""
    rows.add_task(dag_id, "run", "unreadable")
    change = update(TaskInstance).filter_by(dag_id=dag_id)
    with create_session() as session:
        session.execute(change.values(next_kwargs={"handoff": state}))
    assert CliRunner().invoke(to_standard).exit_code == 1
    (line,) = [line for line in capfd.readouterr().out.splitlines() if "unreadable" in line]
    assert "not migrated" in line


async def test_unexpected_error_does_not_stop_the_other_requests(api, dag_id, capfd, monkeypatch):
    """The request is listed with the cause."""
    for name in ("first", "second"):
        rows.add_task(dag_id, "run", name)
    results = iter([KeyError("days")])

    def serialize_form(state):
        if error := next(results, None):
            raise error
        return {}

    monkeypatch.setattr(migration, "_serialize_form", serialize_form)
    assert CliRunner().invoke(to_standard, catch_exceptions=False).exit_code == 1
    output = capfd.readouterr().out
    assert (output.count("unexpected KeyError"), output.count("can be migrated")) == (1, 1)


@pytest.mark.parametrize(("user_id", "exit_code"), [("ada", 1), ("7c9e6679-7425-40de-944b-e07fc1f90ae7", 0)])
async def test_keycloak_assignee_needs_an_id(api, dag_id, capfd, monkeypatch, user_id, exit_code):
    """Keycloak's auth manager cannot look up the ID of a name."""
    monkeypatch.setattr(accounts, "is_keycloak", lambda: True)
    monkeypatch.setattr(apiserver, "filter_known_users", lambda _: None)
    question = rows.build_question(assigned_users=(Respondent(id=user_id, name="ada"),))
    rows.add_task(dag_id, "run", "ask", asked=question)
    assert CliRunner().invoke(to_standard, ["--now"]).exit_code == exit_code
    assert ("Keycloak IDs of ada" in capfd.readouterr().out) == bool(exit_code)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "problem"),
    [
        ({}, None),
        ({"options": ["Pay"], "options_mapping": {"Pay": "group.pay"}}, None),
        ({"options": ["group.refund"]}, None),
        ({"options": ["pay", "refund"]}, "full IDs of pay, refund"),
        ({"options": ["Pay"], "options_mapping": {"Pay": "pay"}}, "full IDs of pay"),
        ({"options": ["{{ 'group.pay' }}"]}, "render its options"),
        ({"subjects": ["Pay?"], "params": {"count": Param(3, type="integer")}}, None),
        ({"subjects": ["Pay?"], "options": ["pay"]}, "full IDs of pay"),
        ({"subjects": ["Pay?"], "options": ["{{ 'group.pay' }}"]}, "render its options"),
        ({"params": {"count": Param(3, type="integer"), "due": None}}, None),
        ({"params": {"note": Param("{{ ds }}", type="string"), "day": "{{ ds }}"}}, None),
        ({"params": {"days": Param(14, schema={"type": "integer", "description": "Days"})}}, None),
        (
            {
                "params": {
                    "note": Param("{{ ds }}", schema={"type": "string", "description": "Day", "default": ""})
                }
            },
            None,
        ),
        ({"params": {"count": Param("{{ 1 + 2 }}", type="integer")}}, "default of count"),
        ({"params": {"due": Param("{{ ds }}", type="string", format="date")}}, "default of due"),
    ],
)
async def test_argument_that_needs_handoff_is_listed(api, dag_id, capfd, monkeypatch, arguments, problem):
    """The standard provider imports such a Dag, and fails only after the answer."""
    arguments = {"task_id": "ask", "options": ["group.pay"], **arguments}
    with DAG(dag_id) as dag, TaskGroup("group"):
        if subjects := arguments.pop("subjects", None):
            ask = HITLBranchOperator.partial(**arguments).expand(subject=subjects)
        else:
            ask = HITLBranchOperator(subject="Pay?", **arguments)
        with TaskGroup("refund") as refund:
            EmptyOperator(task_id="send")
        ask >> [EmptyOperator(task_id="pay"), refund]
    serializer = getattr(serialized_objects, "DagSerialization", None) or serialized_objects.SerializedDAG
    stored = serializer.to_json(dag)
    monkeypatch.setattr(dags, "read_serialized_dag", lambda *_: json.loads(stored)["dag"])
    monkeypatch.setattr(dags, "read_task", lambda _: serializer.from_json(stored).get_task(ask.task_id))
    with mock_supervisor() as driver:
        outcome = driver.start(ask, map_index=0 if subjects else -1)
    rows.add_task(dag_id, "run", ask.task_id)
    rows.change_task(dag_id, "run", ask.task_id, next_kwargs=outcome.kwargs)
    capfd.readouterr()
    result = CliRunner().invoke(to_standard, catch_exceptions=False)
    assert (problem or "can be migrated") in capfd.readouterr().out
    assert result.exit_code == bool(problem)
    assert f"{result.exit_code} not migrated" in result.stderr
