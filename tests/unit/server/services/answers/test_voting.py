"""Voting through the API server: eligibility, messages and recovery."""

from __future__ import annotations

import asyncio
import json
from dataclasses import replace
from datetime import timedelta
from types import SimpleNamespace
from typing import Any
from uuid import uuid4

import httpx
import jwt
import pytest
from airflow.models import Log
from airflow.sdk import DAG
from airflow.utils.session import create_session
from dev import rows
from dev.harness import mock_supervisor
from sqlalchemy import delete
from starlette.applications import Starlette
from starlette.routing import Mount

from airflow_handoff._airflow.api_versions import drop_older_api_versions
from airflow_handoff._schema import entries
from airflow_handoff._schema.envelopes import strip_envelopes
from airflow_handoff._store import audit_log, records, tickets
from airflow_handoff.compat.versions import HAS_AWAITING_INPUT
from airflow_handoff.hitl.policy import Excluded, Level, Rules
from airflow_handoff.hitl.question import Question, Respondent, Vote
from airflow_handoff.hitl.state import REFRESH_ASSIGNEES_KEY, RequestState
from airflow_handoff.operators.hitl import HITLOperator
from airflow_handoff.server.middleware.dispatch import HandoffMiddleware
from airflow_handoff.server.services.answers import answer
from airflow_handoff.server.services.tasks import past_events, recovery

pytestmark = [pytest.mark.slow, pytest.mark.asyncio]


ALICE, BOB, ADMIN = (Respondent(id=name, name=name) for name in ("alice", "bob", "admin"))


def ask(dag_id: str, *people: Respondent, form: Any = None, **rules: Any) -> None:
    """A gate that waits under these rules."""
    policy = Rules(first=people, **rules)
    asked = rows.build_question(assigned_users=policy.everyone, **({} if form is None else {"form": form}))
    rows.add_task(dag_id, "run", "gate", policy=policy, asked=asked)


def returned(dag_id: str, index: int = -1, *, after_try: int = 0) -> list[dict[str, Any]]:
    """What the gate reads of its earlier answers."""
    reply = past_events.describe_past_events(records.read_request(dag_id, "run", "gate", index), after_try)
    return [event for event in reply["events"] if not event.get("is_cleared")]


async def facts(api: Any, dag_id: str, user: str) -> dict[str, Any]:
    """What the list of requests says of the gate."""
    response = await api.call("GET", f"/handoff/v1/requests?dag_id={dag_id}", user=user)
    assert response.status_code == 200, response.text
    return response.json()["hitl_details"][0]["handoff"]


async def test_duplicate_vote_error(api, dag_id):
    """It includes the earlier vote and the progress."""
    ask(dag_id, ALICE, BOB, required_approvals=2)
    taken = await api.approve(dag_id, "gate", user="alice", comment="fine")
    assert taken.status_code == 200, taken.text
    assert taken.json()["progress"] == "1 of 2: alice approved. Needs one more."
    rows.count_vote(dag_id, "run", "gate")
    for response in (
        await api.approve(dag_id, "gate", user="alice"),
        await api.patch(dag_id, "gate", ["Approve"], user="alice"),
    ):
        assert response.status_code == 409
        said = response.json()["detail"]
        assert said.startswith("You approved; ")
        assert said.endswith("; one more is needed.")
    known = await facts(api, dag_id, "alice")
    assert known["voted"].startswith("you approved; ")
    assert known["progress"]["waiting_for"] == [{"id": "bob", "name": "bob"}]
    assert known["votes"][0]["channel"] == "approve"
    assert (await facts(api, dag_id, "bob"))["voted"] is None
    last = await api.approve(dag_id, "gate", user="bob")
    assert last.status_code == 200
    assert last.json()["progress"] == "2 of 2: alice approved, bob approved."


async def test_the_last_voter_sees_the_outcome(api, dag_id):
    """The last voter sees the outcome."""
    ask(dag_id, ALICE, BOB, required_approvals=2)
    path = f"/handoff/v1/dags/{dag_id}/runs/run/approve/gate"
    taken = await api.call("POST", path, json={"approved": False}, user="alice")
    assert taken.json()["progress"] == "0 of 2: alice rejected. It is rejected."


async def test_a_page_shows_a_vote_that_is_being_counted(api, dag_id):
    """The voter sees the progress, and the next user sees the form."""
    ask(dag_id, ALICE, BOB, required_approvals=2, form={})
    assert (await api.approve(dag_id, "gate", user="alice", comment="fine")).status_code == 200
    address = f"/handoff/answer?dag_id={dag_id}&run_id=run&task_id=gate"
    for counted in (False, True):
        if counted:
            rows.count_vote(dag_id, "run", "gate")
        voter = (await api.call("GET", address, user="alice", cookie=True)).text
        other = (await api.call("GET", address, user="bob", cookie=True)).text
        for page in (voter, other):
            assert f"Waiting for {'bob' if page is voter else 'you'}" in page
            assert f"{'You' if page is voter else 'alice'}</strong> approved" in page
            assert ("Another answer is being saved" in page) is (page is other and not counted)
            assert "Approved by" not in page
        assert "Change your answer" in voter
        assert 'disabled aria-describedby="receipt">Approve' in voter
        assert 'class="danger" formnovalidate>Reject' in voter
        assert 'class="primary">Approve' in other
    assert (await api.approve(dag_id, "gate", user="bob")).status_code == 200
    assert "status approved" in (await api.call("GET", address, user="bob", cookie=True)).text


async def test_delay_is_limited_while_other_votes_keep_arriving(api, dag_id, monkeypatch):
    """The limit does not start again with each counted vote."""
    ask(dag_id, required_approvals=100, form={})
    assert (await api.approve(dag_id, "gate", user="alice")).status_code == 200
    read, clock, votes = answer._load_request, SimpleNamespace(now=0.0), []

    async def after_another_vote(*arguments):
        request = await read(*arguments)
        clock.now += 10
        votes.append(Vote(chosen_options=("Approve",), respondent=Respondent.from_value(f"user{len(votes)}")))
        return replace(request, state=request.state.model_copy(update={"votes": tuple(votes)}))

    monkeypatch.setattr(answer, "_load_request", after_another_vote)
    monkeypatch.setattr(answer, "POLL_SECONDS", 0)
    monkeypatch.setattr(answer, "time", SimpleNamespace(monotonic=lambda: clock.now))
    response = await api.approve(dag_id, "gate", user="bob")
    assert (response.status_code, len(votes)) == (425, 3)
    assert response.json().keys() >= {"digest", "try_number"}


@pytest.mark.parametrize(("ahead", "seconds"), [(0, 0.4), (1, 0.4), (5, 2), (20, 6)])
async def test_waiting_vote_polls_by_its_place_in_the_queue(api, dag_id, monkeypatch, ahead, seconds):
    """Tickets of later answers do not count, even if they were written first."""
    ask(dag_id, required_approvals=100, form={})
    assert (await api.approve(dag_id, "gate", user="alice")).status_code == 200
    record = records.read_request(dag_id, "run", "gate", -1)
    now = tickets.read_database_time()
    for number, place in enumerate([now - 60] * ahead + [now + 600] * 3):
        ticket = tickets.Ticket(place, f"key{number}", rows.utcnow(), 1)
        tickets.write_ticket(record, "carol", entries.User(id="carol", name="carol"), ticket, now + 900)
    sleeps = []

    async def empty_queue(duration):
        sleeps.append(duration)
        forget_tickets()
        rows.count_vote(dag_id, "run", "gate")

    monkeypatch.setattr(answer, "asyncio", SimpleNamespace(sleep=empty_queue))
    assert (await api.approve(dag_id, "gate", user="bob")).status_code == 200
    assert sleeps == [seconds]


def at_each_poll(monkeypatch: pytest.MonkeyPatch, *steps: Any) -> None:
    """Await the next step instead of sleeping while an answer is delayed."""
    left = list(steps)
    monkeypatch.setattr(answer, "asyncio", SimpleNamespace(sleep=lambda _: left.pop(0)()))


def forget_tickets() -> None:
    """Let the next vote overtake the delayed ones, as it does on an API server of an earlier release."""
    with create_session() as session:
        session.execute(delete(Log).filter_by(event="handoff_ticket"))


def before_suspension(dag_id: str, earlier_kwargs: Any) -> Any:
    """Put the gate between writing its row and storing its state. The result completes the suspension."""
    kwargs = records.read_request(dag_id, "run", "gate", -1).next_kwargs
    rows.change_task(dag_id, "run", "gate", state="running", next_kwargs=earlier_kwargs)

    async def suspend() -> None:
        rows.change_task(dag_id, "run", "gate", state=rows.SUSPENDED, next_kwargs=kwargs)

    return suspend


@pytest.mark.parametrize("case", ["first start", "resumed", "slow poll"])
async def test_vote_that_arrives_before_suspension_waits_for_other_votes(api, dag_id, case, monkeypatch):
    """Each counted vote rewrites the row, which does not make it another question."""
    ask(dag_id, required_approvals=3)
    kwargs = records.read_request(dag_id, "run", "gate", -1).next_kwargs
    suspend = before_suspension(dag_id, None if case == "first start" else kwargs)

    async def vote():
        await suspend()
        forget_tickets()
        assert (await api.approve(dag_id, "gate", user="alice")).status_code == 200
        if case == "slow poll":
            await count()

    async def count():
        rows.count_vote(dag_id, "run", "gate")

    at_each_poll(monkeypatch, vote, count)
    response = await api.approve(dag_id, "gate", user="bob")
    assert response.status_code == 200, response.text


async def test_vote_that_loses_a_race_does_not_approve_a_correction(api, dag_id, monkeypatch):
    """It reads the request again when the row is corrected but the state is not."""
    ask(dag_id, required_approvals=3)
    write = answer.AnswerService._write_answer

    async def before_a_correction(*arguments):
        monkeypatch.setattr(answer.AnswerService, "_write_answer", write)
        assert (await api.patch(dag_id, "gate", ["Approve"], {"n": 7}, user="alice")).status_code == 200
        kwargs = records.read_request(dag_id, "run", "gate", -1).next_kwargs
        rows.count_vote(dag_id, "run", "gate")
        at_each_poll(monkeypatch, before_suspension(dag_id, kwargs))
        return await write(*arguments)

    monkeypatch.setattr(answer.AnswerService, "_write_answer", before_a_correction)
    response = await api.approve(dag_id, "gate", user="bob")
    assert (response.status_code, "open" in response.json()) == (409, True), response.text


async def test_vote_is_not_stored_if_an_earlier_one_took_a_ticket_after_its_validation(
    api, dag_id, monkeypatch
):
    """Another API server can write the ticket at any time, so the order is checked under the lock."""
    monkeypatch.setattr(answer.AnswerService, "max_wait", 0)
    ask(dag_id, required_approvals=2)
    write = answer.AnswerService._write_answer

    async def before_a_ticket(service, validated, *arguments):
        tickets.write_ticket(
            validated.request.record,
            "alice",
            entries.User(id="alice", name="alice"),
            tickets.Ticket(0, "veto", rows.utcnow(), question_number=1),
            tickets.read_database_time() + 600,
        )
        return await write(service, validated, *arguments)

    monkeypatch.setattr(answer.AnswerService, "_write_answer", before_a_ticket)
    assert (await api.approve(dag_id, "gate", user="bob")).status_code == 425
    assert rows.read_task(dag_id, "run", "gate")[1].responded_at is None


@pytest.mark.parametrize(
    ("setting", "settle", "in_ui", "in_client"),
    [
        ("30", "8", 30, 30),
        ("", "8", 30, 30),
        ("", "20", 35, 35),
        ("30", "40", 30, 30),
        ("5", "8", 5, 5),
        ("120", "8", 120, 45),
        ("soon", "8", 30, 30),
    ],
)
async def test_longest_wait_is_a_setting(api, monkeypatch, setting, settle, in_ui, in_client):
    """The Python client retries, and would time out during a longer wait."""
    monkeypatch.setenv("AIRFLOW__HANDOFF__MAX_ANSWER_WAIT", setting)
    monkeypatch.setenv("AIRFLOW__HANDOFF__SETTLE_SECONDS", settle)
    service = answer.AnswerService.from_settings.__wrapped__(answer.AnswerService)
    places = [
        service.create_queue_place(answer.Submission(None, (), {}, one)) for one in ("airflow", "approve")
    ]
    assert [place.max_wait for place in places] == [in_ui, in_client]


async def test_corrected_request_is_not_reported_as_answered(api, dag_id, monkeypatch):
    """The vote in its row does not close it."""
    ask(dag_id, required_approvals=3)
    assert (await api.patch(dag_id, "gate", ["Approve"], {"n": 7}, user="alice")).status_code == 200

    async def next_vote():
        rows.count_vote(dag_id, "run", "gate")
        forget_tickets()
        assert (await api.approve(dag_id, "gate", user="admin")).status_code == 200

    at_each_poll(monkeypatch, next_vote)
    response = await api.approve(dag_id, "gate", user="bob")
    assert (response.status_code, "open" in response.json()) == (409, True), response.text


async def test_repeated_vote_is_told_that_the_first_was_saved(api, dag_id, monkeypatch):
    """After a double click, the browser shows only the second response."""
    monkeypatch.setattr(answer.AnswerService, "max_wait", 0)
    ask(dag_id, required_approvals=2)
    assert (await api.approve(dag_id, "gate", user="alice")).status_code == 200
    for user, is_own in (("alice", True), ("bob", False)):
        response = await api.approve(dag_id, "gate", user=user)
        assert (response.status_code, "earlier vote was saved" in response.text) == (425, is_own)


async def test_excluded_user_sees_reason(api, dag_id):
    """They get 403, and the request is not in their list."""
    out = (Excluded(person=ALICE, reason="alice has triggered this run: somebody else has to decide."),)
    ask(dag_id, ALICE, BOB, excluded=out)
    for response in (
        await api.approve(dag_id, "gate", user="alice"),
        await api.patch(dag_id, "gate", ["Reject"], user="alice"),
    ):
        assert (response.status_code, response.json()["detail"]) == (403, out[0].reason)
    assert (await facts(api, dag_id, "alice"))["mine"] is False
    assert (await api.approve(dag_id, "gate", user="bob")).status_code == 200


async def test_escalation_assignee_must_wait(api, dag_id):
    """The error says when they can answer."""
    ask(dag_id, ALICE, levels=(Level(after=timedelta(hours=1), people=(BOB,)),))
    address = f"/handoff/answer?dag_id={dag_id}&run_id=run&task_id=gate"
    page = (await api.call("GET", address, user="bob", cookie=True)).text
    assert "cannot answer yet" in page
    assert 'name="option"' not in page
    early = await api.approve(dag_id, "gate", user="bob")
    assert early.status_code == 403
    assert "may answer in " in early.json()["detail"]
    rows.add_task(
        dag_id, "run", "due", age=3700.0, asked=rows.build_question(assigned_users=(ALICE, BOB)),
        policy=Rules(first=(ALICE,), levels=(Level(after=timedelta(hours=1), people=(BOB,)),)),
    )  # fmt: skip
    assert (await api.approve(dag_id, "due", user="bob")).status_code == 200


async def test_a_comment_may_be_required(api, dag_id):
    """400: the answer breaks a rule, and the request stays open."""
    ask(dag_id, comment="required_on_reject")
    refused = await api.approve(dag_id, "gate", False, user="bob")
    assert refused.status_code == 400
    assert "a comment is required when rejecting" in refused.json()["detail"]
    assert (await api.approve(dag_id, "gate", False, user="bob", comment="no")).status_code == 200


async def test_a_second_vote_waits_until_the_first_is_counted(api, dag_id):
    """Airflow stores one answer at a time, so the second is delayed."""
    ask(dag_id, ALICE, BOB, required_approvals=2)
    assert (await api.approve(dag_id, "gate", user="alice")).status_code == 200
    second = asyncio.create_task(api.approve(dag_id, "gate", user="bob"))
    await asyncio.sleep(1)
    assert not second.done()
    rows.count_vote(dag_id, "run", "gate")
    assert (await second).status_code == 200
    lines = audit_log.read_entries(("handoff_answer",), dag_ids=[dag_id], limit=10)
    assert [json.loads(line.extra)["respondent"]["name"] for line in lines] == ["alice", "bob"]


async def test_concurrent_votes_both_count(api, dag_id):
    """The second is accepted after the first is counted."""
    ask(dag_id, ALICE, BOB, required_approvals=2)
    both = [asyncio.create_task(api.approve(dag_id, "gate", user=user)) for user in ("alice", "bob")]
    done, _ = await asyncio.wait(both, return_when=asyncio.FIRST_COMPLETED)
    first = next(iter(done)).result()
    assert first.status_code == 200, first.text
    rows.count_vote(dag_id, "run", "gate")
    assert [response.status_code for response in await asyncio.gather(*both)] == [200, 200]
    _, detail = rows.read_task(dag_id, "run", "gate")
    assert detail.responded_by["name"] in ("alice", "bob")


async def test_after_the_last_vote_the_request_is_answered(api, dag_id):
    """A further answer immediately gets 409, as it does without a policy."""
    ask(dag_id, ALICE, BOB, required_approvals=1)
    assert (await api.approve(dag_id, "gate", user="alice")).status_code == 200
    late = await api.approve(dag_id, "gate", user="bob")
    assert late.status_code == 409
    assert "already been answered by alice" in late.json()["detail"]


async def test_votes_can_be_read_back_from_the_audit_log(api, dag_id):
    """Those after the last clear, as an operator reads them."""
    ask(dag_id, ALICE, BOB, required_approvals=2)
    await api.approve(dag_id, "gate", user="alice", comment="fine")
    (vote,) = returned(dag_id)
    assert (vote["respondent"], vote["chosen_options"]) == ({"id": "alice", "name": "alice"}, ["Approve"])
    assert (vote["comment"], vote["channel"], vote["level"]) == ("fine", "approve", 0)
    assert vote["digest"] == rows.build_question(assigned_users=(ALICE, BOB)).digest
    assert returned(dag_id, after_try=1) == []


async def test_unprocessed_answer_is_recovered(api, dag_id):
    """If the audit log lacks it, it is read from the row."""
    ask(dag_id, ALICE, BOB, required_approvals=2)
    await api.approve(dag_id, "gate", user="alice", comment="fine")
    (answer,) = returned(dag_id)
    _, detail = rows.read_task(dag_id, "run", "gate")
    assert (answer["stands"], answer["comment"]) == (True, "fine")
    assert answer["params_input"] == {k: v for k, v in detail.params_input.items() if k != "comment"}
    rows.count_vote(dag_id, "run", "gate")
    (answer,) = returned(dag_id)
    assert not answer["stands"]


async def test_restarted_task_uses_recovered_answer(api, dag_id):
    """This runs from Airflow's endpoint to the operator's result."""
    with DAG("d"):
        gate = HITLOperator(task_id="gate", subject="Go?", options=["a", "b"], params={"n": 3}, comment=True)
    with mock_supervisor() as driver:
        suspended = driver.start(gate).handoff
    rows.add_task(dag_id, "run", "gate", asked=Question.model_validate(suspended["question"]), kind="hitl")
    taken = await api.patch(dag_id, "gate", ["b"], {"n": 4, "comment": "fine"}, user="alice")
    assert taken.status_code == 200, taken.text
    found = past_events.describe_past_events(records.read_request(dag_id, "run", "gate", -1), after_try=0)
    with mock_supervisor() as driver:
        driver.rescheduled = 1
        driver.supervisor.xcoms["gate", -1, "handoff_past_events_after_try_0"] = found
        done = driver.start(gate)
        result = driver.supervisor.xcom("gate")
    assert done.state == "success", done.error
    assert (result["chosen_options"], result["params_input"], result["comment"]) == (["b"], {"n": 4}, "fine")
    assert result["responded_by_user"] == {"id": "alice", "name": "alice"}


async def test_an_answer_stored_without_the_plugin_is_recovered(api, dag_id):
    """The answer is only in Airflow's row. One from before a clear does not count."""
    rows.add_task(dag_id, "run", "gate")
    rows.answer_directly(dag_id, "run", "gate", ["Approve"], {"n": 4, "comment": "fine"})
    (answer,) = returned(dag_id)
    assert (answer["chosen_options"], answer["params_input"]) == (["Approve"], {"n": 4})
    assert (answer["respondent"]["name"], answer["comment"], answer["stands"]) == ("mona", "fine", True)
    assert answer["asked"] == {"subject": "Buy it?", "body": None, "options": ["Approve", "Reject"]}
    rows.clear_task(dag_id, "run", "gate")
    assert returned(dag_id, after_try=1) == []
    rows.answer_directly(dag_id, "run", "gate", ["Reject"], {})
    assert [one["chosen_options"] for one in returned(dag_id, after_try=1)] == [["Reject"]]


async def test_recovery_limit_is_per_map_index(api, dag_id, monkeypatch):
    """Votes on other instances do not count toward it."""
    monkeypatch.setattr(recovery, "MAX_ENTRIES", 1)
    for index in (0, 1):
        rows.add_task(dag_id, "run", "gate", map_index=index, asked=rows.build_question(), policy=Rules())
        taken = await api.patch(dag_id, "gate", ["Approve"], map_index=index)
        assert taken.status_code == 200, taken.text
    assert [len(returned(dag_id, index)) for index in (0, 1)] == [1, 1]


@pytest.fixture
def only_newest_api():
    with drop_older_api_versions():
        yield


@pytest.mark.usefixtures("only_newest_api")
@pytest.mark.parametrize("version", [None, "2000-01-01"], ids=["latest", "before the first"])
async def test_recovery_requires_task_token(api, dag_id, version):
    """Airflow's execution API authenticates the call."""
    from airflow.api_fastapi.execution_api import app as execution

    ask(dag_id, ALICE, BOB, required_approvals=2)
    await api.approve(dag_id, "gate", user="alice", comment="fine")
    inner = execution.create_task_execution_api_app()
    path = f"/execution/xcoms/{dag_id}/run/gate/handoff_past_events_after_try_0"
    transport = httpx.ASGITransport(HandoffMiddleware(Starlette(routes=[Mount("/execution", inner)])))
    own = records.read_request(dag_id, "run", "gate", -1)
    async with (
        inner.router.lifespan_context(inner),
        httpx.AsyncClient(transport=transport, base_url="http://airflow.example") as client,
    ):
        if version:
            client.headers["Airflow-API-Version"] = version
        responses = [await client.get(path)]
        for attempt in (str(uuid4()), own.ti_id):
            token = execution._jwt_generator().generate({"sub": attempt})
            responses.append(await client.get(path, headers={"authorization": f"Bearer {token}"}))
    statuses = [response.status_code for response in responses]
    assert statuses == ([404, 404, 404] if version else [401, 404, 200]), responses[-1].text
    assert ["fine" in response.text for response in responses] == [False, False, not version]


@pytest.mark.parametrize(
    ("status", "found", "expected"),
    [(404, [{"a": 1}], 200), (404, [], 404), (403, [{}], 403), (200, [{"a": 1}], 200), (200, [], 200)],
)
async def test_recovery_requires_missing_xcom(monkeypatch, status, found, expected):
    """That response proves that the token was checked. Stored values are not trusted."""
    monkeypatch.setattr(past_events, "describe_past_events", lambda record, after_try: found)
    monkeypatch.setattr(
        records, "read_attempt", {"ti": SimpleNamespace(dag_id="d", run_id="run", task_id="gate")}.get
    )
    token = jwt.encode({"sub": "ti"}, None, "none").encode()
    sent: list[Any] = []
    airflows = b'{"detail": {"reason": "not_found"}}'

    async def app(scope, receive, send):
        await send({"type": "http.response.start", "status": status, "headers": [(b"x-a", b"1")]})
        await send({"type": "http.response.body", "body": airflows})

    async def keep(message):
        sent.append(message)

    path = "/execution/xcoms/d/run/gate/handoff_past_events_after_try_0"
    headers = [(b"authorization", b"Bearer " + token)]
    scope = {"type": "http", "method": "GET", "path": path, "headers": headers}
    await HandoffMiddleware(app)(scope, None, keep)
    assert sent[0]["status"] == expected
    body = {"key": "handoff_past_events_after_try_0", "value": found or None}
    assert sent[1]["body"] == (json.dumps(body).encode() if expected == 200 else airflows)


@pytest.mark.parametrize("grown", [True, False])
async def test_new_resolver_member_can_answer(api, dag_id, grown, locks_in_turn):
    """The answer waits while the task resolves again, at most once a minute."""
    rules, then = Rules(first=(ALICE,)), rows.utcnow() - timedelta(minutes=5)
    asked = rows.build_question(assigned_users=rules.everyone)
    rows.add_task(dag_id, "run", "gate", policy=rules, asked=asked, people_at=then)
    answering = asyncio.create_task(api.approve(dag_id, "gate", user="bob"))
    if not HAS_AWAITING_INPUT:
        # There the task waits for a trigger, which on SQLite must not be overtaken.
        assert (await answering).status_code == 403
        return
    while rows.read_task(dag_id, "run", "gate")[0] != "scheduled":
        assert not answering.done(), answering.result().text
        await asyncio.sleep(0.05)
    assert locks_in_turn == [True]
    record = records.read_request(dag_id, "run", "gate", -1)
    assert strip_envelopes(record.next_kwargs)["event"][REFRESH_ASSIGNEES_KEY] is True
    known = RequestState.from_kwargs(record.next_kwargs)
    if grown:
        known = known.model_copy(
            update={
                "policy": Rules(first=(ALICE, BOB)),
                "question": asked.model_copy(update={"assigned_users": (ALICE, BOB)}),
            }
        )
    known = known.model_copy(update={"people_at": rows.utcnow()})
    rows.change_task(
        *(dag_id, "run", "gate"), state=rows.SUSPENDED, next_kwargs=known.to_kwargs(), updated_at=then
    )
    response = await answering
    assert response.status_code == (200 if grown else 403), response.text
    if not grown:
        assert (await api.approve(dag_id, "gate", user="bob")).status_code == 403
        assert rows.read_task(dag_id, "run", "gate")[0] == rows.SUSPENDED


async def test_unnecessary_resolver_calls_are_skipped(api, dag_id):
    """Covers a recent call, a due timer, an excluded user and no resolver."""
    long_ago, soon = rows.utcnow() - timedelta(minutes=5), rows.utcnow() + timedelta(seconds=30)
    out = Excluded(person=BOB, reason="bob has triggered this run: somebody else has to decide.")
    cases = {
        "fresh": ({}, {"people_at": rows.utcnow()}),
        "timer": ({}, {"people_at": long_ago, "wakes_at": soon}),
        "excluded": ({"excluded": (out,)}, {"people_at": long_ago}),
        "ids": ({}, {}),
    }
    for name, (rules, known) in cases.items():
        policy = Rules(first=(ALICE,), **rules)
        asked = rows.build_question(assigned_users=policy.everyone)
        rows.add_task(dag_id, "run", name, policy=policy, asked=asked, **known)
        assert (await api.approve(dag_id, name, user="bob")).status_code == 403, name
        assert rows.read_task(dag_id, "run", name)[0] == rows.SUSPENDED, name
