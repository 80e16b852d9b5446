"""Run the recipes that need an API server.

``tests/system/approvals/test_recipes.py`` also runs a waiting parent.
"""

from __future__ import annotations

import itertools
import runpy
from datetime import timedelta
from types import SimpleNamespace

import httpx
import pytest
from airflow.sdk import DAG
from tests.model.roles import add_user
from tests.recipes import write_recipe

from airflow_handoff.client import HandoffClient

_NUMBERS = itertools.count()


def deploy(airflow, monkeypatch, path):
    """Deploy the Dags of a file. They keep their IDs, so the tests tell their runs apart."""
    dags = []
    original_exit = DAG.__exit__

    def collect(dag, *error):
        dags.append(dag)
        return original_exit(dag, *error)

    def parse():
        dags.clear()
        with monkeypatch.context() as patch:
            patch.setattr(DAG, "__exit__", collect)
            runpy.run_path(str(path))
        return {dag.dag_id: dag for dag in dags}

    for dag_id in parse():
        airflow.deploy(lambda dag_id=dag_id: parse()[dag_id])


def trigger(airflow, dag_id):
    run_id = f"recipe_{next(_NUMBERS)}"
    body = {"dag_run_id": run_id, "logical_date": None}
    assert airflow.call("rita", "POST", f"/api/v2/dags/{dag_id}/dagRuns", json=body).is_success
    return run_id


def answer(airflow, dag_id, run_id, task_id, user="ada", **body):
    path = f"/handoff/v1/dags/{dag_id}/runs/{run_id}/approve/{task_id}"
    return airflow.call(user, "POST", path, json=body).status_code


def test_expired_approval_stops_the_work_until_it_is_renewed(airflow, monkeypatch, tmp_path):
    deploy(airflow, monkeypatch, write_recipe("migration.py", tmp_path))
    run_id = trigger(airflow, "migration")

    def approve_and_wait(hours):
        airflow.advance("migration")
        assert answer(airflow, "migration", run_id, "approve", approved=True) == 200
        airflow.clock.shift(timedelta(hours=hours))
        airflow.advance("migration")
        return airflow.task_instance("migration", "migrate", run_id=run_id).state

    assert approve_and_wait(hours=5) == "failed"
    assert "has expired" in str(airflow.last_error)
    clear = {"dag_run_id": run_id, "task_ids": ["approve"], "include_downstream": True, "only_failed": False}
    path = "/api/v2/dags/migration/clearTaskInstances"
    assert airflow.call("rita", "POST", path, json={"dry_run": False, **clear}).is_success
    assert approve_and_wait(hours=3) == "success"


@pytest.mark.parametrize(("is_approved", "state"), [(True, "success"), (False, "failed")])
def test_shared_dag_succeeds_only_if_approved(airflow, monkeypatch, tmp_path, is_approved, state):
    deploy(airflow, monkeypatch, write_recipe("shared.py", tmp_path))
    parent_id = trigger(airflow, "report")
    airflow.execute(airflow.schedule("report")[0])
    assert airflow.task_instance("report", "get_sign_off", run_id=parent_id).state == "deferred"
    # This deployment has no triggerer that could resume the parent.
    parent = f"/api/v2/dags/report/dagRuns/{parent_id}"
    assert airflow.call("admin", "PATCH", parent, json={"state": "failed"}).is_success
    airflow.advance("sign_off")
    (request,) = airflow.call("ada", "GET", "/handoff/v1/pending?dag_id=sign_off").json()["hitl_details"]
    assert request["subject"] == f"Publish the report of {parent_id}?"
    run_id = request["task_instance"]["dag_run_id"]
    assert answer(airflow, "sign_off", run_id, "approve", approved=is_approved) == 200
    airflow.advance("sign_off")
    assert airflow.call("admin", "GET", f"/api/v2/dags/sign_off/dagRuns/{run_id}").json()["state"] == state


@pytest.mark.parametrize("is_approved", [True, False, None], ids=["approved", "rejected", "unanswered"])
def test_agent_learns_the_decision(airflow, monkeypatch, tmp_path, is_approved):
    deploy(airflow, monkeypatch, write_recipe("agent_action.py", tmp_path))
    agent = f"agent_{next(_NUMBERS)}"
    add_user(airflow, agent, "Requester", dags="DAG:agent_action")

    def forward(request):
        headers = {"content-type": "application/json"}
        response = airflow.call(
            agent, request.method, str(request.url), content=request.content, headers=headers
        )
        return httpx.Response(response.status_code, content=response.content)

    def decide(_seconds):
        airflow.advance("agent_action")
        (request,) = airflow.call("ada", "GET", "/handoff/v1/pending?dag_id=agent_action").json()[
            "hitl_details"
        ]
        assert "orders_2019" in request["body"].replace("\\", "")
        key = ("agent_action", request["task_instance"]["dag_run_id"], "review")
        assert answer(airflow, *key, user=agent, approved=True) == 403
        if is_approved is None:
            airflow.clock.shift(timedelta(hours=2))
        else:
            assert answer(airflow, *key, approved=is_approved, comment="Checked") == 200
        airflow.advance("agent_action")

    request_approval = runpy.run_path(str(write_recipe("agent.py", tmp_path)))["request_approval"]
    monkeypatch.setitem(request_approval.__globals__, "time", SimpleNamespace(sleep=decide))
    client = HandoffClient("http://airflow.example", transport=httpx.MockTransport(forward))
    decision = request_approval(client, {"tool": "drop_table", "table": "orders_2019"})
    assert decision == (bool(is_approved), None if is_approved is None else "Checked")
