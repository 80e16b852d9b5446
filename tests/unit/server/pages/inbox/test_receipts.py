"""After an answer, a list has one message, which says whether anything is left."""

from __future__ import annotations

import html
import re
from datetime import timedelta

import pytest

pytest.importorskip("airflow.models.hitl", reason="needs Airflow")

from dev import rows
from tests.model.history_pages import strip_markup
from tests.unit.server.conftest import ROOT_PATH
from tests.unit.server.pages.forms import form_of, send
from tests.unit.server.pages.inbox.listed_requests import _secret, ask  # noqa: F401

from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.question import Respondent, Vote
from airflow_handoff.hitl.state import InvalidAnswer, Revisions

pytestmark = pytest.mark.asyncio
ALICE = Respondent.from_value("alice")


async def open_page(api, url, user="alice"):
    path = html.unescape(url).removeprefix(ROOT_PATH)
    page = await api.call("GET", path, user=user, cookie=True)
    return await open_page(api, page.headers["location"], user) if page.is_redirect else page


def read_receipt(page):
    """Return the text of the only message."""
    assert not re.search(r'class="(previous|empty)', page.text)
    (box,) = re.findall(r'<div class="notice.*?</div>', page.text, re.DOTALL)
    return strip_markup(box)


@pytest.mark.parametrize(
    ("query", "count", "option", "receipt"),
    [
        ("", 3, "Approve", "You approved 3 requests. No requests are waiting for you."),
        ("", 2, "Approve", "You approved 2 requests. 1 request is still waiting for you."),
        ("text=desk", 1, "Reject", "You rejected 1 request. 2 requests are still waiting for you. Show them"),
        (
            "view=all",
            3,
            "Reject",
            "You rejected 2 requests and requested changes to 1 request. No requests are waiting for you.",
        ),
    ],
)
async def test_a_batch_says_what_is_left(api, dag_id, query, count, option, receipt):
    ask(dag_id, "desk")
    ask(dag_id, "lamp")
    ask(dag_id, "letter", policy=Rules(max_rounds=3), revisions=Revisions(), age=30)
    page = await open_page(api, f"/handoff/inbox?{query}")
    selection = re.findall('name="request" value="([^"]+)"', page.text)[:count]
    values = form_of(page) | {"request": selection, "option": option}
    response = await send(api, f"/handoff/inbox?{query}", values, "alice")
    assert read_receipt(await open_page(api, response.headers["location"])) == receipt


@pytest.mark.parametrize(
    ("skips", "ending"),
    [
        (False, "No requests are waiting for you."),
        (True, "1 request is left. You have already seen it. Start again"),
    ],
)
async def test_the_end_of_a_review_has_one_receipt(api, dag_id, skips, ending):
    ask(dag_id, "desk")
    if skips:
        ask(dag_id, "lamp", age=90)
    page = await open_page(api, "/handoff/next?list=review%3D1")
    if skips:
        page = await open_page(api, re.search('href="([^"]+)"[^>]*>Answer later<', page.text)[1])
    action = html.unescape(re.search('id="answer" method="post" action="([^"]+)"', page.text)[1])
    response = await send(api, action.removeprefix(ROOT_PATH), form_of(page) | {"option": "Approve"}, "alice")
    receipt = read_receipt(await open_page(api, response.headers["location"]))
    assert receipt.endswith(f"You approved “desk”. View that request {ending}")


async def test_a_row_says_that_an_answer_was_not_accepted_until_the_next_one(api, dag_id):
    now = rows.utcnow()
    refused = (InvalidAnswer(reasons=("Too much.",), respondent=ALICE, at=now - timedelta(minutes=5)),)
    later_vote = Vote(chosen_options=("Approve",), respondent=ALICE, responded_at=now)
    policy = Rules(required_approvals=2, max_rounds=3)
    ask(dag_id, "refused", refused=refused)
    ask(dag_id, "voted", refused=refused, policy=policy, votes=(later_vote,))
    ask(dag_id, "corrected since", refused=refused, policy=policy, earlier=(later_vote,))
    ask(dag_id, "next round", refused=refused, policy=policy, round=2)
    for user, expected in (("alice", ["refused"]), ("bob", [])):
        page = await open_page(api, "/handoff/inbox?view=all", user)
        assert re.findall(r">([^<]+)</a></p>\s*<p [^>]*>Your answer was not accepted", page.text) == expected
