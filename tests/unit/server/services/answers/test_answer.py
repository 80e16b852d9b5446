"""Answers through Airflow's and Handoff's endpoints."""

from __future__ import annotations

import asyncio
import copy
import json
import time
from datetime import timedelta
from types import SimpleNamespace

import pytest
from airflow.utils.session import create_session
from dev import rows
from tests.unit.server.services.answers.channels import CHANNELS, give

from airflow_handoff._schema import entries
from airflow_handoff._store import audit_log, records
from airflow_handoff.compat.versions import HAS_AWAITING_INPUT, HAS_REGIONS, get_airflow_version
from airflow_handoff.hitl.question import FormField
from airflow_handoff.server.middleware.dispatch import VALIDATED_KEY
from airflow_handoff.server.services.answers import answer, shown_question

pytestmark = [pytest.mark.slow, pytest.mark.asyncio]


@pytest.mark.parametrize("channel", CHANNELS)
async def test_valid_answer_records_the_caller(api, dag_id, channel):
    """On Airflow 3.3+, the task resumes immediately."""
    rows.add_task(dag_id, "run", "gate")
    response = await give(api, channel, dag_id, "gate", params={"n": 4}, user="alice")
    assert response.status_code == 200, response.text
    state, detail = rows.read_task(dag_id, "run", "gate")
    assert detail.responded_by == {"id": "alice", "name": "alice"}
    assert (detail.chosen_options, detail.params_input) == (["Approve"], {"n": 4})
    assert state == ("scheduled" if HAS_AWAITING_INPUT else "deferred")


@pytest.mark.parametrize("channel", CHANNELS)
@pytest.mark.parametrize(
    "params",
    [
        pytest.param({"__classname__": "x"}, id="reserved-keys"),
        pytest.param({"n": 1}, id="late-validation"),
        pytest.param({"zzz": 1}, id="unknown-keys"),
    ],
)
async def test_an_invalid_answer_leaves_the_request_open(api, dag_id, channel, params):
    """An invalid answer gets 400, and the request stays open."""
    rows.add_task(dag_id, "run", "gate")
    response = await give(api, channel, dag_id, "gate", params=params)
    if HAS_REGIONS and (channel, list(params)) == ("airflow", ["__classname__"]):
        assert response.status_code == 422, "Airflow 3.4 refuses reserved keys itself"
    else:
        assert response.status_code == 400
        body = response.json()
        assert isinstance(body["detail"], str)
        assert body["reasons"]
        assert body["allowed"]["fields"]["n"]["schema"]["minimum"] == 3
    assert rows.read_task(dag_id, "run", "gate")[1].responded_at is None
    assert (await give(api, channel, dag_id, "gate")).status_code == 200


async def test_unknown_option_is_invalid(api, dag_id):
    """Airflow 3.1 and 3.2 would accept it and fail the task."""
    rows.add_task(dag_id, "run", "gate")
    assert (await api.patch(dag_id, "gate", ["Maybe"])).status_code == 400
    assert (await api.patch(dag_id, "gate", ["Approve", "Reject"])).status_code == 400


@pytest.mark.parametrize("channel", CHANNELS)
async def test_anonymous_users_and_viewers_cannot_answer(api, dag_id, channel):
    """Anonymous users get 401, and viewers get 403."""
    rows.add_task(dag_id, "run", "gate")
    assert (await give(api, channel, dag_id, "gate", user=None)).status_code == 401
    assert (await give(api, channel, dag_id, "gate", user="viewer")).status_code == 403
    assert rows.read_task(dag_id, "run", "gate")[1].responded_at is None


@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("POST", "/handoff/v1/runs/run/approve/gate"),
        ("POST", "/handoff/v1/runs/run/answer/gate"),
        ("POST", "/handoff/v1/dags/d/runs/run/approve/gate"),
        ("POST", "/handoff/v1/dags/d/runs/run/answer/gate"),
        ("GET", "/handoff/v1/runs/run"),
        ("GET", "/handoff/v1/dags/d/runs/run"),
        ("GET", "/handoff/v1/dags/d/runs/run/requests/gate"),
        ("GET", "/handoff/v1/requests"),
        ("GET", "/handoff/v1/audit"),
        ("GET", "/handoff/v1/service"),
    ],
)
async def test_every_route_requires_authentication(api, method, path):
    """Plugin apps do not inherit Airflow's authentication."""
    rest = {"json": {"approved": True, "options": ["a"]}} if method == "POST" else {}
    if "answer" in path:
        rest = {"json": {"options": ["a"]}}
    elif method == "POST":
        rest = {"json": {"approved": True}}
    assert (await api.call(method, path, user=None, **rest)).status_code == 401
    assert (await api.call(method, path, user=None)).status_code == 401


async def test_a_cookie_works_like_a_token(api, dag_id):
    """Airflow's own page sends its login as a cookie."""
    rows.add_task(dag_id, "run", "gate")
    assert (await api.patch(dag_id, "gate", ["Approve"], cookie=True)).status_code == 200


async def test_cross_site_form_is_blocked(api, dag_id):
    """A browser sends cookies with a foreign form, but not as application/json."""
    rows.add_task(dag_id, "run", "gate")
    response = await api.call(
        "POST",
        f"/handoff/v1/dags/{dag_id}/runs/run/approve/gate",
        cookie=True,
        content=json.dumps({"approved": True}),
        headers={"content-type": "text/plain"},
    )
    assert response.status_code in (415, 422)
    assert rows.read_task(dag_id, "run", "gate")[1].responded_at is None


def while_delayed(monkeypatch, action):
    """Use a long resume delay, and call *action* instead of waiting for it."""

    async def sleep(_):
        action()

    service = answer.AnswerService(timedelta(minutes=10))
    monkeypatch.setattr(answer.AnswerService, "from_settings", lambda: service)
    monkeypatch.setattr(answer, "asyncio", SimpleNamespace(**{**vars(asyncio), "sleep": sleep}))


@pytest.mark.parametrize("channel", CHANNELS)
async def test_early_answer_is_delayed(api, dag_id, channel):
    """Resuming immediately after suspension could fail the task."""
    start = time.monotonic()
    rows.add_task(dag_id, "run", "gate", age=0.0)
    response = await give(api, channel, dag_id, "gate")
    assert response.status_code == 200
    assert time.monotonic() - start > 0.2


@pytest.mark.parametrize("channel", CHANNELS)
async def test_delayed_answer_holds_no_connection(api, dag_id, channel, monkeypatch):
    """Otherwise, delayed answers could exhaust the connection pool."""
    from airflow import settings
    from sqlalchemy import event

    pools = [settings.engine.pool, settings.async_engine.sync_engine.pool]
    out = taken = 0

    def count(step):
        def listener(*_):
            nonlocal out, taken
            out += step
            taken += 1

        return listener

    listeners = [
        (pool, name, count(step)) for pool in pools for name, step in (("checkout", 1), ("checkin", -1))
    ]
    during = []

    def end_delay():
        during.append(out)
        rows.change_task(dag_id, "run", "gate", updated_at=rows.utcnow() - timedelta(hours=1))

    while_delayed(monkeypatch, end_delay)
    rows.add_task(dag_id, "run", "gate", age=0.0)
    for listener in listeners:
        event.listen(*listener)
    try:
        assert (await give(api, channel, dag_id, "gate")).status_code == 200
    finally:
        for listener in listeners:
            event.remove(*listener)
    assert taken
    assert during == [0]


@pytest.mark.parametrize("channel", CHANNELS)
async def test_login_expires_while_answer_is_delayed(api, dag_id, channel, monkeypatch):
    """The user was authenticated when the answer arrived, so it is not lost."""
    import time_machine

    rows.add_task(dag_id, "run", "gate", age=0.0)
    with time_machine.travel(time.time()) as clock:
        while_delayed(monkeypatch, lambda: clock.shift(timedelta(days=2)))
        response = await give(api, channel, dag_id, "gate", user="alice")
        assert (await api.call("GET", "/handoff/v1/service", user="alice")).status_code == 401
    assert response.status_code == 200, response.text
    assert rows.read_task(dag_id, "run", "gate")[1].responded_by["id"] == "alice"


@pytest.mark.parametrize("channel", CHANNELS)
async def test_answer_requires_the_dag_file(api, dag_id, channel):
    """Airflow would restart the task when the file returns, unless its bundle is versioned."""
    rows.add_task(dag_id, "run", "gate")
    rows.change_dag(dag_id, is_stale=True)
    response = await give(api, channel, dag_id, "gate")
    assert response.status_code == 409, response.text
    assert f"{dag_id} was not found" in response.json()["detail"]
    assert rows.read_task(dag_id, "run", "gate")[1].responded_at is None
    rows.change_run(dag_id, "run", bundle_version="abc")
    assert (await give(api, channel, dag_id, "gate")).status_code == 200


@pytest.mark.parametrize("channel", CHANNELS)
async def test_clear_discards_delayed_answer(api, dag_id, channel, monkeypatch):
    """Its question is no longer open."""
    rows.add_task(dag_id, "run", "gate", age=0.0)
    while_delayed(monkeypatch, lambda: rows.clear_task(dag_id, "run", "gate"))
    response = await give(api, channel, dag_id, "gate")
    assert response.status_code == 409
    assert rows.read_task(dag_id, "run", "gate")[1].responded_at is None


@pytest.mark.parametrize("channel", CHANNELS)
async def test_an_early_answer_is_accepted_after_the_suspension(api, dag_id, channel):
    """An answer to a running task is accepted once the task is suspended."""
    rows.add_task(dag_id, "run", "gate", state="running", queued_age=90)
    pending = asyncio.create_task(give(api, channel, dag_id, "gate"))
    await asyncio.sleep(0.2)
    assert rows.read_task(dag_id, "run", "gate")[1].responded_at is None
    rows.change_task(dag_id, "run", "gate", state=rows.SUSPENDED)
    assert (await pending).status_code == 200
    assert rows.read_task(dag_id, "run", "gate")[1].chosen_options == ["Approve"]


@pytest.mark.skipif(not HAS_AWAITING_INPUT, reason="programs in other languages ask from Airflow 3.3 on")
async def test_early_answer_to_non_python_task_is_delayed(api, dag_id):
    """These tasks have the same race as the operators."""
    rows.add_task(
        dag_id, "run", "ask", state="running", queued_age=90, ours=False, asked=rows.build_question(form={})
    )
    rows.change_task(dag_id, "run", "ask", custom_operator_name="@task.stub")
    pending = asyncio.create_task(give(api, "airflow", dag_id, "ask"))
    await asyncio.sleep(0.2)
    assert rows.read_task(dag_id, "run", "ask")[1].responded_at is None
    rows.change_task(dag_id, "run", "ask", state=rows.SUSPENDED)
    assert (await pending).status_code == 200
    assert rows.read_task(dag_id, "run", "ask")[1].chosen_options == ["Approve"]
    assert (await give(api, "airflow", dag_id, "ask", approved=False)).status_code == 409


@pytest.mark.skipif(not HAS_AWAITING_INPUT, reason="programs in other languages ask from Airflow 3.3 on")
@pytest.mark.parametrize(("minutes_left", "expected"), [(5, 200), (-5, 409)])
async def test_late_answer_to_non_python_task_is_not_accepted(api, dag_id, minutes_left, expected):
    """Its deadline is the time at which Airflow resumes it."""
    rows.add_task(dag_id, "run", "ask", ours=False, asked=rows.build_question(form={}))
    deadline = rows.utcnow() + timedelta(minutes=minutes_left)
    rows.change_task(dag_id, "run", "ask", custom_operator_name="@task.stub", trigger_timeout=deadline)
    assert (await give(api, "airflow", dag_id, "ask")).status_code == expected


@pytest.mark.skipif(not HAS_AWAITING_INPUT, reason="programs in other languages ask from Airflow 3.3 on")
async def test_questions_without_a_digest_differ_by_creation_time(api, dag_id):
    """Questions without a digest are distinguished by their creation time."""
    from airflow.models.hitl import HITLDetail
    from airflow.utils.session import create_session

    rows.add_task(dag_id, "run", "ask", ours=False)
    rows.change_task(dag_id, "run", "ask", custom_operator_name="@task.stub")
    path = f"/api/v2/dags/{dag_id}/dagRuns/run/taskInstances/ask/-1/hitlDetails"
    page = {"sec-fetch-site": "same-origin"}

    async def seen() -> str:
        return (await api.call("GET", path, headers=page)).json()["task_instance"]["map_index"]

    first = await seen()
    with create_session() as session:
        session.get(HITLDetail, rows.read_task(dag_id, "run", "ask")[1].ti_id).created_at = rows.utcnow()
    stale = await api.patch(dag_id, "ask", ["Approve"], {"n": 5}, map_index=first)
    assert stale.status_code == 409, stale.text
    taken = await api.patch(dag_id, "ask", ["Approve"], {"n": 5}, map_index=await seen())
    assert taken.status_code == 200, taken.text


async def test_question_marker_works_without_plugin(api, dag_id):
    """Airflow ignores the marker, which matters in a rolling upgrade."""
    rows.add_task(dag_id, "run", "gate", ours=False)
    older = copy.copy(api)

    async def without_us(scope, receive, send):
        await api.app({**scope, VALIDATED_KEY: True}, receive, send)

    older.app = without_us
    index = f"-1{shown_question.encode_as_spaces('what was read')}"
    assert index.strip() == "-1" != index
    response = await older.patch(dag_id, "gate", ["Approve"], {"n": 5}, map_index=index)
    assert response.status_code == 200, response.text
    assert rows.read_task(dag_id, "run", "gate")[1].chosen_options == ["Approve"]


@pytest.mark.parametrize("channel", CHANNELS)
async def test_slow_suspension_returns_425(api, dag_id, channel, monkeypatch):
    """The response includes Retry-After."""
    _shorten_waits(api, monkeypatch)
    rows.add_task(dag_id, "run", "gate", state="running", queued_age=90)
    response = await give(api, channel, dag_id, "gate")
    assert response.status_code == 425
    assert int(response.headers["retry-after"]) > 0


async def test_resume_delay_does_not_extend_the_limit(api, dag_id, monkeypatch):
    """A delay that begins shortly before the limit is cut short."""
    service = answer.AnswerService(timedelta(minutes=10))
    monkeypatch.setattr(answer.AnswerService, "from_settings", lambda: service)
    monkeypatch.setattr(answer.AnswerService, "max_wait", 1)
    rows.add_task(dag_id, "run", "gate")
    response = await asyncio.wait_for(api.approve(dag_id, "gate"), 30)
    assert response.status_code == 425


def _shorten_waits(api, monkeypatch):

    monkeypatch.setattr(answer.AnswerService, "max_wait", 0.2)


@pytest.mark.parametrize("channel", CHANNELS)
async def test_an_answer_to_a_cleared_task_is_refused(api, dag_id, channel, monkeypatch):
    """Cleared and not asked again yet: 409 at once, whatever state the new attempt is in."""
    rows.add_task(dag_id, "run", "gate")
    rows.clear_task(dag_id, "run", "gate")
    monkeypatch.setattr(
        "airflow_handoff.server.services.lists.approval_keys.read_approval_keys",
        lambda dag, version: {"gate": "gate"},
    )  # the serialized Dag
    for state in (None, "scheduled", "queued", "running"):
        rows.change_task(dag_id, "run", "gate", state=state, queued_dttm=rows.utcnow())
        response = await give(api, channel, dag_id, "gate")
        assert (response.status_code, state) == (409, state), response.text
        assert "not open yet" in response.json()["detail"]
    assert rows.read_task(dag_id, "run", "gate")[1].responded_at is None


@pytest.mark.parametrize("channel", CHANNELS)
@pytest.mark.parametrize("state", ["success", "failed", "skipped", "removed"])
async def test_an_answer_to_a_marked_task_is_refused(api, dag_id, channel, state):
    """A task that was marked manually returns 409."""
    rows.add_task(dag_id, "run", "gate", state=state)
    response = await give(api, channel, dag_id, "gate")
    assert response.status_code == 409
    assert state in response.json()["detail"]
    assert rows.read_task(dag_id, "run", "gate")[1].responded_at is None


async def test_an_answer_to_an_outdated_question_is_refused(api, dag_id):
    """An answer to an outdated question gets 409 and a link to the current one."""
    first = rows.build_question("try 1")
    rows.add_task(dag_id, "run", "gate", asked=rows.build_question("try 2"))
    response = await api.approve(dag_id, "gate", digest=first.digest)
    assert response.status_code == 409
    body = response.json()
    assert body["open"] == (
        f"http://airflow.example/airflow/prod/dags/{dag_id}/runs/run/tasks/gate/required_actions"
    )
    assert body["digest"] == rows.build_question("try 2").digest
    assert (await api.approve(dag_id, "gate", try_number=7)).status_code == 409
    assert rows.read_task(dag_id, "run", "gate")[1].responded_at is None
    good = await api.approve(dag_id, "gate", digest=body["digest"], try_number=1)
    assert good.status_code == 200


async def test_the_airflow_ui_answers_only_the_displayed_question(api, dag_id):
    """An answer is accepted only while the displayed question is open."""
    rows.add_task(dag_id, "run", "gate", asked=rows.build_question("try 1"))
    path = f"/api/v2/dags/{dag_id}/dagRuns/run/taskInstances/gate/-1/hitlDetails"
    page = {
        "referer": f"http://airflow.example/airflow/prod/dags/{dag_id}/runs/run/tasks/gate/required_actions"
    }
    plain = (await api.call("GET", path)).json()["task_instance"]["map_index"]
    assert plain == -1, "to a program it is a number"

    async def index():
        detail = (await api.call("GET", path, headers=page)).json()
        assert set(detail["params"]) == {"n"}, "the form is Airflow's own"
        return detail["task_instance"]["map_index"]

    old = await index()
    rows.clear_task(dag_id, "run", "gate")
    rows.ask_again(dag_id, "run", "gate", rows.build_question("try 2"))
    new = await index()
    assert old != new
    assert int(old) == int(new) == -1
    stale = await api.patch(dag_id, "gate", ["Approve"], {"n": 5}, map_index=old)
    assert stale.status_code == 409, stale.text
    assert stale.json()["open"] == page["referer"]
    assert page["referer"] in stale.json()["detail"], "the sentence names the open one"
    taken = await api.patch(dag_id, "gate", ["Approve"], {"n": 5}, map_index=new)
    assert taken.status_code == 200, taken.text
    assert rows.read_task(dag_id, "run", "gate")[1].params_input == {"n": 5}


async def test_validation_error_is_shown_in_airflow_ui(api, dag_id):
    """The reason appears above the question and in the audit log."""
    rows.add_task(dag_id, "run", "gate")
    path = f"/api/v2/dags/{dag_id}/dagRuns/run/taskInstances/gate/-1/hitlDetails"
    page, token = {"sec-fetch-site": "same-origin"}, api.headers("admin", cookie=True)["cookie"]
    index = (await api.call("GET", path, headers=page)).json()["task_instance"]["map_index"]
    program = await api.patch(dag_id, "gate", ["Approve"], {"n": "x"}, map_index=index)
    assert (program.status_code, "set-cookie" in program.headers) == (400, False)
    assert not audit_log.read_entries(("handoff_refused",), dag_ids=[dag_id], limit=10)
    refused = await api.patch(dag_id, "gate", ["Approve"], {"n": "x"}, map_index=index, headers=page)
    assert refused.status_code == 400
    kept = refused.headers["set-cookie"]
    assert f"Path=/airflow/prod{path};" in kept, "the address without the blanks"
    page["cookie"] = f"{token}; {kept.partition(';')[0]}"
    body = (await api.call("GET", path, headers=page)).json()["body"]
    assert body.startswith("> **Your last answer was not accepted.** ")
    assert refused.json()["detail"] in body
    (line,) = audit_log.read_entries(("handoff_refused",), dag_ids=[dag_id], limit=10)
    assert (line.owner, line.task_id) == ("admin", "gate")
    assert json.loads(line.extra)["reason"] == refused.json()["detail"]
    taken = await api.patch(dag_id, "gate", ["Approve"], {"n": 5}, map_index=index, headers=page)
    assert taken.status_code == 200, taken.text
    assert "Max-Age=0" in taken.headers["set-cookie"], "and is forgotten with the next answer"


async def test_every_authorized_answer_is_audited_as_by_airflow(api, dag_id, monkeypatch):
    """Airflow's endpoint writes an entry whether or not it accepts the answer."""
    from airflow.api_fastapi.auth.managers.simple.user import SimpleAuthManagerUser
    from airflow.models.log import Log
    from airflow.utils.session import create_session
    from sqlalchemy import select

    monkeypatch.setattr(SimpleAuthManagerUser, "get_display_name", lambda _: "Ada Admin", raising=False)
    rows.add_task(dag_id, "run", "gate")
    rows.add_task(dag_id, "run", "standard", ours=False)
    for task_id in ("gate", "standard"):
        assert (await api.patch(dag_id, task_id, ["Approve"], user="viewer")).status_code == 403
        assert (await api.patch(dag_id, task_id, [], {"password": "hunter22"})).status_code == 422
        for status in (200, 409):
            assert (await api.patch(dag_id, task_id, ["Approve"], {"n": 5})).status_code == status
    with create_session() as session:
        columns = (Log.task_id, Log.owner, Log.owner_display_name, Log.run_id, Log.extra)
        found = session.execute(select(*columns).filter_by(event="update_hitl_detail").order_by(Log.id)).all()

    def entries(task_id):
        own = [(row[1:4], json.loads(row.extra)) for row in found if row.task_id == task_id]
        return [(who, facts["chosen_options"], facts["params_input"]) for who, facts in own]

    # Airflow 3.1 rolls back its entry for the second answer, but Handoff keeps it.
    assert entries("gate")[: -1 if get_airflow_version() == (3, 1) else None] == entries("standard")
    assert [json.loads(row.extra).get("refused") for row in found[:3]] == [True, None, True]


async def test_stale_tab_without_referer(api, dag_id, monkeypatch):
    """A cookie identifies the last question that was read."""
    monkeypatch.setattr(
        "airflow_handoff.server.services.lists.approval_keys.read_approval_keys",
        lambda dag, version: {"gate": "gate"},
    )
    bare = rows.build_question(options=("a", "b"), form={})
    rows.add_task(dag_id, "run", "gate", asked=bare)
    path = f"/api/v2/dags/{dag_id}/dagRuns/run/taskInstances/gate/-1/hitlDetails"

    async def read(**headers: str) -> tuple[dict, str | None]:
        got = await api.call("GET", path, cookie=True, headers=headers)
        assert got.status_code == 200
        return got.json(), got.headers.get("set-cookie")

    async def answer_with(cookie: str):
        token = api.headers("admin", cookie=True)["cookie"]
        payload = {"chosen_options": ["a"], "params_input": {}}
        return await api.call("PATCH", path, json=payload, headers={"cookie": f"{token}; {cookie}"})

    shown, none = await read(**{"sec-fetch-site": "same-origin"})
    assert (shown["params"], none) == ({}, None)
    assert shown["task_instance"]["map_index"] != -1
    shown, first = await read()
    assert shown["params"] == {}
    assert first.startswith("handoff-seen=")
    assert f"Path=/airflow/prod{path}" in first
    listed = await api.call("GET", f"/api/v2/dags/{dag_id}/dagRuns/run/hitlDetails", cookie=True)
    assert "set-cookie" not in listed.headers
    program = await api.call("GET", path)
    assert "set-cookie" not in program.headers
    rows.clear_task(dag_id, "run", "gate")
    rows.ask_again(dag_id, "run", "gate", rows.build_question("And now?", options=("a", "b"), form={}))
    stale = await answer_with(first.partition(";")[0])
    assert stale.status_code == 409, stale.text
    assert "asked again" in stale.json()["detail"]
    _, second = await read()
    taken = await answer_with(second.partition(";")[0])
    assert taken.status_code == 200, taken.text


async def test_a_header_with_an_outdated_question_is_refused(api, dag_id):
    """A header that identifies an outdated question causes 409."""
    rows.add_task(dag_id, "run", "gate")
    ti_id = rows.read_task(dag_id, "run", "gate")[1].ti_id
    for stale in ("00000000-0000-0000-0000-000000000000:", f"{ti_id}:abc", "nonsense"):
        answer = await api.patch(dag_id, "gate", ["Approve"], headers={"handoff-seen": stale})
        assert answer.status_code == 409, (stale, answer.text)
    read = {"handoff-seen": f"{ti_id}:{rows.build_question().digest}"}
    assert (await api.patch(dag_id, "gate", ["Approve"], headers=read)).status_code == 200


@pytest.mark.parametrize("channel", CHANNELS)
@pytest.mark.parametrize("person", [{"id": "alice", "name": "A"}, {"id": "4711", "name": "alice"}])
async def test_assignees_match_by_id_or_name(api, dag_id, channel, person):
    """Assignees match by ID or name. Other users get 403, even admins."""
    rows.add_task(dag_id, "run", "gate", asked=rows.build_question(assigned_users=(person,)))
    assert (await give(api, channel, dag_id, "gate", user="admin")).status_code == 403
    response = await give(api, channel, dag_id, "gate", user="alice")
    assert response.status_code == 200, response.text
    detail = rows.read_task(dag_id, "run", "gate")[1]
    assert detail.assignees == [person], "what is stored stays as it was asked"
    assert detail.responded_by["id"] == "alice"


@pytest.mark.parametrize("channel", CHANNELS)
async def test_integer_user_ids_match_their_text(api, dag_id, channel, monkeypatch):
    """An auth manager whose ids are integers: 7 is the "7" that the Dag author wrote."""
    from airflow.api_fastapi.auth.managers.simple.user import SimpleAuthManagerUser

    monkeypatch.setattr(SimpleAuthManagerUser, "get_id", lambda self: 7 if self.username == "alice" else 8)
    rows.add_task(
        dag_id, "run", "gate", asked=rows.build_question(assigned_users=({"id": "7", "name": "A"},))
    )
    assert (await give(api, channel, dag_id, "gate", user="bob")).status_code == 403
    assert (await give(api, channel, dag_id, "gate", user="alice")).status_code == 200
    assert rows.read_task(dag_id, "run", "gate")[1].responded_by["id"] == "7"


@pytest.mark.parametrize("channel", CHANNELS)
async def test_numeric_username_does_not_match_id(api, dag_id, channel, monkeypatch):
    """The user named "7" is not user 7."""
    from airflow.api_fastapi.auth.managers.simple.user import SimpleAuthManagerUser

    monkeypatch.setattr(SimpleAuthManagerUser, "get_id", lambda self: 12)
    monkeypatch.setattr(SimpleAuthManagerUser, "get_name", lambda self: "7")
    rows.add_task(
        dag_id, "run", "gate", asked=rows.build_question(assigned_users=({"id": "7", "name": "A"},))
    )
    assert (await give(api, channel, dag_id, "gate", user="bob")).status_code == 403
    given = {"from": "7", "to": "bob", "until": "2999-01-01T00:00:00Z"}
    assert (await api.call("POST", "/handoff/v1/delegations", json=given, user="bob")).status_code == 403


async def test_one_concurrent_answer_wins(api, dag_id):
    """The others get 409."""
    rows.add_task(dag_id, "run", "gate")
    replies = await asyncio.gather(
        *(give(api, CHANNELS[number % 2], dag_id, "gate", bool(number % 3)) for number in range(12))
    )
    assert sorted(reply.status_code for reply in replies) == [200, *[409] * 11]


async def test_clear_after_validation_is_detected(api, dag_id, monkeypatch):
    """The write checks under a lock that the request is still open."""
    from airflow_handoff.server.services.answers.answer import AnswerService

    rows.add_task(dag_id, "run", "gate")
    write = AnswerService._write_answer

    async def clear_then_write(self, *rest):
        rows.change_task(dag_id, "run", "gate", state=None, next_kwargs=None)
        return await write(self, *rest)

    monkeypatch.setattr(AnswerService, "_write_answer", clear_then_write)
    monkeypatch.setattr(
        "airflow_handoff.server.services.lists.approval_keys.read_approval_keys",
        lambda dag, version: {"gate": "gate"},
    )
    response = await api.patch(dag_id, "gate", ["Approve"])
    assert response.status_code == 409
    assert rows.read_task(dag_id, "run", "gate")[1].responded_at is None


async def test_comment_is_stored_and_audited(api, dag_id):
    """It is separate from the form fields."""
    rows.add_task(dag_id, "run", "gate")
    response = await api.approve(dag_id, "gate", comment="Fine by me.", data={"n": 4})
    assert response.status_code == 200
    assert rows.read_task(dag_id, "run", "gate")[1].params_input == {"n": 4, "comment": "Fine by me."}
    audit = await api.call("GET", f"/handoff/v1/audit?dag_id={dag_id}")
    (entry,) = audit.json()["entries"]
    assert entry["comment"] == "Fine by me."
    assert (entry["who"], entry["channel"], entry["params_input"]) == ("admin", "approve", {"n": 4})
    assert entry["digest"] == rows.build_question().digest
    twice = await api.approve(dag_id, "gate", comment="a", data={"comment": "b"})
    assert twice.status_code == 400


async def test_an_audit_line_of_an_earlier_version_keeps_its_channel(api, dag_id):
    """It was written under another name."""
    rows.add_task(dag_id, "run", "gate")
    line = records.read_request(dag_id, "run", "gate", -1)
    entry = audit_log.build_entry(entries.Answer(), line, "admin")
    entry.extra = '{"door": "approve"}'
    with create_session() as session:
        session.add(entry)
    response = await api.call("GET", f"/handoff/v1/audit?dag_id={dag_id}")
    assert [entry["channel"] for entry in response.json()["entries"]] == ["approve"]


async def test_a_body_above_the_cap_is_413(api, dag_id):
    """The limit applies to both endpoints for Handoff's tasks."""
    rows.add_task(dag_id, "run", "gate")
    large = {"n": 4, "x": "x" * 300_000}
    assert (await api.patch(dag_id, "gate", ["Approve"], large)).status_code == 413
    assert (await api.approve(dag_id, "gate", data=large)).status_code == 413
    path = f"/handoff/v1/dags/{dag_id}/runs/run/approve/gate"

    async def chunks():
        for _ in range(40):
            yield b" " * 10_000

    headers = {"content-type": "application/json"}
    streamed = await api.call("POST", path, content=chunks(), headers=headers)
    assert streamed.status_code == 413


@pytest.mark.parametrize("channel", CHANNELS)
async def test_form_size_limit_ignores_escaping(api, dag_id, channel):
    """Escapes triple the size of non-ASCII text."""
    note = FormField("note", {"type": "string"})
    rows.add_task(dag_id, "run", "gate", asked=rows.build_question(form={"note": note}))
    text, comment = "ж" * 32_000, "😀" * 4_000
    paths = {
        "airflow": f"/api/v2/dags/{dag_id}/dagRuns/run/taskInstances/gate/-1/hitlDetails",
        "approve": f"/handoff/v1/dags/{dag_id}/runs/run/approve/gate",
    }
    bodies = {
        "airflow": {"chosen_options": ["Approve"], "params_input": {"note": text, "comment": comment}},
        "approve": {"approved": True, "data": {"note": text}, "comment": comment},
    }
    body = json.dumps(bodies[channel])
    assert body.isascii()
    method = "PATCH" if channel == "airflow" else "POST"
    headers = {"content-type": "application/json"}
    response = await api.call(method, paths[channel], content=body, headers=headers)
    assert response.status_code == 200, response.text[:300]


async def test_other_operators_are_unaffected(api, dag_id):
    """Airflow handles their answers without a delay."""
    rows.add_task(dag_id, "run", "gate", ours=False, age=0.0)
    response = await api.patch(dag_id, "gate", ["Approve"], {"n": 4})
    assert response.status_code == 200
    assert rows.read_task(dag_id, "run", "gate")[1].params_input == {"n": 4}


@pytest.mark.parametrize(
    "end",
    ["-1.0/hitlDetails", "%20-1/hitlDetails", "-1%20/hitlDetails", "0-1/hitlDetails", "-1/hitlDetails%0A"],
)
async def test_path_variants_do_not_bypass_validation(api, dag_id, end):
    """Airflow accepts "-1.0", "0-1" and, up to 3.3, a trailing newline."""
    rows.add_task(dag_id, "run", "gate")
    path = f"/api/v2/dags/{dag_id}/dagRuns/run/taskInstances/gate/{end}"
    answer = {"chosen_options": ["Approve"], "params_input": {"zzz": 1}}
    response = await api.call("PATCH", path, json=answer)
    unknown = HAS_REGIONS and end.endswith("%0A")
    assert response.status_code == (404 if unknown else 400), response.text
    assert rows.read_task(dag_id, "run", "gate")[1].responded_at is None


@pytest.mark.parametrize("index", ["999999999999999999999", "-2147483649", "1e30", "nan", "inf"])
async def test_out_of_range_index_is_left_to_airflow(index):
    """Querying the database with it would fail."""
    from airflow_handoff.server.middleware.dispatch import _parse_task_key

    path = "/api/v2/dags/d/dagRuns/r/taskInstances/t/{}/hitlDetails"
    assert _parse_task_key({"path": path.format(index)}) is None
    assert _parse_task_key({"path": path.format(2**31 - 1)}) == ("d", "r", "t", 2**31 - 1, None)


async def test_newer_state_version_returns_503(api, dag_id):
    """The error says to upgrade the API server."""
    rows.add_task(dag_id, "run", "gate")
    rows.change_task(dag_id, "run", "gate", next_kwargs={"handoff": {"version": 99}})
    for channel in CHANNELS:
        refused = await give(api, channel, dag_id, "gate")
        assert refused.status_code == 503
        assert "upgrade Handoff" in refused.json()["detail"]
        for user, status in ((None, 401), ("viewer", 403)):
            assert (await give(api, channel, dag_id, "gate", user=user)).status_code == status, "not told"
    assert rows.read_task(dag_id, "run", "gate")[1].responded_at is None
    page = await api.call("GET", f"/handoff/v1/requests?dag_id={dag_id}")
    assert page.json()["hitl_details"][0]["handoff"] is None, "the list shows what it can"
    assert (await api.call("GET", f"/handoff/v1/dags/{dag_id}/runs/run")).status_code == 200


@pytest.mark.parametrize("channel", CHANNELS)
async def test_an_answer_waits_for_a_scheduler_that_lags(api, dag_id, channel):
    """The scheduler could still fail the task until its next heartbeat."""
    from airflow.jobs.job import Job
    from airflow.utils.session import create_session
    from sqlalchemy import insert, update

    def ago(seconds):
        return rows.utcnow() - timedelta(seconds=seconds)

    rows.add_task(dag_id, "run", "gate", age=5)
    with create_session() as session:
        job = session.execute(
            insert(Job.__table__).values(job_type="SchedulerJob", state="running", latest_heartbeat=ago(9))
        ).inserted_primary_key[0]
    rows.change_task(dag_id, "run", "gate", queued_by_job_id=job)
    pending = asyncio.create_task(give(api, channel, dag_id, "gate"))
    await asyncio.sleep(0.7)
    assert not pending.done()
    assert rows.read_task(dag_id, "run", "gate")[1].responded_at is None
    with create_session() as session:
        session.execute(update(Job.__table__).where(Job.id == job).values(latest_heartbeat=rows.utcnow()))
    assert (await pending).status_code == 200
