"""The request page and signed links, over HTTP."""

from __future__ import annotations

import html
import re
from collections import Counter
from datetime import UTC, datetime, timedelta
from http.cookies import SimpleCookie
from typing import Any
from urllib.parse import parse_qs, urlsplit

import pytest

pytest.importorskip("airflow.models.hitl", reason="needs Airflow")

import httpx
from dev import rows
from tests.forged import forged_tokens
from tests.unit.server.conftest import ROOT_PATH, Api
from tests.unit.server.pages.forms import form_of, send
from tests.unit.server.pages.links import (
    EVIL,
    MONA,
    _keys,  # noqa: F401 - fixtures
    address,
    linked,
    token_of,
)

from airflow_handoff.compat.versions import HAS_AWAITING_INPUT
from airflow_handoff.hitl.delivery.token import LinkKeys
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.question import FormField, Respondent
from airflow_handoff.server.pages.app import decode_return_path


def answered(dag_id: str) -> Any:
    """Who answered the task ``ask``, and what."""
    row = rows.read_task(dag_id, "run", "ask")[1]
    assert row is not None
    return (row.responded_by or {}).get("name"), row.chosen_options, row.params_input


@pytest.mark.asyncio
async def test_a_page_is_answered_by_its_form_without_a_script(api: Api, dag_id: str) -> None:
    """GET, POST, redirect, and who answered; the comment and the channel are kept."""
    rows.add_task(dag_id, "run", "ask")
    page = await api.call("GET", address(dag_id), cookie=True)
    assert page.status_code == 200
    assert "Buy it?" in page.text
    assert ">Approve</button>" in page.text
    values = {**form_of(page), "option": "Approve", "field-0": "7", "comment": "Fine"}
    sent = await send(api, address(dag_id), values)
    assert sent.status_code == 303, sent.text
    assert answered(dag_id) == ("admin", ["Approve"], {"n": 7, "comment": "Fine"})
    after = await api.call("GET", sent.headers["location"].removeprefix(ROOT_PATH), cookie=True)
    assert "Answer saved" in after.text
    assert "Answered by you, and being checked" in after.text
    assert "Your values are being checked." in after.text
    assert "<form" not in after.text
    late = await send(api, address(dag_id), values, user="alice")
    assert late.status_code in (403, 409)
    again = await send(api, address(dag_id), values)
    assert again.status_code == 409
    assert "answered by you." in again.text


@pytest.mark.asyncio
async def test_validation_error_preserves_input(api: Api, dag_id: str) -> None:
    """The error appears next to the field and at the top."""
    asked = rows.build_question(
        form={"n": rows.COUNT, "why": FormField(name="why", schema={"type": "string"}, has_default=False)}
    )
    rows.add_task(dag_id, "run", "ask", asked=asked)
    page = await api.call("GET", address(dag_id), cookie=True)
    values = {**form_of(page), "option": "Approve", "field-0": "1", "field-1": "", "comment": "not lost"}
    sent = await send(api, address(dag_id), values)
    assert sent.status_code == 400
    assert re.search(r'id="field-0-notes">\s*<p class="error">1 is less than the minimum of 3', sent.text)
    assert re.search(r'id="field-1-notes">\s*<p class="error">[^<]*required', sent.text)
    assert 'aria-invalid="true"' in sent.text
    assert 'value="1"' in sent.text
    assert "not lost</textarea>" in sent.text
    assert answered(dag_id)[1] is None
    values = {**form_of(sent), "option": "Approve", "field-0": "3", "field-1": "because"}
    assert (await send(api, address(dag_id), values)).status_code == 303


@pytest.mark.asyncio
async def test_the_page_of_an_earlier_attempt_cannot_answer(api: Api, dag_id: str) -> None:
    """The page of an earlier attempt gets 409 and the open question."""
    rows.add_task(dag_id, "run", "ask")
    old = form_of(await api.call("GET", address(dag_id), cookie=True))
    rows.clear_task(dag_id, "run", "ask")
    closed = await api.call("GET", address(dag_id), cookie=True)
    assert "will be asked again" in closed.text
    sent = await send(api, address(dag_id), {**old, "option": "Approve"})
    assert sent.status_code == 409, "case answer-after-clear"
    rows.ask_again(dag_id, "run", "ask", rows.build_question("Buy two?"))
    sent = await send(api, address(dag_id), {**old, "option": "Approve"})
    assert sent.status_code == 409
    assert "changed after you opened it" in sent.text
    assert "Buy two?" in sent.text
    assert answered(dag_id)[1] is None
    assert (await send(api, address(dag_id), {**form_of(sent), "option": "Approve"})).status_code == 303


@pytest.mark.asyncio
async def test_page_and_link_cannot_answer_a_failed_task(api: Api, dag_id: str) -> None:
    """A task that was marked failed returns 409."""
    token = token_of(*linked(dag_id))
    page = form_of(await api.call("GET", address(dag_id), cookie=True))
    link = form_of(await api.call("GET", f"/handoff/link?token={token}", user=None))
    rows.change_task(dag_id, "run", "ask", state="failed")
    for path, values, user in ((address(dag_id), page, "admin"), ("/handoff/link", link, None)):
        sent = await send(api, path, {**values, "option": "Approve"}, user=user)
        assert sent.status_code == 409
        assert "its step has failed" in sent.text
    assert answered(dag_id)[1] is None


@pytest.mark.asyncio
async def test_long_options_are_shown_in_full(api: Api, dag_id: str) -> None:
    """Forty long options are shown in full as labeled radio buttons."""
    options = tuple(f"{n:02} " + "x" * 77 for n in range(40))
    rows.add_task(dag_id, "run", "ask", asked=rows.build_question(options=options))
    page = await api.call("GET", address(dag_id), cookie=True)
    assert all(page.text.count(f"<span>{option}</span>") == 1 for option in options)
    sent = await send(api, address(dag_id), {**form_of(page), "option": options[39], "field-0": "5"})
    assert sent.status_code == 303
    assert answered(dag_id)[1] == [options[39]]


@pytest.mark.asyncio
async def test_user_content_is_escaped(api: Api, dag_id: str) -> None:
    """Subject, body, option, field name, description, value, comment and person: nothing becomes markup."""
    asked = rows.build_question(
        EVIL,
        body=f"{EVIL}\n\n[a](javascript:alert(1)) ![p](https://example.org/p.png) **bold**",
        options=(EVIL, "b"),
        form={
            EVIL: FormField(name=EVIL, schema={"title": EVIL}, description=EVIL, has_default=True, value=EVIL)
        },
        assigned_users=(Respondent(id="admin", name=EVIL),),
    )
    rows.add_task(dag_id, "run", "ask", asked=asked)
    page = await api.call("GET", address(dag_id), cookie=True)
    sent = await send(api, address(dag_id), {**form_of(page), "comment": EVIL, "field-0": "{" + EVIL})
    assert (page.status_code, sent.status_code) == (200, 400)
    for shown in (page.text, sent.text):
        assert "<script>alert" not in shown
        assert "<img" not in shown
        assert 'href="javascript' not in shown
        assert "<strong>bold</strong>" in shown
    policy = page.headers["content-security-policy"]
    assert "default-src 'none'" in policy
    assert "unsafe" not in policy


@pytest.mark.asyncio
async def test_login_redirect_returns_to_page(api: Api, dag_id: str) -> None:
    """The query string is preserved, and other hosts are not allowed."""
    rows.add_task(dag_id, "run", "ask")
    wanted = address(dag_id, map_index=-1)
    away = await api.call("GET", wanted, user=None)
    assert away.status_code == 302
    target = urlsplit(away.headers["location"])
    assert target.path == f"{ROOT_PATH}/api/v2/auth/login"
    back = urlsplit(parse_qs(target.query)["next"][0])
    assert f"{back.scheme}://{back.netloc}" == "http://airflow.example"
    home = await api.call("GET", back.path.removeprefix(ROOT_PATH), cookie=True)
    assert home.headers["location"] == ROOT_PATH + wanted
    assert decode_return_path("Ly9ldmlsLmV4YW1wbGU") is None, "//evil.example"
    login = await api.call("GET", away.headers["location"].removeprefix(ROOT_PATH), user=None)
    assert login.status_code == 307, "Airflow takes the address for a safe one"
    posted = await send(api, wanted, {}, user=None)
    assert posted.status_code == 401


@pytest.mark.asyncio
async def test_csrf_protection(api: Api, dag_id: str) -> None:
    """Covers a missing token, another user's token and cross-site requests."""
    rows.add_task(dag_id, "run", "ask")
    mine = {**form_of(await api.call("GET", address(dag_id), cookie=True)), "option": "Approve"}
    theirs = form_of(await api.call("GET", address(dag_id), cookie=True, user="alice"))
    assert (await send(api, address(dag_id), {**mine, "mark": ""})).status_code == 403
    assert (await send(api, address(dag_id), {**mine, "mark": theirs["mark"]})).status_code == 403
    cross = {"sec-fetch-site": "cross-site"}
    assert (await send(api, address(dag_id), mine, headers=cross)).status_code == 403
    plain = await api.call("POST", address(dag_id), cookie=True, json=mine)
    assert plain.status_code == 415
    assert answered(dag_id)[1] is None


@pytest.mark.asyncio
async def test_user_who_cannot_answer_gets_the_reason_instead_of_buttons(api: Api, dag_id: str) -> None:
    """This applies to a viewer and to a user who is not assigned."""
    rows.add_task(
        dag_id, "run", "ask", asked=rows.build_question(assigned_users=(Respondent.from_value("bob"),))
    )
    for user, words in (("viewer", "permission to answer"), ("alice", "assigned to bob")):
        page = await api.call("GET", address(dag_id), cookie=True, user=user)
        assert words in page.text
        assert ">Approve</button>" not in page.text
        sent = await send(api, address(dag_id), {**form_of(page), "option": "Approve"}, user=user)
        assert sent.status_code == 403
    assert answered(dag_id)[1] is None


@pytest.mark.asyncio
async def test_possible_new_group_member_can_submit(api: Api, dag_id: str) -> None:
    """The resolver's result may be outdated. This does not apply to links."""
    bob = Respondent.from_value("bob")
    known = {"policy": Rules(first=(bob,)), "people_at": rows.utcnow() - timedelta(minutes=5)}
    rows.add_task(dag_id, "run", "ask", asked=rows.build_question(assigned_users=(bob,)), **known)
    page = await api.call("GET", address(dag_id), cookie=True, user="alice")
    assert ("checked again" in page.text) is HAS_AWAITING_INPUT
    assert (">Approve</button>" in page.text) is HAS_AWAITING_INPUT


@pytest.mark.asyncio
async def test_page_announces_delay(api: Api, dag_id: str) -> None:
    """It includes the duration."""
    # So far ahead that the page is young however long the first one takes to come.
    rows.add_task(dag_id, "run", "ask", age=-600)
    page = await api.call("GET", address(dag_id), cookie=True)
    reported = re.search(r'data-delay="(\d+)">(\d+) seconds<', page.text)
    assert reported, page.text
    assert reported[1] == reported[2]
    assert 0 < int(reported[1]) <= 601


@pytest.mark.asyncio
async def test_a_link_is_answered_without_a_login_once(api: Api, dag_id: str) -> None:
    """GET and HEAD have no effect, because email scanners open links."""
    ti_id, digest = linked(dag_id)
    token = token_of(ti_id, digest)
    before = rows.read_task(dag_id, "run", "ask")[1]
    for number in range(20):
        method = ("GET", "HEAD")[number % 2]
        page = await api.call(method, f"/handoff/link?token={token}", user=None)
        assert page.status_code == 200
        assert page.headers["referrer-policy"] == "no-referrer"
    after = rows.read_task(dag_id, "run", "ask")[1]
    assert before is not None
    assert after is not None
    assert (before.responded_at, before.created_at) == (after.responded_at, after.created_at)
    page = await api.call("GET", f"/handoff/link?token={token}", user=None)
    assert token not in re.sub(r'name="token" value="[^"]*"', "", page.text), "in the form only"
    for path in (f"/handoff/link?token={token}", f"/handoff/link?token={token}&option=Approve"):
        blind = await send(api, path, {"option": "Approve"}, user=None)
        assert blind.status_code == 400, "a POST to the link itself"
    blind = await send(api, "/handoff/link", {"token": token, "option": "Approve"}, user=None)
    assert blind.status_code == 403, "no page's form"
    assert answered(dag_id)[1] is None
    values = {**form_of(page), "option": "Approve", "field-0": "4"}
    sent = await send(api, "/handoff/link", values, user=None)
    assert sent.status_code == 200, sent.text
    assert "Answer saved" in sent.text
    assert answered(dag_id) == ("mona", ["Approve"], {"n": 4})
    replayed = await send(api, "/handoff/link", values, user=None)
    assert replayed.status_code == 409
    assert "answered by you." in replayed.text


@pytest.mark.full
@pytest.mark.asyncio
async def test_invalid_links_have_no_effect(api: Api, dag_id: str) -> None:
    """Covers forged, altered, swapped, expired and outdated links."""
    ti_id, digest = linked(dag_id)
    over = datetime.now(UTC) - timedelta(seconds=1)
    other = rows.add_task(dag_id, "run", "other", asked=rows.build_question(), signed_links=True)
    good, another = token_of(ti_id, digest), token_of(other, digest)
    dead = [token_of(ti_id, digest, expires_at=over), token_of(ti_id, "0" * 64)]
    form = form_of(await api.call("GET", f"/handoff/link?token={good}", user=None))
    tokens = [another, *dead, *forged_tokens(good, another, 10_000)]
    answers: Counter[int] = Counter()
    async with api.ours() as client:
        for token in tokens:
            sent = await client.post("/link", data={**form, "token": token, "option": "Approve"})
            answers[sent.status_code] += 1
    assert answers.total() == len(tokens) > 10_000
    assert set(answers) <= {403, 404, 410, 422, 429}, answers
    assert answered(dag_id)[1] is None
    assert rows.read_task(dag_id, "run", "other")[1].responded_at is None
    taken = await send(api, "/handoff/link", {**form, "option": "Approve", "field-0": "4"}, user=None)
    assert "Answer saved" in taken.text


@pytest.mark.asyncio
async def test_a_link_shows_nothing_that_was_asked_later(api: Api, dag_id: str) -> None:
    """A later question in the same attempt may be meant for another user."""
    ti_id, digest = linked(dag_id)
    later = rows.build_question("What does Bob earn?", form={})
    rows.ask_again(dag_id, "run", "ask", later)
    assert (await api.patch(dag_id, "ask", ["Approve"])).status_code == 200
    rows.change_task(dag_id, "run", "ask", state="success", next_kwargs=None)
    first, second = (token_of(ti_id, one) for one in (digest, later.digest))
    page = await api.call("GET", f"/handoff/link?token={first}", user=None)
    assert (page.status_code, "Bob" in page.text) == (410, False)
    page = await api.call("GET", f"/handoff/link?token={second}", user=None)
    assert (page.status_code, "Approved by" in page.text, "Bob" in page.text) == (200, True, False)


@pytest.mark.asyncio
async def test_late_answer_is_reported(api: Api, dag_id: str) -> None:
    """An expired link shows the outcome but cannot answer."""
    ti_id, digest = linked(dag_id)
    past = datetime.now(UTC) - timedelta(seconds=1)
    token = token_of(ti_id, digest, expires_at=past)

    async def shown() -> str:
        return (await api.call("GET", f"/handoff/link?token={token}", user=None)).text

    assert "expired" in await shown()
    rows.change_task(dag_id, "run", "ask", state="success", next_kwargs=None)
    rows.add_xcom(dag_id, "ask", "handoff", {"outcome": "timed_out", "try_number": 1})
    assert "timed out" in await shown()


@pytest.mark.asyncio
async def test_link_shows_own_vote(api: Api, dag_id: str) -> None:
    """It shows the progress, and the vote can be changed."""
    asked = rows.build_question(form={})
    rules = Rules(required_approvals=2, required_rejections=2, first=(MONA, "bob", "carol"))
    ti_id, digest = linked(dag_id, asked=asked, policy=rules)
    link = f"/handoff/link?token={token_of(ti_id, digest)}"
    first = await api.call("GET", link, user=None)
    sent = await send(api, "/handoff/link", {**form_of(first), "option": "Approve"}, user=None)
    assert sent.status_code == 200, sent.text
    rows.count_vote(dag_id, "run", "ask")
    page = await api.call("GET", link, user=None)
    assert "You approved this." in page.text
    assert "Reject instead" in page.text
    again = await send(api, "/handoff/link", {**form_of(page), "option": "Approve"}, user=None)
    assert again.status_code == 409
    assert "You approved this." in again.text
    other = await send(api, "/handoff/link", {**form_of(page), "option": "Reject"}, user=None)
    assert other.status_code == 200, other.text


@pytest.mark.asyncio
async def test_link_and_login_share_one_vote(api: Api, dag_id: str) -> None:
    """This holds even if their IDs differ."""
    people = (Respondent(id="7", name="alice"), Respondent(id="bob", name="bob"))
    asked = rows.build_question(assigned_users=people, form={})
    ti_id, digest = linked(dag_id, asked=asked, policy=Rules(first=people, required_approvals=2))
    link = f"/handoff/link?token={token_of(ti_id, digest, user=people[0])}"
    page = await api.call("GET", link, user=None)
    sent = await send(api, "/handoff/link", {**form_of(page), "option": "Approve"}, user=None)
    assert sent.status_code == 200
    rows.count_vote(dag_id, "run", "ask")
    again = await api.patch(dag_id, "ask", ["Approve"], user="alice")
    assert (again.status_code, "You approved" in again.text) == (409, True), again.text
    assert (await api.patch(dag_id, "ask", ["Approve"], user="bob")).status_code == 200


@pytest.mark.asyncio
async def test_link_uses_role_of_known_user(api: Api, dag_id: str) -> None:
    """The simple auth manager can check only the users that it lists."""
    ti_id, digest = linked(dag_id)
    for name, status in (("viewer", 403), ("alice", 200), ("nobody here", 200)):
        person = Respondent(id="7", name=name)
        page = await api.call("GET", f"/handoff/link?token={token_of(ti_id, digest, user=person)}", user=None)
        assert page.status_code == status, page.text


@pytest.mark.asyncio
async def test_outdated_links_have_no_effect(api: Api, dag_id: str) -> None:
    """Covers expiry, disabled links, and a different attempt, question, key or option."""
    ti_id, digest = linked(dag_id)
    rows.add_task(dag_id, "run", "closed")
    genuine = form_of(await api.call("GET", f"/handoff/link?token={token_of(ti_id, digest)}", user=None))
    past = datetime.now(UTC) - timedelta(seconds=1)
    no_links = str(rows.read_task(dag_id, "run", "closed")[1].ti_id)  # type: ignore[union-attr]
    dead = {
        token_of(ti_id, digest, expires_at=past): 410,
        token_of("01994f6e-0000-7000-8000-000000000001", digest): 410,
        token_of(ti_id, "0" * 64): 410,
        token_of(no_links, rows.build_question().digest): 403,
        token_of(ti_id, digest)[:-2] + "AA": 403,
        "nonsense": 403,
        "": 403,
    }
    for token, status in dead.items():
        page = await api.call("GET", f"/handoff/link?token={token}", user=None)
        assert page.status_code == status, token
        sent = await send(api, "/handoff/link", {**genuine, "token": token, "option": "Approve"}, user=None)
        assert sent.status_code in (403, 410)
    other = token_of(ti_id, digest, user=Respondent(id="8", name="otto"))
    swapped = await send(api, "/handoff/link", {**genuine, "token": other, "option": "Approve"}, user=None)
    assert swapped.status_code == 403, "one link's form with another's token"
    only = token_of(ti_id, digest, option="Reject")
    page = await api.call("GET", f"/handoff/link?token={only}", user=None)
    assert ">Reject</button>" in page.text
    assert ">Approve</button>" not in page.text
    sent = await send(api, "/handoff/link", {**form_of(page), "option": "Approve", "field-0": "4"}, user=None)
    assert sent.status_code == 403
    assert answered(dag_id)[1] is None
    rows.clear_task(dag_id, "run", "ask")
    assert (await api.call("GET", f"/handoff/link?token={only}", user=None)).status_code == 410


@pytest.mark.asyncio
async def test_invalid_links_are_rate_limited(api: Api, dag_id: str) -> None:
    """A valid link from the same address still opens."""
    ti_id, digest = linked(dag_id)
    base = f"http://airflow.example{ROOT_PATH}"
    transport = httpx.ASGITransport(api.app, client=("192.0.2.7", 1))
    async with httpx.AsyncClient(transport=transport) as stranger:
        found = [await stranger.get(f"{base}/handoff/link?token=x{n}{'&a=1' * n}") for n in range(50)]
        good = await stranger.get(f"{base}/handoff/link?token={token_of(ti_id, digest)}")
    assert found[-1].status_code == 429
    assert int(found[-1].headers["retry-after"]) >= 1
    assert good.status_code == 200


@pytest.mark.asyncio
async def test_without_a_key_there_are_no_links(
    api: Api, dag_id: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The response is a 404 that says where to answer instead."""
    from airflow_handoff.server.pages import link

    ti_id, digest = linked(dag_id)
    token = token_of(ti_id, digest)
    monkeypatch.setattr(link, "_get_link_keys", LinkKeys)
    page = await api.call("GET", f"/handoff/link?token={token}", user=None)
    assert page.status_code == 404
    assert "log in" in page.text


@pytest.mark.asyncio
async def test_earlier_approvers_see_a_correction_and_vote_again(api: Api, dag_id: str) -> None:
    """A correction is shown above the body, and earlier approvers can vote again."""
    form = {"amount": FormField(name="amount", schema={"type": "integer"}, has_default=True, value=500)}
    asked = rows.build_question(body="A claim of 500", form=form)
    rows.add_task(dag_id, "run", "ask", asked=asked, policy=Rules(required_approvals=3))
    shut = r"<button [^>]*disabled[^>]*>Approve"
    for before, amount, said in (
        (None, "300", "alice changed Amount: 500 → 300"),
        ("Change your answer", "200", "500 → 200"),
    ):
        page = await api.call("GET", address(dag_id), cookie=True, user="alice")
        assert bool(re.search(before or "You approved", page.text)) is bool(before)
        assert not re.search(shut, page.text)
        values = {**form_of(page), "option": "Approve", "field-0": amount}
        assert (await send(api, address(dag_id), values, user="alice")).status_code == 303
        rows.count_vote(dag_id, "run", "ask")
        page = await api.call("GET", address(dag_id), cookie=True, user="bob")
        (top,) = re.findall(r"(?s)Before you decide</h2>(.*?)</div>.*A claim of 500", page.text)
        assert re.sub("<[^>]+>", "", top).endswith(said)
        assert f'value="{amount}"' in page.text
    page = await api.call("GET", address(dag_id), cookie=True, user="alice")
    same = await send(
        api, address(dag_id), {**form_of(page), "option": "Approve", "field-0": "200"}, user="alice"
    )
    assert (same.status_code, "You may still change your mind" in same.text) == (409, True)


@pytest.mark.asyncio
async def test_outdated_link_points_to_the_current_request(api: Api, dag_id: str) -> None:
    """After a new question or loop iteration, it links to the page that requires a login."""
    from airflow_handoff._store import records

    first, *later = rows.add_passes(dag_id, "run", "ask", mapped=False, signed_links=True)
    token = token_of(records.read_request(dag_id, "run", "ask", -1, first).ti_id, "an earlier question")
    page = await api.call("GET", f"/handoff/link?token={token}", user=None)
    assert page.status_code == 410
    assert address(dag_id, **({"iteration": 2} if later else {})) in html.unescape(page.text)
    assert "Buy it?" not in page.text


@pytest.mark.asyncio
async def test_correction_can_be_approved_while_it_is_being_counted(
    api: Api, dag_id: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The page already shows the corrected value, so the answer is not outdated."""
    from airflow_handoff.server.services import telemetry

    rows.add_task(dag_id, "run", "ask", policy=Rules(required_approvals=2))
    assert (await api.approve(dag_id, "ask", user="alice", data={"n": 9})).status_code == 200
    page = await api.call("GET", address(dag_id), cookie=True)
    monkeypatch.setattr(telemetry, "count_delayed_answer", lambda _why: rows.count_vote(dag_id, "run", "ask"))
    assert (await send(api, address(dag_id), {**form_of(page), "option": "Approve"})).status_code == 303
    assert answered(dag_id) == ("admin", ["Approve"], {"n": 9})


@pytest.mark.asyncio
@pytest.mark.parametrize("run_id", ["scheduled__2027-01-01T00:00:00+00:00", "a+b", "first quarter"])
async def test_a_link_that_was_decoded_once_opens_the_request(api: Api, dag_id: str, run_id: str) -> None:
    """A run ID with a real space stays as it is."""
    rows.add_run(dag_id, run_id)
    rows.add_task(dag_id, run_id, "ask", asked=rows.build_question())
    link = address(dag_id, run_id=run_id).replace("%2B", "+")
    assert (await api.call("GET", link, cookie=True)).status_code == 200


@pytest.mark.asyncio
@pytest.mark.parametrize(
    "other_url", ["http://airflow.example/other", "http://airflow.example:81" + ROOT_PATH]
)
async def test_each_deployment_has_its_own_return_cookie(
    api: Api, dag_id: str, monkeypatch: pytest.MonkeyPatch, other_url: str
) -> None:
    """A browser sends a cookie to all ports, and that of a deployment without a prefix to all paths."""
    away = await api.call("GET", address(dag_id), user=None)
    ((name, cookie),) = SimpleCookie(away.headers["set-cookie"]).items()
    assert cookie["path"] == ROOT_PATH
    headers = {"cookie": f"{name}={cookie.value}"}
    home = await api.call("GET", "/", headers=headers)
    deletion = SimpleCookie(home.headers["set-cookie"])[name]
    assert (home.status_code, deletion["path"], deletion["max-age"]) == (302, ROOT_PATH, "0")
    monkeypatch.setenv("AIRFLOW__API__BASE_URL", other_url)
    assert (await api.call("GET", "/", headers=headers)).status_code != 302
