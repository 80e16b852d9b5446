"""The endpoints for run status, lists and the audit log."""

from __future__ import annotations

import json

import pytest
from dev import rows

pytestmark = pytest.mark.asyncio


async def _status(api, dag_id, user="admin"):
    response = await api.call("GET", f"/handoff/v1/dags/{dag_id}/runs/run", user=user)
    assert response.status_code == 200, response.text
    return response.json()


async def test_a_waiting_run_is_interrupted(api, dag_id):
    """Metadata only: neither subject nor body nor form."""
    asked = rows.build_question("secret subject", body="secret body")
    rows.add_task(dag_id, "run", "gate", asked=asked, approval_key="manager")
    status = await _status(api, dag_id)
    assert status["status"] == "Interrupted"
    assert status["interrupt"] == status["interrupts"][0]
    assert status["interrupt"]["approval_key"] == "manager"
    assert status["interrupt"]["kind"] == "approval"
    assert "secret" not in json.dumps(status)


async def test_run_without_open_request_is_running(api, dag_id):
    """This includes the time between writing the row and suspending."""
    rows.add_task(dag_id, "run", "gate", state="running")
    assert (await _status(api, dag_id))["status"] == "Running"


@pytest.mark.parametrize("elsewhere", [None, "s3://bucket/xcom", {"encrypted": "gAAAA"}])
@pytest.mark.parametrize(("code", "outcome"), [("HumanRejected", "rejected"), ("HumanTimeout", "timed_out")])
async def test_failed_run_reports_the_reason(api, dag_id, code, outcome, elsewhere):
    """The error is the request's outcome, even with a custom XCom backend."""
    rows.add_task(dag_id, "run", "gate", state="failed")
    record = {"approval_key": "gate", "outcome": outcome, "code": code}
    rows.add_xcom(dag_id, "gate", "handoff", elsewhere or record)
    if elsewhere:
        rows.add_xcom(dag_id, "gate", "handoff_outcome", record)
    rows.set_run_state(dag_id, "run", "failed")
    status = await _status(api, dag_id)
    assert (status["status"], status["outcome"]) == ("Failed", outcome)
    assert status["error"] == {"code": code, "approval_key": "gate", "task_id": "gate", "map_index": -1}


async def test_a_run_that_failed_otherwise_is_task_failed(api, dag_id):
    """No request caused the failure."""
    rows.set_run_state(dag_id, "run", "failed")
    assert (await _status(api, dag_id))["error"]["code"] == "TaskFailed"


def _none_of(name: str, given: dict[str, object]) -> dict[object, object]:
    """Read no values: those that are too large are not even fetched."""
    assert name not in given, "the values were read"
    return {}


async def test_a_completed_run_gives_the_values_of_its_leaves(api, dag_id, monkeypatch):
    """This requires permission to read XComs."""
    tasks = {"gate": {"downstream_task_ids": ["post"]}, "post": {}}
    monkeypatch.setattr("airflow_handoff._store.dags.read_serialized_tasks", lambda *_: tasks)
    rows.add_task(dag_id, "run", "gate", state="success")
    rows.add_task(dag_id, "run", "post", state="success", ours=False, row=False)
    rows.add_xcom(dag_id, "gate", "handoff", {"outcome": "rejected", "code": None})
    rows.add_xcom(dag_id, "gate", "return_value", {"no": "leaf"})
    rows.add_xcom(dag_id, "post", "return_value", {"posted": True})
    rows.set_run_state(dag_id, "run", "success")
    status = await _status(api, dag_id)
    assert (status["status"], status["outcome"]) == ("Completed", "rejected")
    assert status["result"] == {"post": {"posted": True}}
    assert status["result_omitted"] is None
    with monkeypatch.context() as patch:
        patch.setattr(
            "airflow_handoff._airflow.apiserver.may_access",
            lambda user, method, entity, dag: entity != "XCOM",
        )
        assert (await _status(api, dag_id))["result"] is None
    monkeypatch.setattr("airflow_handoff.server.services.lists.runs.MAX_RESULT_CHARS", 5)
    monkeypatch.setattr(
        "airflow_handoff._store.xcoms.read_run_xcoms", lambda *_, **more: _none_of("task_ids", more)
    )
    status = await _status(api, dag_id)
    assert status["result"] is None
    assert "read the XComs of post" in status["result_omitted"]


async def test_a_run_id_that_several_dags_share_is_409_and_lists_them(api, dag_id):
    """The dags/... form then says which."""
    other = f"{dag_id}_other"
    rows.add_dag(other)
    rows.add_run(other, dag_id)
    rows.add_run(dag_id, dag_id)
    response = await api.call("GET", f"/handoff/v1/runs/{dag_id}")
    assert response.status_code == 409
    assert response.json()["dags"] == sorted([dag_id, other])
    response = await api.call("POST", f"/handoff/v1/runs/{dag_id}/approve/k", json={"approved": True})
    assert response.status_code == 409
    response = await api.call("POST", f"/handoff/v1/runs/{dag_id}/callbacks/k", json={"status": "success"})
    assert (response.status_code, response.json()["dags"]) == (409, sorted([dag_id, other]))


async def test_unknown_resources_return_404(api, dag_id):
    """The error lists the existing requests."""
    assert (await api.call("GET", "/handoff/v1/runs/none")).status_code == 404
    rows.add_task(dag_id, "run", "gate")
    response = await api.approve(dag_id, "other")
    assert response.status_code == 404
    assert "gate" in response.json()["detail"]


async def test_approve_error_lists_other_options(api, dag_id):
    """The answer endpoint accepts them."""
    rows.add_task(dag_id, "run", "gate", asked=rows.build_question(options=("a", "b")))
    response = await api.approve(dag_id, "gate")
    assert response.status_code == 400
    assert response.json()["allowed"]["options"] == ["a", "b"]
    path = f"/handoff/v1/dags/{dag_id}/runs/run/answer/gate"
    response = await api.call("POST", path, json={"options": ["b"], "data": {"n": 3}})
    assert response.status_code == 200, response.text
    assert response.json()["chosen_options"] == ["b"]


async def test_mapped_request_needs_map_index(api, dag_id):
    """Several instances share the key."""
    for index in (0, 1):
        rows.add_task(dag_id, "run", "gate", map_index=index)
    response = await api.approve(dag_id, "gate")
    assert response.status_code == 409
    assert response.json()["map_indexes"] == [0, 1]
    response = await api.approve(dag_id, "gate", query="?map_index=1")
    assert response.json()["map_index"] == 1


@pytest.mark.parametrize(
    "body",
    [{}, {"approved": "yes"}, {"approved": True, "extra": 1}, {"approved": True, "comment": "x" * 5000}, []],
)
async def test_invalid_approval_body_returns_422(api, dag_id, body):
    """Unknown keys are errors."""
    rows.add_task(dag_id, "run", "gate")
    path = f"/handoff/v1/dags/{dag_id}/runs/run/approve/gate"
    assert (await api.call("POST", path, json=body)).status_code == 422


async def test_list_extends_airflows_list(api, dag_id):
    """Filters, pages and permissions are Airflow's; each item says whether it is the caller's."""
    asked = rows.build_question(assigned_users=({"id": "alice", "name": "alice"},))
    rows.add_task(dag_id, "run", "gate", asked=asked, approval_key="manager")
    rows.add_task(dag_id, "run", "stock", ours=False)
    for user, mine in (("alice", True), ("bob", False)):
        path = f"/handoff/v1/requests?dag_id={dag_id}&response_received=false&limit=10"
        page = (await api.call("GET", path, user=user)).json()
        items = {item["task_instance"]["task_id"]: item for item in page["hitl_details"]}
        assert page["total_entries"] == 2
        assert items["stock"]["handoff"] is None
        assert items["gate"]["handoff"]["approval_key"] == "manager"
        assert items["gate"]["handoff"]["mine"] is mine
    bad = await api.call("GET", "/handoff/v1/requests?limit=x")
    assert bad.status_code == 422


async def test_show_request(api, dag_id):
    """The response has Airflow's and Handoff's fields."""
    rows.add_task(dag_id, "run", "gate", asked=rows.build_question("Really?"))
    shown = (await api.call("GET", f"/handoff/v1/dags/{dag_id}/runs/run/requests/gate")).json()
    assert shown["subject"] == "Really?"
    assert shown["handoff"]["digest"] == rows.build_question("Really?").digest
    missing = await api.call("GET", f"/handoff/v1/dags/{dag_id}/runs/run/requests/none")
    assert missing.status_code == 404


async def test_audit_pagination(api, dag_id):
    """Entries are sorted oldest first and can be filtered by time."""
    for name in ("one", "two", "three"):
        rows.add_task(dag_id, "run", name)
        assert (await api.patch(dag_id, name, ["Approve"])).status_code == 200
    first = (await api.call("GET", f"/handoff/v1/audit?dag_id={dag_id}&limit=2")).json()
    assert [entry["task_id"] for entry in first["entries"]] == ["one", "two"]
    rest = (await api.call("GET", f"/handoff/v1/audit?dag_id={dag_id}&offset={first['next_offset']}")).json()
    assert [entry["task_id"] for entry in rest["entries"]] == ["three"]
    assert rest["next_offset"] is None
    late = await api.call("GET", f"/handoff/v1/audit?dag_id={dag_id}&since=2100-01-01T00:00:00Z")
    assert late.json()["entries"] == []


@pytest.mark.parametrize(
    ("path", "status"),
    [
        ("/handoff/v1/audit?since=0001-01-01T00:00:00%2B23:59", 400),
        ("/handoff/v1/audit?dag_id=%00", 400),
        ("/handoff/v1/runs/a%00b", 400),
        ("/handoff/v1/audit?limit=0", 422),
        ("/handoff/v1/requests?dag_id=d&run_id=r/taskInstances/t/-1", 400),
        ("/handoff/v1/requests?dag_id=d%2FdagRuns%2Fr", 400),
        ("/handoff/v1/dags/d/runs/r/requests/t?map_index=99999999999", 422),
    ],
)
async def test_malformed_paths_are_client_errors(api, path, status):
    """A malformed path never causes a 500 response."""
    assert (await api.call("GET", path)).status_code == status


async def test_openapi_has_examples_and_every_status(api):
    """Clients are written against this OpenAPI document, so it must be complete."""
    document = (await api.call("GET", "/handoff/openapi.json", user=None)).json()
    post = document["paths"]["/v1/runs/{run_id}/approve/{approval_key}"]["post"]
    assert {"200", "400", "401", "403", "404", "409", "413", "415", "425"} <= set(post["responses"])
    assert document["components"]["schemas"]["Approval"]["examples"]


async def test_the_documentation_names_every_route(api):
    """The table of docs/reference/rest-api.md and the OpenAPI description say the same."""
    from pathlib import Path

    page = (Path(__file__).parents[4] / "docs" / "reference/rest-api.md").read_text()
    document = (await api.call("GET", "/handoff/openapi.json", user=None)).json()
    for path, operations in document["paths"].items():
        short = path.replace("/v1/dags/{dag_id}/runs/{run_id}", "/v1/runs/{run_id}")
        named = path if "/requests/" in path else short
        for method in operations:
            assert f"`{method.upper()} {named}`" in page, path


async def test_unknown_assignee_warning(api, dag_id):
    """It appears in the list and in the single request."""
    people = ({"id": "alice", "name": "A"}, {"id": "17", "name": "nobody@example.org"})
    rows.add_task(dag_id, "run", "gate", asked=rows.build_question(assigned_users=people))
    page = (await api.call("GET", f"/handoff/v1/requests?dag_id={dag_id}")).json()
    facts = page["hitl_details"][0]["handoff"]
    assert facts["assigned_checked"] is True
    (warning,) = facts["warnings"]
    assert "17 or nobody@example.org" in warning


async def test_viewer_has_no_own_requests(api, dag_id):
    """A viewer can still read the list."""
    rows.add_task(dag_id, "run", "gate")
    for user, mine in (("viewer", False), ("bob", True)):
        page = (await api.call("GET", f"/handoff/v1/requests?dag_id={dag_id}", user=user)).json()
        assert page["hitl_details"][0]["handoff"]["mine"] is mine


async def test_hidden_audit_entries_are_pointed_out(api, dag_id, monkeypatch):
    """Users without audit log permission see their own answers and a note."""
    from airflow.api_fastapi.auth.managers.models.resource_details import DagAccessEntity
    from airflow.api_fastapi.auth.managers.simple.simple_auth_manager import SimpleAuthManager

    real = SimpleAuthManager.is_authorized_dag

    def no_audit(self, *, method, user, access_entity=None, details=None):
        if access_entity is DagAccessEntity.AUDIT_LOG and user.get_id() != "admin":
            return False
        return real(self, method=method, user=user, access_entity=access_entity, details=details)

    monkeypatch.setattr(SimpleAuthManager, "is_authorized_dag", no_audit)
    for task_id, user in (("gate", "alice"), ("other", "bob")):
        rows.add_task(dag_id, "run", task_id)
        assert (await api.approve(dag_id, task_id, user=user)).status_code == 200
    for query in (f"?dag_id={dag_id}", f"?limit=1000&run_id=run&since={rows.utcnow():%Y-%m-%dT00:00:00}"):
        page = (await api.call("GET", f"/handoff/v1/audit{query}", user="alice")).json()
        mine = [entry for entry in page["entries"] if entry["dag_id"] == dag_id]
        assert [(entry["task_id"], entry["who"]) for entry in mine] == [("gate", "alice")]
        assert "only your own answers" in page["withheld"]
    everything = (await api.call("GET", f"/handoff/v1/audit?dag_id={dag_id}")).json()
    assert [entry["who"] for entry in everything["entries"]] == ["alice", "bob"]
    assert everything["withheld"] is None
    unknown = await api.call("GET", "/handoff/v1/audit?dag_id=no_such_dag", user="alice")
    assert unknown.status_code == 403


async def test_requests_that_the_user_may_answer_are_identified(api, dag_id):
    """Every request says whether the caller may answer it, those of other operators by Airflow's own rule."""
    by_name = rows.build_question(assigned_users=({"id": "3", "name": "bob"},))
    rows.add_task(dag_id, "run", "ours", asked=by_name)
    rows.add_task(dag_id, "run", "theirs", ours=False, asked=by_name)
    rows.add_task(dag_id, "run", "by_id", ours=False, asked=rows.build_question(assigned_users=("bob",)))
    rows.add_task(dag_id, "run", "anyone", ours=False)
    expected = {"bob": {"ours", "by_id", "anyone"}, "alice": {"anyone"}, "viewer": set()}
    for user, names in expected.items():
        page = (await api.call("GET", f"/handoff/v1/requests?dag_id={dag_id}", user=user)).json()
        assert {d["task_instance"]["task_id"] for d in page["hitl_details"] if d["mine"]} == names


async def test_duplicate_keys_return_409(api, dag_id):
    """The error lists task IDs that can replace the key."""
    for task_id in ("north", "south"):
        rows.add_task(dag_id, "run", task_id, approval_key="region")
    response = await api.approve(dag_id, "region")
    assert response.status_code == 409
    assert response.json()["task_ids"] == ["north", "south"]
    assert "task ID" in response.json()["detail"]
    response = await api.approve(dag_id, "south")
    assert (response.status_code, response.json()["task_id"]) == (200, "south")


async def test_unknown_map_index_error(api, dag_id):
    """For a mapped task, it lists the valid indexes."""
    rows.add_task(dag_id, "run", "gate")
    response = await api.approve(dag_id, "gate", query="?map_index=0")
    assert response.status_code == 404
    assert "is not mapped" in response.json()["detail"]
    rows.add_task(dag_id, "run", "each", map_index=3)
    response = await api.approve(dag_id, "each", query="?map_index=0")
    assert (response.status_code, response.json()["map_indexes"]) == (404, [3])


MALFORMED = [
    '{"approved": NaN}',
    '{"approved": true, "comment": "\\ud800"}',
    '{"approved": true, "zz": [1e999]}',
]


@pytest.mark.parametrize("body", [*MALFORMED, '{"approved": true, "digest": "\\ud800"}', "{", "NaN"])
async def test_unserializable_body_returns_422(api, dag_id, body):
    """The input is not echoed."""
    rows.add_task(dag_id, "run", "gate")
    path = f"/handoff/v1/dags/{dag_id}/runs/run/approve/gate"
    headers = {"content-type": "application/json"}
    response = await api.call("POST", path, content=body, headers=headers)
    assert response.status_code in (400, 409, 422), response.text
    assert response.json()["detail"]
    if response.status_code == 422:
        assert all(set(item) == {"type", "loc", "msg"} for item in response.json()["detail"])


@pytest.mark.parametrize(
    "body",
    ['{"chosen_options": NaN}', '{"chosen_options": ["Approve"], "params_input": "\\ud800"}'],
)
async def test_unserializable_body_on_airflows_endpoint(api, dag_id, body):
    """The middleware handles it the same way."""
    rows.add_task(dag_id, "run", "gate")
    path = f"/api/v2/dags/{dag_id}/dagRuns/run/taskInstances/gate/-1/hitlDetails"
    response = await api.call("PATCH", path, content=body, headers={"content-type": "application/json"})
    assert response.status_code == 422, response.text


async def test_slow_validation_does_not_block(api, dag_id, monkeypatch):
    """It runs outside the event loop."""
    import threading

    from airflow_handoff.server.services.answers import answer

    evaluate_answer, threads = answer.evaluate_answer, []
    monkeypatch.setattr(
        answer,
        "evaluate_answer",
        lambda *a: threads.append(threading.current_thread()) or evaluate_answer(*a),
    )
    rows.add_task(dag_id, "run", "gate")
    assert (await api.approve(dag_id, "gate")).status_code == 200
    assert threads
    assert threading.current_thread() not in threads


async def test_the_leaves_are_those_of_the_version_that_ran(api, dag_id, monkeypatch):
    """Later changes to the Dag do not affect the run's result."""
    rows.add_task(dag_id, "run", "post", state="success", ours=False, row=False)
    rows.add_xcom(dag_id, "post", "return_value", 1)
    rows.set_run_state(dag_id, "run", "success")
    monkeypatch.setattr("airflow_handoff._store.records.read_run_version", lambda *_: "old")
    versions = {"old": {"post": {}}, None: {"post": {"downstream_task_ids": ["new"]}, "new": {}}}
    monkeypatch.setattr(
        "airflow_handoff._store.dags.read_serialized_tasks", lambda dag, version=None: versions[version]
    )
    assert (await _status(api, dag_id))["result"] == {"post": 1}


async def test_the_version_that_ran_is_read_from_the_tasks(api, dag_id):
    """It defaults to the latest version."""
    from airflow_handoff._store import records

    rows.add_task(dag_id, "run", "post", state="success", ours=False, row=False)
    assert records.read_run_version(dag_id, "run") is None


async def test_unknown_try_returns_404(api, dag_id):
    """The current try is available by number on every Airflow version."""
    rows.add_task(dag_id, "run", "gate")
    path = f"/handoff/v1/dags/{dag_id}/runs/run/requests/gate"
    shown = await api.call("GET", f"{path}?try=1")
    assert (shown.status_code, shown.json()["handoff"]["approval_key"]) == (200, "gate")
    assert (await api.call("GET", f"{path}?try=2")).status_code == 404
