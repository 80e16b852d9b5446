"""The queue gives a user her own work first, within her filter, and a bulk answer has her comment."""

from __future__ import annotations

import html
import re

import pytest

pytest.importorskip("airflow.models.hitl", reason="needs Airflow")

from dev import rows
from tests.unit.server.pages.forms import form_of, send
from tests.unit.server.pages.inbox.listed_requests import _secret, ask, subjects  # noqa: F401
from tests.unit.server.pages.inbox.queues import fill_queue, require_groups
from tests.unit.server.pages.reading import extract_text, open_url

from airflow_handoff._store import records
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.hitl.presentation.status import describe_choice

pytestmark = [pytest.mark.asyncio, pytest.mark.slow]
TWO_GROUPS = require_groups((1, "alice bob"), (1, "admin"))


@pytest.mark.parametrize("query", ["", "view=all"])
@pytest.mark.parametrize("is_counted", [True, False])
async def test_two_users_of_a_group_review_each_request_once(team, dag_id, query, is_counted):
    names = fill_queue(dag_id, 6, **TWO_GROUPS)
    tabs = team[:2]
    reviewed = []
    for tab in tabs:
        await tab.start(query=query)
    while busy_tabs := [tab for tab in tabs if tab.subject]:
        for tab in busy_tabs:
            reviewed.append(tab.subject)
            assert len(reviewed) <= 6
            await tab.approve()
            if is_counted:
                rows.count_vote(dag_id, "run", reviewed[-1])
    assert sorted(reviewed) == names
    assert "Your group has already approved" in extract_text(tabs[1].page)


async def test_open_places_come_before_vetoes_and_filled_places(team, api, dag_id):
    ask(dag_id, "filled", age=30, **TWO_GROUPS)
    policy = require_groups((1, "alice"), (1, "admin"))["policy"]
    policy = policy.model_copy(update={"first": TWO_GROUPS["people"]})
    ask(dag_id, "veto", age=20, policy=policy, people=policy.first)
    ask(dag_id, "open", age=10, **TWO_GROUPS)
    assert (await api.approve(dag_id, "filled", user="alice")).is_success
    rows.count_vote(dag_id, "run", "filled")
    bob = team[1]
    assert [await bob.start(), await bob.approve(), await bob.approve()] == ["open", "veto", None]
    assert "1 request is left. Your group has already approved it" in extract_text(bob.page)
    assert await bob.click("Review anyway") == "filled"


async def test_the_list_of_all_requests_starts_with_the_users_own(team, dag_id):
    ask(dag_id, "other", age=20, people=["bob"])
    ask(dag_id, "own", age=10, people=["alice"])
    assert [await team[0].start(query="view=all"), await team[0].approve()] == ["own", "other"]


@pytest.mark.parametrize("label", ["Review one by one", "invoice1"], ids=["queue", "row"])
@pytest.mark.parametrize("query", ["text=invoice", "view=all&assignee=bob"], ids=["text", "assignee"])
async def test_the_next_request_of_a_run_must_pass_the_filter(team, api, dag_id, label, query):
    for name in ("invoice1", "invoice2"):
        ask(dag_id, name, age=30 - int(name[-1]), people=["alice", "bob"])
    ask(dag_id, "contract", age=40, people=["alice"])
    alice = team[0]
    assert [await alice.start(label, query), await alice.approve()] == ["invoice1", "invoice2"]
    assert await alice.approve() != "contract"
    url = re.search('data-progress="([^"]+)"', alice.page.text)[1]
    assert "next" not in (await open_url(api, url, "alice")).json()


@pytest.mark.parametrize("label", ["Back to requests", "Requests"])
async def test_leaving_a_request_frees_it_at_once(team, dag_id, label):
    fill_queue(dag_id, 2)
    alice, bob, _ = team
    assert await alice.start(query="order=newest") == "r1"
    assert await alice.click(label) is None
    assert alice.page.url.params["order"] == ("oldest" if label == "Requests" else "newest")
    assert await bob.start(query="order=newest") == "r1"


async def answer_all(api, option, comment):
    """Select every request of the inbox, and return the next page."""
    inbox = await open_url(api, "/handoff/inbox", "alice")
    selection = [html.unescape(value) for value in re.findall('name="request" value="([^"]+)"', inbox.text)]
    values = form_of(inbox) | {"request": selection, "option": option, "comment": comment}
    response = await send(api, "/handoff/inbox", values, "alice")
    return await open_url(api, response.headers["location"], "alice") if response.is_redirect else response


@pytest.mark.parametrize(("rule", "option"), [("required_on_reject", "Reject"), ("required", "Approve")])
async def test_a_bulk_answer_uses_its_comment(api, dag_id, rule, option):
    names = fill_queue(dag_id, 2, policy=Rules(comment=rule))
    page = (await answer_all(api, option, " ")).text
    assert (page.count("It is still selected"), page.count('" checked')) == (2, 2)
    assert f'value="{option}" selected' in page
    assert "individually" not in page
    assert await subjects(api, dag_id) == names
    assert (
        f"You {describe_choice([option])} 2 requests." in (await answer_all(api, option, "Over budget")).text
    )
    for name in names:
        assert records.read_request(dag_id, "run", name, -1).row.params_input == {"comment": "Over budget"}


@pytest.mark.parametrize("option", ["Reject", ""])
async def test_a_bulk_answer_that_is_not_saved_gives_its_comment_back(api, dag_id, option):
    ask(dag_id, "form", form={"n": rows.COUNT})
    assert "Over budget</textarea>" in (await answer_all(api, option, "Over budget")).text
