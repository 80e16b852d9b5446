"""The inbox and history: visibility, filters, paging and bulk answers."""

from __future__ import annotations

import base64
import html
import json
import re
from collections.abc import Sequence
from datetime import timedelta
from typing import Any
from urllib.parse import parse_qsl, urlencode

import pytest
from httpx import Response

from airflow_handoff._store import answers

pytest.importorskip("airflow.models.hitl", reason="needs Airflow")

from dev import rows
from tests.unit.server.conftest import ROOT_PATH, Api
from tests.unit.server.pages.forms import form_of, send
from tests.unit.server.pages.inbox.listed_requests import (
    _secret,  # noqa: F401
    ask,
    subjects,
)

from airflow_handoff._store.audit_log import read_entries
from airflow_handoff.compat.versions import HAS_AWAITING_INPUT
from airflow_handoff.hitl.policy import Excluded, Rules
from airflow_handoff.hitl.presentation.status import describe_choice
from airflow_handoff.hitl.question import FormField, Respondent, Vote

pytestmark = [pytest.mark.slow, pytest.mark.asyncio]


async def test_users_see_the_requests_they_may_answer(api: Api, dag_id: str) -> None:
    """The inbox excludes requests that are assigned to others or that the user voted on."""
    ask(dag_id, "for everybody", age=90)
    ask(dag_id, "for bob", people=["bob"], age=80)
    ask(dag_id, "by name", people=[{"id": "99", "name": "bob"}], age=70)
    ask(dag_id, "for alice", people=["alice"], age=60)
    vote = Vote(chosen_options=("Approve",), respondent=Respondent.from_value("bob"))
    ask(dag_id, "bob voted", votes=(vote,), age=50)
    ask(dag_id, "answered", state="success")
    assert await subjects(api, dag_id, "bob") == ["for everybody", "for bob", "by name"]
    assert await subjects(api, dag_id, "alice") == ["for everybody", "for alice", "bob voted"]
    assert await subjects(api, dag_id, "alice", view="votes") == ["bob voted"]
    assert await subjects(api, dag_id, "bob", view="votes") == []
    everything = ["for everybody", "for bob", "by name", "for alice", "bob voted"]
    assert await subjects(api, dag_id, "alice", view="all") == everything
    assert await subjects(api, dag_id, "viewer", view="mine") == [], "a viewer answers nothing"


async def test_filters_orders_and_pages(api: Api, dag_id: str) -> None:
    """SQL wildcards are matched literally."""
    for number in range(30):
        ask(dag_id, f"no {number:02} 100%_", age=100 + number)
    ask(dag_id, "other", age=1)
    first = await subjects(api, dag_id)
    assert (len(first), first[0]) == (25, "no 29 100%_")
    assert (await subjects(api, dag_id, page=2))[-1] == "other"
    assert await subjects(api, dag_id, page=9) == []
    shown = await subjects(api, dag_id, order="newest", per_page=2)
    assert shown == ["other", "no 00 100%_"]
    shown = await subjects(api, dag_id, text="0%_", order="subject", per_page=3)
    assert shown == [f"no 0{n} 100%_" for n in range(3)]
    assert await subjects(api, dag_id, text="OTHER") == ["other"]
    assert await subjects(api, dag_id, text="no%") == []
    ask(dag_id, "chairs", body="From Holm & Sons", age=2)
    assert await subjects(api, dag_id, text=f"holm {dag_id.upper()} chair run") == ["chairs"], "each word"
    assert await subjects(api, dag_id, text="holm other") == []
    assert await subjects(api, dag_id, run_id="another") == []
    for name, hours in (("late", 5), ("soon", 1)):
        ask(dag_id, name, deadline=rows.utcnow() + timedelta(hours=hours))
    assert await subjects(api, dag_id, order="deadline", per_page=3) == ["soon", "late", "no 29 100%_"]
    nonsense = {"order": "x", "per_page": "-1", "view": "'", "page": "x"}
    assert len(await subjects(api, dag_id, **nonsense)) == 25


async def batch(
    api: Api,
    path: str,
    page: Response,
    option: str,
    ticked: Sequence[str],
    user: str = "admin",
    comment: str = "All fine",
) -> Response:
    """Send one answer to many from a page, and return the one that a browser goes on to."""
    values = {**form_of(page), "request": ticked, "option": option, "comment": comment}
    sent = await send(api, path, values, user=user)
    if sent.status_code == 200:  # It gives the comment or the selection back.
        return sent
    assert sent.status_code == 303, sent.text
    result = sent.headers["location"].partition(ROOT_PATH)[2]
    return await api.call("GET", result, user=user, cookie=True)


async def test_bulk_answer_lists_errors_first(api: Api, dag_id: str) -> None:
    """The number of accepted answers follows them."""
    ask(dag_id, "good")
    ask(dag_id, "also good")
    rows.add_task(dag_id, "run", "choice", asked=rows.build_question("choice", options=("a", "b"), form={}))
    ask(dag_id, "stale")
    ask(dag_id, "broken")
    ask(dag_id, "not ticked")
    path = f"/handoff/inbox?dag={dag_id}"
    page = await api.call("GET", path, cookie=True)
    boxes = dict(re.findall(r'name="request" value="([^"]+)" aria-label="Select ([^"]+)"', page.text))
    assert len(boxes) == 6
    rows.ask_again(dag_id, "run", "stale", rows.build_question("another", form={}))
    rows.change_task(dag_id, "run", "broken", next_kwargs={"handoff": {"version": 1}})
    ticked = [value for value, name in boxes.items() if name != "not ticked"]
    result = await batch(api, path, page, "Approve", ticked)
    refused = dict(re.findall(r"<li><a [^>]*>([^<(]+) \([^<]+ · run\):? ([^<]*)</a></li>", result.text))
    assert refused.keys() == {"choice", "another", "broken"}
    assert "has other options" in refused["choice"]
    assert "has changed" in refused["another"]
    assert "Clear the task" in refused["broken"]
    assert "You approved 2 requests." in result.text
    chosen = {}
    for name in boxes.values():
        row = rows.read_task(dag_id, "run", name)[1]
        assert row is not None
        chosen[name] = row.chosen_options
    taken = {name for name, options in chosen.items() if options}
    assert taken == {"good", "also good"}
    lines = read_entries(("handoff_answer", "update_hitl_detail"), dag_ids=[dag_id], limit=9)
    assert {(line.event, line.task_id, line.owner) for line in lines if line.task_id in taken} == {
        (event, name, "admin") for event in ("handoff_answer", "update_hitl_detail") for name in taken
    }
    again = await batch(api, path, page, "Approve", ticked)
    assert "Approved by you on" in again.text
    other = await api.call(
        "GET", str(result.url.raw_path.decode()).partition(ROOT_PATH)[2], user="bob", cookie=True
    )
    assert "You approved" not in other.text, "it is told to whoever has answered"


async def test_a_batch_that_fails_as_one_is_answered_one_by_one(
    api: Api, dag_id: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A database error for one answer does not affect the others."""
    for name in ("first", "second"):
        ask(dag_id, name)
    path = f"/handoff/inbox?dag={dag_id}"
    page = await api.call("GET", path, cookie=True)
    ticked = re.findall(r'name="request" value="([^"]+)"', page.text)
    write = answers.store_answers
    monkeypatch.setattr(
        answers, "store_answers", lambda batch, *rest: 1 / 0 if batch[1:] else write(batch, *rest)
    )
    assert "You approved 2 requests." in (await batch(api, path, page, "Approve", ticked)).text


async def test_a_batch_excludes_requests_with_forms(api: Api, dag_id: str) -> None:
    """Requests that the list cannot show in full are excluded."""
    price = {"price": FormField(name="price", schema={"type": "integer"}, has_default=True, value=420)}
    ask(dag_id, "plain", body="| Item | EUR |\n|-|-|\n| Chairs | 420 |", age=90)
    ask(dag_id, "price", form=price, age=80)
    ask(dag_id, "corrected by two", form=price, policy=Rules(required_approvals=2), age=70)
    ask(dag_id, "vote", policy=Rules(required_approvals=2), age=60)
    ask(dag_id, "reason", policy=Rules(comment="required"), age=50)
    ask(dag_id, "reason to reject", policy=Rules(comment="required_on_reject"), age=40)
    ask(dag_id, "long", body="It is a long story. " * 20, age=30)
    path = f"/handoff/inbox?dag={dag_id}"
    page = await api.call("GET", path, cookie=True)
    assert "Item: Chairs, EUR: 420" in page.text
    assert "<td>Chairs</td>" in page.text
    assert re.findall(r"Review individually: ([^<]*)", page.text) == [
        *("has a form", "has a form", "has a long description"),
    ]
    ticked = re.findall(r'name="request" value="([^"]+)"', page.text)
    for option, left_out, taken in (
        ("Reject", {"price", "corrected by two", "long"}, 2),
        ("Approve", {"price", "corrected by two", "long"}, 1),
    ):
        sent = await batch(api, path, page, option, ticked, comment="")
        found = re.findall(r'<li><a href="([^"]*/answer\?[^"]*)">([^(]+) \([^)]*\) [^<]*</a></li>', sent.text)
        assert {name for _, name in found} == left_out
        assert f"You {describe_choice([option])} {taken} request" in sent.text
        for name in left_out:
            assert rows.read_task(dag_id, "run", name)[1].responded_at is None  # type: ignore[union-attr]
    # After each answer comes the next request of the run.
    seen, there = [], html.unescape(found[0][0])
    for _ in range(4):
        page = await api.call("GET", there.partition(ROOT_PATH)[2], cookie=True)
        seen += re.findall("<h1[^>]*>([^<]*)</h1>", page.text)
        form = re.search(r'<form id="answer" method="post" action="([^"]*)"', page.text)
        assert form is not None
        values = {**form_of(page), "option": "Approve", "comment": "Read", "field-0": "1"}
        sent = await send(api, html.unescape(form[1]).partition(ROOT_PATH)[2], values)
        there = sent.headers["location"]
    assert seen == ["price", "corrected by two", "reason", "long"]
    end = await api.call("GET", there.partition(ROOT_PATH)[2], cookie=True)
    assert "You approved this." in end.text


async def test_bulk_answer_mentions_a_quorum_only_if_there_is_one(api, dag_id):
    """A policy that one approval satisfies is not a quorum."""
    ask(dag_id, "alone", policy=Rules(on_timeout="reject"))
    ask(dag_id, "both", policy=Rules(required_approvals=2))
    path = f"/handoff/inbox?dag={dag_id}"
    page = await api.call("GET", path, user="alice", cookie=True)
    ticked = re.findall(r'name="request" value="([^"]+)"', page.text)
    sent = await batch(api, path, page, "Approve", ticked, user="alice")
    assert "You approved 2 requests.</strong> Others must also answer 1" in sent.text


async def test_bulk_answer_reports_duplicate_vote(api: Api, dag_id: str) -> None:
    """The message includes the time of the earlier vote."""
    ask(dag_id, "both", policy=Rules(required_approvals=2))
    path = f"/handoff/inbox?dag={dag_id}"
    page = await api.call("GET", path, user="alice", cookie=True)
    ticked = re.findall(r'name="request" value="([^"]+)"', page.text)
    sent = await batch(api, path, page, "Approve", ticked, user="alice")
    assert "You approved 1 request.</strong> Others must also answer it" in sent.text
    rows.count_vote(dag_id, "run", "both")
    again = await batch(api, path, page, "Approve", ticked, user="alice")
    assert re.search(r"both \([^)]*\): You approved; one more is needed\.", again.text)


async def test_ineligible_requests_cannot_be_selected(api: Api, dag_id: str) -> None:
    """The reason is visible and available to screen readers."""
    ask(dag_id, "for bob", people=["bob"])
    ask(dag_id, "for alice", people=["alice"])
    out = Excluded(person=Respondent.from_value("alice"), reason="alice has triggered this run.")
    ask(dag_id, "not by alice", policy=Rules(excluded=(out,)))
    path = f"/handoff/inbox?{urlencode({'dag': dag_id, 'view': 'all'})}"
    page = (await api.call("GET", path, user="alice", cookie=True)).text
    found = re.findall(
        r'<td class="box"([^>]*)><input[^>]*aria-label="Select ([^"]+)"([^>]*)>(.*?)</td>', page
    )
    boxes = {name: (title, more, text) for title, name, more, text in found}
    assert boxes["for alice"][:2] == ("", "")
    reasons = {
        "for bob": "You cannot answer this request. It is assigned to bob.",
        "not by alice": "Alice has triggered this run.",
    }
    for name, why in reasons.items():
        title, more, text = boxes[name]
        assert title == f' title="{why}"'
        (described,) = re.fullmatch(r' disabled aria-describedby="([^"]+)"', more).groups()  # type: ignore[union-attr]
        assert text == f'<span class="visually-hidden" id="{described}">{why}</span>'


async def test_bulk_answer_requires_csrf_token(api: Api, dag_id: str) -> None:
    """A missing token or another user's token has no effect."""
    ask(dag_id, "ask")
    page = await api.call("GET", f"/handoff/inbox?dag={dag_id}", cookie=True)
    (box,) = re.findall(r'name="request" value="([^"]+)"', page.text)
    values = {"request": box, "option": "Approve"}
    assert (await send(api, "/handoff/inbox", values)).status_code == 403
    assert (await send(api, "/handoff/inbox", {**values, **form_of(page)}, user="alice")).status_code == 403
    for wrong in ({}, {"request": box}, {"request": [str(n) for n in range(300)], "option": "Approve"}):
        assert (await send(api, "/handoff/inbox", {**form_of(page), **wrong})).status_code == 400
    facts = json.loads(base64.urlsafe_b64decode(f"{box}==="))
    facts[4] = "no attempt"
    forged = base64.urlsafe_b64encode(json.dumps(facts).encode()).decode()
    for wrong_value in ("AAAA", forged):
        result = await batch(api, "/handoff/inbox", page, "Approve", [wrong_value])
        assert "cannot be read" in result.text
    row = rows.read_task(dag_id, "run", "ask")[1]
    assert row is not None
    assert row.responded_at is None


async def test_history_lists_respondents(api: Api, dag_id: str) -> None:
    """The most recent answer is listed first."""
    for name in ("first", "second"):
        ask(dag_id, name)
        assert (await api.patch(dag_id, name, ["Approve"])).status_code == 200
    assert await subjects(api, dag_id, where="history") == ["second", "first"]
    first = await api.call("GET", f"/handoff/history?dag={dag_id}&order=oldest&per_page=1", cookie=True)
    (later,) = re.findall(r'rel="next" href="\?([^"]*)"', first.text)
    assert await subjects(api, dag_id, where="history", **dict(parse_qsl(html.unescape(later)))) == ["second"]
    shown = await api.call("GET", f"/handoff/history?dag={dag_id}", cookie=True)
    assert "Approved by you" in shown.text


async def test_requester_can_track_and_withdraw(api: Api, dag_id: str) -> None:
    """Only the requester can withdraw, and notified users get a follow-up."""
    from airflow.models.serialized_dag import SerializedDagModel
    from airflow.sdk import DAG
    from airflow.serialization.serialized_objects import LazyDeserializedDAG

    from airflow_handoff.operators.hitl import ApprovalOperator

    names = ("open", "voted", "answered")
    with DAG(dag_id, schedule=None) as dag:
        for name in names:
            ApprovalOperator(task_id=name, subject=name)
    SerializedDagModel.write_dag(LazyDeserializedDAG.from_dag(dag), bundle_name="bundle")
    vote = Vote(chosen_options=("Approve",), respondent=Respondent.from_value("alice"))
    rules = Rules(required_approvals=2, first=(Respondent.from_value("alice"), Respondent.from_value("bob")))
    ask(dag_id, "open", people=["alice"], age=90, notified={"alice": "digest"})
    ask(dag_id, "voted", people=["alice", "bob"], policy=rules, votes=(vote,), age=80)
    ask(dag_id, "answered", age=70)
    rows.add_task(dag_id, "run", "asks nobody", ours=False, row=False, state="success")
    rows.change_run(dag_id, "run", triggering_user_name="bob")
    assert (await api.patch(dag_id, "answered", ["Approve"], user="alice")).status_code == 200
    assert await subjects(api, dag_id, "alice", view="asked") == []
    listed = await api.call("GET", f"/handoff/inbox?view=asked&dag={dag_id}", user="bob", cookie=True)
    assert re.findall(r'"status \w+">([^<]*)', listed.text) == [
        *("Waiting for you, 1 of 2 approvals", "Waiting for alice", "Approved by alice"),
    ]
    path = f"/handoff/answer?{urlencode({'dag_id': dag_id, 'run_id': 'run', 'task_id': 'open'})}"
    for name, ended in (("open", "scheduled" if HAS_AWAITING_INPUT else "failed"), ("voted", "failed")):
        path = path.replace("task_id=open", f"task_id={name}")
        page = await api.call("GET", path, user="bob", cookie=True)
        assert "Withdraw this request" in page.text
        values, there = {**form_of(page), "note": "Ordered <twice>"}, path.replace("/answer", "/withdraw")
        other = form_of(await api.call("GET", path, user="alice", cookie=True))
        assert (await send(api, there, other, user="alice")).status_code == 403
        assert rows.read_task(dag_id, "run", name)[0] == rows.SUSPENDED
        assert (await send(api, there, values, user="bob")).status_code == 303
        assert rows.read_task(dag_id, "run", name)[0] == ended
        assert (await send(api, there, values, user="bob")).status_code == 409
    for where in (path, path.replace("voted", "open"), f"/handoff/inbox?view=asked&dag={dag_id}"):
        result = (await api.call("GET", where, user="bob", cookie=True)).text
        assert re.search("You withdrew [^<]* Ordered &lt;twice&gt;", result)


async def test_page_shows_all_votes(api: Api, dag_id: str) -> None:
    """Votes and comments remain after the task finishes."""
    rows.add_task(
        *(dag_id, "run", "vote"),
        asked=rows.build_question(form={}),
        policy=Rules(required_approvals=2),
        age=60,
    )
    assert (await api.approve(dag_id, "vote", user="alice", comment="Fine by me")).status_code == 200
    rows.count_vote(dag_id, "run", "vote")
    assert (await api.approve(dag_id, "vote", user="bob")).status_code == 200
    rows.change_task(dag_id, "run", "vote", state="success", next_kwargs=None)
    query = urlencode({"dag_id": dag_id, "run_id": "run", "task_id": "vote"})
    page = (await api.call("GET", f"/handoff/answer?{query}", cookie=True)).text
    assert "Approved by bob" in page
    trail = page[page.index("Timeline") :]
    assert re.findall(r"(\w+)</strong> approved", trail) == ["alice", "bob"]
    assert "Fine by me" in trail


async def page_of(api: Api, dag_id: str, name: str) -> str:
    """The page of one request."""
    query = urlencode({"dag_id": dag_id, "run_id": "run", "task_id": name})
    return (await api.call("GET", f"/handoff/answer?{query}", cookie=True)).text


async def test_the_history_keeps_the_answers_of_earlier_attempts(
    api: Api, dag_id: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each answer shows whether an outcome, a crash, a clear or a retry followed."""
    names = ("died", "rejected", "died later", "cleared", "tried again", "elsewhere", "goes on")
    monkeypatch.setattr(
        "airflow_handoff.server.services.lists.approval_keys.read_approval_keys",
        lambda *_: dict.fromkeys(names, "key"),
    )
    over: dict[str, Any] = {"next_method": None, "next_kwargs": None}
    for name in (*names, "another operator's"):
        ask(dag_id, name)
        option = "Reject" if name == "rejected" else "Approve"
        assert (await api.patch(dag_id, name, [option])).status_code == 200
        if name in ("cleared", "tried again", "elsewhere"):
            rows.clear_task(dag_id, "run", name)
        elif name != "goes on":
            rows.change_task(dag_id, "run", name, state="failed", **over)
    rows.add_xcom(dag_id, "rejected", "handoff", {"outcome": "rejected", "code": "HumanRejected"})
    rows.add_xcom(dag_id, "died later", "handoff", "kept elsewhere")
    rows.add_xcom(dag_id, "died later", "handoff_outcome", {"outcome": "approved", "code": None})
    rows.add_xcom(dag_id, "cleared", "handoff", {"outcome": "approved", "code": None, "try_number": 1})
    rows.add_xcom(dag_id, "elsewhere", "handoff_outcome", {"outcome": "approved", "code": None})
    for name in ("tried again", "elsewhere"):
        rows.change_task(dag_id, "run", name, state="success")
    answer = {
        "chosen_options": ["Approve"],
        "respondent": {"id": "admin", "name": "admin"},
        "responded_at": rows.read_task(dag_id, "run", "tried again")[1].responded_at.isoformat(),  # type: ignore[union-attr]
    }
    counted = {"outcome": "approved", "code": None, "try_number": 2, "answer": answer}
    rows.add_xcom(dag_id, "tried again", "handoff", counted)
    shown = (await api.call("GET", f"/handoff/history?dag={dag_id}", cookie=True)).text
    cell = r'(?:Approved|Rejected) by you</p>\s*(?:<p class="help">([^<]*)</p>)?'
    result = re.findall(rf'answer\?[^"]*">([^<]*)</a>.*?{cell}', shown, re.DOTALL)
    assert {html.unescape(name): text.lower() for name, text in result} == {
        "died": "processing failed before the answer took effect",
        "rejected": "",
        "died later": "processing failed afterwards",
        "cleared": "it was restarted later",
        "tried again": "",
        "elsewhere": "",
        "goes on": "",
        "another operator's": "",
    }
    assert "failed before the answer took effect" in await page_of(api, dag_id, "died")
    assert "counted in attempt 2" in await page_of(api, dag_id, "tried again")


async def test_task_that_has_not_asked_yet_has_no_outcome(api, dag_id):
    """Its page must not claim that it was cleared."""
    rows.add_task(dag_id, "run", "early", state="queued", ours=False, row=False)
    page = await page_of(api, dag_id, "early")
    assert "has not been asked yet" in page
    assert "restarted" not in page


async def test_the_history_marks_outdated_votes(api: Api, dag_id: str) -> None:
    """Votes from before a correction or a clear are marked as outdated."""
    amount = {"amount": FormField(name="amount", schema={"type": "integer"}, has_default=True, value=500)}
    ask(dag_id, "upstream", state="success")
    ask(dag_id, "pay", form=amount, policy=Rules(required_approvals=2))
    for user, data in (("bob", {}), ("alice", {"amount": 300})):
        assert (await api.approve(dag_id, "pay", user=user, data=data)).status_code == 200
        rows.count_vote(dag_id, "run", "pay")
    found = r"(\w+)</bdi></dt><dd>approved · via REST API(?: · attempt 1)?(?: · ([^<]*))?</dd>"
    page = await page_of(api, dag_id, "pay")
    trail = page[page.index("Timeline") :]
    assert re.findall(found, trail) == [("bob", "asked again after a change"), ("alice", "")]
    rows.clear_task(dag_id, "run", "pay")
    rows.ask_again(dag_id, "run", "pay", rows.build_question("Pay?"))
    again = re.findall(found, await page_of(api, dag_id, "pay"))
    assert again == [("bob", "asked again in attempt 2"), ("alice", "asked again in attempt 2")]


async def test_navigation_badge(api: Api, dag_id: str) -> None:
    """It shows the pending count, and only to logged-in users."""
    ask(dag_id, "ask", people=["bob"])
    badge = await api.call("GET", "/handoff/badge.svg", user="bob", cookie=True)
    assert badge.headers["content-type"] == "image/svg+xml"
    assert re.search(r"<title>[1-9]\d* waiting for you</title>", badge.text)
    assert (await api.call("GET", "/handoff/badge.svg", user=None)).status_code == 302
    plugins = (await api.call("GET", "/api/v2/plugins")).json()["plugins"]
    (view,) = next(plugin for plugin in plugins if plugin["name"] == "handoff")["external_views"]
    assert view["destination"] == "nav"
    assert view["href"].endswith("/handoff/inbox")
    # The plugin reads the path of base_url when it is loaded, which may have been before this test.
    from airflow_handoff.server.plugin import _build_navigation

    assert _build_navigation()[0]["href"] == "/airflow/prod/handoff/inbox"
