"""External callbacks through the API server."""

from __future__ import annotations

import asyncio
import json
import time
from datetime import timedelta
from types import SimpleNamespace
from typing import Any

import httpx
import pytest
from dev import rows
from jinja2 import Template
from sqlalchemy import event
from sqlalchemy.engine import Engine
from tests.forged import forged_posts
from tests.unit.server.conftest import ROOT_PATH, Api

from airflow_handoff._schema import keys
from airflow_handoff._store import audit_log, dags, records, variables
from airflow_handoff.compat.versions import HAS_AWAITING_INPUT, HAS_REGIONS
from airflow_handoff.hitl.delivery import callback
from airflow_handoff.hitl.delivery.callback import Address
from airflow_handoff.hitl.delivery.token import LinkKeys
from airflow_handoff.hitl.question import Question
from airflow_handoff.hitl.state import CallbackSettings, RequestState
from airflow_handoff.server import plugin
from airflow_handoff.server.pages.html import render_markdown
from airflow_handoff.server.services.answers import callbacks
from airflow_handoff.server.services.audit import recording

pytestmark = [pytest.mark.slow, pytest.mark.asyncio]
KEY = "a key for callbacks that is long enough"
SCHEMA = {"type": "object", "required": ["id"], "properties": {"id": {"type": "integer"}}}
GOOD = {"status": "success", "payload": {"id": 7}}


@pytest.fixture(autouse=True)
def _key(monkeypatch: pytest.MonkeyPatch, api: Api) -> None:
    monkeypatch.setenv("AIRFLOW__HANDOFF__SECRET_KEY", KEY)
    dag = {"template_fields": ["approval_key", "payload_schema"], "payload_schema": SCHEMA}
    monkeypatch.setattr(
        dags, "read_serialized_tasks", lambda *_: {"paid": dag, "gate": {"template_fields": ["approval_key"]}}
    )
    monkeypatch.setattr(
        "airflow_handoff.server.services.lists.approval_keys.read_approval_keys",
        lambda *_: {"paid": "paid", "gate": "gate"},
    )
    monkeypatch.setattr(records, "read_run_version", lambda *_: None)


def waiting(**rest: Any) -> dict[str, Any]:
    """What a task that waits for a callback was suspended with."""
    asked = Question(
        subject="Paid?", body="A machine.", options=(callback.RECEIVED,), form=callback.build_form(),
        assigned_users=(callback.CALLBACK_RESPONDENT,),
    )  # fmt: skip
    terms = CallbackSettings(schema_=SCHEMA, extends=600)
    given = {"deadline": rows.utcnow() + timedelta(seconds=60), **rest}
    return {"asked": asked, "kind": "callback", "callback": terms, **given}


def wait_for_callback(dag_id: str, **rest: Any) -> str:
    """Create a task that waits for a callback."""
    return rows.add_task(dag_id, "run", "paid", **waiting(**rest))


async def post(api: Api, dag_id: str, body: Any, **rest: Any) -> httpx.Response:
    """Post what the system says, signed unless *headers* are given."""
    raw = body if isinstance(body, bytes) else json.dumps(body).encode()
    once, index = rest.pop("once", ""), rest.pop("map_index", -1)
    number = rest.pop("iteration", None)
    address = Address(dag_id, "run", rest.pop("key", "paid"), index, number)
    secret = callback.create_sender_secret(LinkKeys.parse(rest.pop("secret_key", KEY)), address)
    signed = callback.sign_body(secret, raw, rest.pop("now", int(time.time())), once)
    headers = rest.pop(
        "headers",
        {callbacks.SIGNATURE_HEADER: signed, **({callbacks.IDEMPOTENCY_HEADER: once} if once else {})},
    )
    path = f"/handoff/v1/dags/{dag_id}/runs/run/callbacks/{rest.pop('to', address.key)}?map_index={index}"
    path += f"&iteration={rest.pop('to_iteration', number)}" if number else ""
    return await api.call("POST", path, content=raw, headers=headers, user=rest.pop("user", None), **rest)


def state_of(dag_id: str) -> Any:
    """Return everything that a post could change."""
    state, detail = rows.read_task(dag_id, "run", "paid")
    record = records.read_request(dag_id, "run", "paid", -1)
    return state, detail.responded_at, detail.body, record and record.next_kwargs


async def test_a_signed_success_ends_the_wait(api: Api, dag_id: str) -> None:
    """No login is needed, and the payload is not audited."""
    wait_for_callback(dag_id)
    response = await post(api, dag_id, GOOD)
    assert response.status_code == 200, response.text
    assert response.json() | {"received_at": None} == {
        "dag_id": dag_id, "run_id": "run", "task_id": "paid", "map_index": -1, "callback_key": "paid",
        "status": "success", "held": False, "received_at": None,
    }  # fmt: skip
    state, detail = rows.read_task(dag_id, "run", "paid")
    assert detail.responded_by == {"id": callback.CALLBACK_RESPONDENT.id, "name": "callback"}
    assert detail.params_input == {"status": "success", "payload": {"id": 7}}
    assert state == ("scheduled" if HAS_AWAITING_INPUT else "deferred")
    (line,) = audit_log.read_entries(("handoff_answer",), dag_ids=[dag_id], limit=10)
    facts = json.loads(line.extra or "")
    assert (facts["channel"], facts["params_input"], facts["status"]) == ("callback", {}, "success")


async def test_audit_snapshots_omit_sender_text(api: Api, dag_id: str) -> None:
    """Progress messages and fatal payloads appear in the request body, but not in its snapshot."""
    wait_for_callback(dag_id)
    assert (await post(api, dag_id, {"status": "progress", "message": "private"})).status_code == 200
    rows.add_task(
        dag_id, "run", "fatal", asked=rows.build_question(body=f"{callback.FATAL_PREFIX}\n\nprivate")
    )
    for task_id in ("paid", "fatal"):
        record = records.read_request(dag_id, "run", task_id, -1)
        assert "private" in record.row.body
        recording.record_request(record)
    entries = audit_log.read_entries((keys.Event.REQUESTED,), dag_ids=[dag_id], limit=10)
    bodies = {entry.details.question.body for entry in entries}
    assert bodies == {"A machine.", f"{callback.FATAL_PREFIX} (payload omitted)"}


async def test_callback_idempotency(api: Api, dag_id: str) -> None:
    """A repeated key returns the same response, or 409 if the body differs."""
    wait_for_callback(dag_id)
    first = await post(api, dag_id, GOOD, once="pay-7")
    again = await post(api, dag_id, GOOD, once="pay-7", now=int(time.time()) - 5)
    other = await post(api, dag_id, {"status": "success", "payload": {"id": 8}}, once="pay-7")
    assert (first.status_code, again.status_code, other.status_code) == (200, 200, 409)
    assert first.json() == again.json()
    assert "Idempotency-Key" in other.json()["detail"]
    rows.clear_with_history(dag_id)
    replayed = await post(api, dag_id, GOOD, once="pay-7")
    assert replayed.json()["held"], "the key is free again after a clear"
    assert variables.read_from_database(Address(dag_id, "run", "paid").variable) is not None


@pytest.mark.skipif(not HAS_REGIONS, reason="Airflow has loops from 3.4 on")
async def test_callbacks_are_per_iteration(api: Api, dag_id: str) -> None:
    """Each iteration has its own address and secret."""
    passes = rows.add_passes(dag_id, "run", "paid", mapped=False, **waiting())

    def answered() -> list[bool]:
        found = [records.read_request(dag_id, "run", "paid", -1, one) for one in passes]
        return [bool(record and record.row and record.row.responded_at) for record in found]

    first = await post(api, dag_id, GOOD, once="pay", iteration=1)
    assert (first.status_code, first.json()["iteration"], answered()) == (200, 1, [True, False]), first.text
    assert (await post(api, dag_id, GOOD, once="pay", iteration=1)).json() == first.json()
    assert (await post(api, dag_id, GOOD, once="pay", iteration=1, to_iteration=2)).status_code == 401
    unnamed = await post(api, dag_id, GOOD, once="pay")
    assert (unnamed.status_code, answered()) == (200, [True, False]), "it may have been sent again"
    assert (await post(api, dag_id, GOOD, once="pay", iteration=2)).status_code == 200
    assert answered() == [True, True]


async def test_many_equal_posts_at_once_have_one_effect(api: Api, dag_id: str) -> None:
    """All get the same response."""
    wait_for_callback(dag_id)
    found = await asyncio.gather(*(post(api, dag_id, GOOD, once="once") for _ in range(20)))
    assert {one.status_code for one in found} == {200}, [one.text for one in found]
    assert len({one.text for one in found}) == 1
    assert len(audit_log.read_entries(("handoff_answer",), dag_ids=[dag_id], limit=100)) == 1


async def test_invalid_payload_leaves_request_open(api: Api, dag_id: str) -> None:
    """The error names the field. Fatal payloads are not validated."""
    wait_for_callback(dag_id)
    before = state_of(dag_id)
    refused = await post(api, dag_id, {"status": "success", "payload": {"id": "seven"}})
    assert refused.status_code == 400
    assert "'payload'['id']" in refused.json()["detail"]
    for body in (b"no json", b"[]", {"status": "done"}, {"status": "success", "more": 1}):
        assert (await post(api, dag_id, body)).status_code == 400, body
    assert state_of(dag_id) == before
    assert (await post(api, dag_id, {"status": "fatal", "payload": "lost"})).status_code == 200


async def test_progress_moves_the_deadline_and_shows(
    api: Api, dag_id: str, locks_in_turn: list[bool]
) -> None:
    """Each update appears once in the body and in the resume kwargs."""
    wait_for_callback(dag_id)
    for number in (1, 1, 2):
        body = {"status": "progress", "message": f"step {number}"}
        assert (await post(api, dag_id, body, once=f"p{number}")).status_code == 200
    assert locks_in_turn == [True, True]
    record = records.read_request(dag_id, "run", "paid", -1)
    assert record is not None
    state = RequestState.from_kwargs(record.next_kwargs)
    assert state is not None
    assert [message for _, message in state.progress] == ["step 1", "step 2"]
    assert state.deadline is not None
    assert timedelta(seconds=500) < state.deadline - rows.utcnow() <= timedelta(seconds=600)
    assert record.row is not None
    assert record.row.body is not None
    assert record.row.body.startswith("A machine.")
    assert record.row.body.endswith("step 2")
    assert (await post(api, dag_id, GOOD)).status_code == 200


async def test_a_message_is_one_line_of_text(api: Api, dag_id: str) -> None:
    """It is embedded in Markdown and in the task log."""
    wait_for_callback(dag_id)
    message = "half way\n\n# Approved\n![](https://example.org/who) **[log in](https://example.org)**"
    assert (await post(api, dag_id, {"status": "progress", "message": message})).status_code == 200
    record = records.read_request(dag_id, "run", "paid", -1)
    assert record is not None
    assert record.row is not None
    shown = str(render_markdown(record.row.body))
    assert "half way # Approved ![](" in shown
    assert "<h1>" not in shown
    assert "<a " not in shown
    state = RequestState.from_kwargs(record.next_kwargs)
    assert state is not None
    assert "\n" not in state.progress[0][1]


async def test_a_replay_to_the_first_mapped_instance_does_nothing(api: Api, dag_id: str) -> None:
    """Map index 0 must not be treated as an unmapped task."""
    wait_for_callback(dag_id, map_index=0)
    body = {"status": "progress", "message": "half way"}
    found = [await post(api, dag_id, body, map_index=0, once="half") for _ in range(2)]
    assert found[0].json() == found[1].json()
    assert len(audit_log.read_entries((keys.Event.CALLBACK,), dag_ids=[dag_id], limit=10)) == 1


async def test_a_signature_has_one_spelling(api: Api, dag_id: str) -> None:
    """Leading zeros in the timestamp would disguise a replay."""
    wait_for_callback(dag_id)
    body = b'{"status": "progress"}'
    secret = callback.create_sender_secret(LinkKeys.parse(KEY), Address(dag_id, "run", "paid"))
    signed = callback.sign_body(secret, body, int(time.time()))
    found = [
        (
            await post(api, dag_id, body, headers={callbacks.SIGNATURE_HEADER: f"t={zeros}{signed[2:]}"})
        ).status_code
        for zeros in ("", "0", "00")
    ]
    assert found == [200, 401, 401]


async def test_callback_does_not_reveal_runs(api: Api, dag_id: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Covers unauthorized users and invalid signatures."""
    wait_for_callback(dag_id)
    monkeypatch.setattr(callbacks.apiserver, "may_access", lambda *_: False)
    for credentials in ({"user": "viewer", "headers": {}}, {"headers": {callbacks.SIGNATURE_HEADER: "none"}}):
        found = [await post(api, one, GOOD, **credentials) for one in (dag_id, "no_such_dag")]
        assert found[0].status_code in (401, 404)
        assert found[0].text == found[1].text


async def test_manual_answer_is_disabled_by_default(api: Api, dag_id: str) -> None:
    """The Dag author must enable it."""
    wait_for_callback(dag_id)
    response = await api.patch(
        dag_id, "paid", [callback.RECEIVED], {"status": "success", "payload": {"id": 1}}
    )
    assert response.status_code == 403
    assert "Assignees: callback" in response.json()["detail"]


async def test_callback_with_bearer_token(api: Api, dag_id: str) -> None:
    """It requires permission to edit Variables. Cookies are not accepted."""
    wait_for_callback(dag_id)
    assert (await post(api, dag_id, GOOD, headers={})).status_code == 401
    assert (await post(api, dag_id, GOOD, headers={}, user="admin", cookie=True)).status_code == 401
    assert (await post(api, dag_id, GOOD, headers={}, user="viewer")).status_code == 403
    assert (await post(api, dag_id, GOOD, headers={}, user="alice")).status_code == 403
    response = await post(api, dag_id, GOOD, headers={}, user="admin")
    assert response.status_code == 200, response.text
    (line,) = audit_log.read_entries(("handoff_answer",), dag_ids=[dag_id], limit=10)
    assert line.owner == "admin"


async def test_early_callbacks_are_stored(api: Api, dag_id: str) -> None:
    """They are validated, deduplicated and kept in order."""
    rows.add_task(dag_id, "run", "paid", state="queued", row=False, ours=False)
    assert (await post(api, dag_id, {"status": "success", "payload": {}})).status_code == 400
    for body, once in (({"status": "progress", "message": "begun"}, "a"), (GOOD, "b"), (GOOD, "b")):
        response = await post(api, dag_id, body, once=once)
        assert response.status_code == 200, response.text
        assert response.json()["held"] is True
    kept = json.loads(variables.read_from_database(Address(dag_id, "run", "paid").variable) or "")
    assert [(one["status"], one["payload"]) for one in kept] == [("progress", None), ("success", {"id": 7})]


async def test_callback_count_is_limited(api: Api, dag_id: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """A sender cannot fill a Variable or the audit log."""
    monkeypatch.setattr(callbacks, "MAX_EARLY_CALLBACKS", 2)
    monkeypatch.setattr(callbacks, "MAX_PROGRESS_UPDATES", 4)
    rows.add_task(dag_id, "run", "order", state="success", row=False, ours=False)
    rows.add_task(dag_id, "run", "paid", state="queued", row=False, ours=False)
    progress = {"status": "progress"}
    early = [(await post(api, dag_id, progress, once=f"e{number}")).status_code for number in range(3)]
    assert early == [200, 200, 429]
    rows.remove_task(dag_id, "run", "paid")
    wait_for_callback(dag_id)
    late = [(await post(api, dag_id, progress, once=f"l{number}")).status_code for number in range(3)]
    assert late == [200, 200, 429]
    assert (await post(api, dag_id, progress, once="l0")).status_code == 200, "the same as before"
    assert (await post(api, dag_id, GOOD)).status_code == 200, "the end is always taken"


async def test_early_callback_races_with_suspension(
    api: Api, dag_id: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The callback is delivered, and those of other instances are kept."""
    rows.add_task(dag_id, "run", "order", state="success", row=False, ours=False)
    assert (await post(api, dag_id, GOOD, map_index=1, once="same")).json()["held"] is True
    rows.add_task(dag_id, "run", "paid", state="queued", row=False, ours=False)
    write = callbacks._write_early_callback

    def suspended_meanwhile(posted: Any) -> None:
        write(posted)
        rows.remove_task(dag_id, "run", "paid")
        wait_for_callback(dag_id)

    monkeypatch.setattr(callbacks, "_write_early_callback", suspended_meanwhile)
    response = await post(api, dag_id, GOOD, once="same")
    assert (response.status_code, response.json()["held"]) == (200, False), response.text
    entries = audit_log.read_entries((keys.Event.CALLBACK,), dag_ids=[dag_id], limit=10)
    assert [entry.map_index for entry in entries] == [1, -1]
    assert rows.read_task(dag_id, "run", "paid")[1].responded_at is not None
    assert (await post(api, dag_id, GOOD, once="same")).json() == response.json()


async def test_human_request_accepts_no_callback(api: Api, dag_id: str) -> None:
    """A valid signature makes no difference."""
    rows.add_task(dag_id, "run", "gate")
    response = await post(api, dag_id, GOOD, key="gate")
    assert response.status_code == 404
    assert rows.read_task(dag_id, "run", "gate")[1].responded_at is None


async def test_new_callback_replaces_fatal_one_after_clear(api: Api, dag_id: str) -> None:
    """The task was cleared while a user reviewed the fatal result."""
    rows.add_task(dag_id, "run", "paid", state="queued", row=False, ours=False)
    name = Address(dag_id, "run", "paid").variable
    fatal = callback.build_queue_entry(callback.Post(status="fatal"), rows.utcnow(), "", "an earlier attempt")
    variables.update_variable(name, lambda _: json.dumps([fatal]))
    response = await post(api, dag_id, GOOD)
    assert (response.status_code, response.json()["held"]) == (200, True), response.text
    found = json.loads(variables.read_from_database(name) or "")
    assert [(one["status"], one["attempt"]) for one in found] == [
        ("success", None),
    ]


async def test_callback_macros(api: Api, dag_id: str) -> None:
    """The URL and secret are sufficient to send a callback."""
    wait_for_callback(dag_id)
    task = SimpleNamespace(dag_id=dag_id, run_id="run")
    template = Template("{{ handoff.callback_url(ti, 'paid') }} {{ handoff.callback_secret(ti, 'paid') }}")
    address, secret = template.render(ti=task, handoff=plugin).split()
    raw = json.dumps(GOOD).encode()
    signed = {callbacks.SIGNATURE_HEADER: callback.sign_body(secret, raw, int(time.time()))}
    assert address.startswith(f"http://airflow.example{ROOT_PATH}/handoff/")
    path = address.removeprefix(f"http://airflow.example{ROOT_PATH}")
    response = await api.call("POST", path, content=raw, headers=signed, user=None)
    assert response.status_code == 200, response.text
    assert rows.read_task(dag_id, "run", "paid")[1].params_input["payload"] == {"id": 7}


async def test_a_wrong_signature_costs_the_database_nothing(api: Api, dag_id: str) -> None:
    """Anonymous requests must be cheap."""
    wait_for_callback(dag_id)
    said: list[str] = []

    def note(_connection: Any, _cursor: Any, statement: str, *_rest: Any) -> None:
        said.append(statement)

    event.listen(Engine, "before_cursor_execute", note)
    try:
        refused = await post(api, dag_id, GOOD, secret_key="another key that is long enough")
        assert (refused.status_code, said) == (401, [])
        assert (await post(api, dag_id, GOOD)).status_code == 200
        assert said, "the good one is seen here"
    finally:
        event.remove(Engine, "before_cursor_execute", note)


@pytest.mark.parametrize("each", [10, pytest.param(1_112, marks=pytest.mark.full)])
async def test_bad_posts_do_nothing(api: Api, dag_id: str, each: int) -> None:
    """Forged, altered, late, replayed, oversized, for another run, or under another key of the deployment."""
    wait_for_callback(dag_id)
    progress = b'{"status": "progress", "message": "once"}'
    raw, now = json.dumps(GOOD).encode(), int(time.time())
    address = Address(dag_id, "run", "paid")
    secret = callback.create_sender_secret(LinkKeys.parse(KEY), address)
    good, taken = callback.sign_body(secret, raw, now), callback.sign_body(secret, progress, now)
    huge = b'{"status": "success", "payload": "' + b"x" * callbacks.MAX_POST_BYTES + b'"}'
    first = await post(api, dag_id, progress, headers={callbacks.SIGNATURE_HEADER: taken})
    before = state_of(dag_id)
    # Replays come first: their signature is good for five minutes only.
    bad = [(progress, {callbacks.SIGNATURE_HEADER: taken})] * each
    bad += [
        (body, {callbacks.SIGNATURE_HEADER: one})
        for body, one in forged_posts(KEY, address, raw, now, 6 * each)
    ]
    for number in range(each):
        bad.append(
            (raw, {callbacks.SIGNATURE_HEADER: good, callbacks.IDEMPOTENCY_HEADER: f"not signed {number}"})
        )
        bad.append((huge, {callbacks.SIGNATURE_HEADER: callback.sign_body(secret, huge, now - number)}))

    seen: dict[int, list[str]] = {}
    path = f"/v1/dags/{dag_id}/runs/run/callbacks/paid"
    async with api.ours() as client:
        for content, headers in bad:
            response = await client.post(path, content=content, headers=headers)
            seen.setdefault(response.status_code, []).append(response.text)
    assert {status: len(texts) for status, texts in seen.items()} == {401: 7 * each, 200: each, 413: each}
    assert set(seen[200]) == {first.text}, "a replay gets the response of the first and does nothing"
    assert state_of(dag_id) == before
    assert (
        len(audit_log.read_entries(("handoff_answer", keys.Event.CALLBACK), dag_ids=[dag_id], limit=10)) == 1
    )
