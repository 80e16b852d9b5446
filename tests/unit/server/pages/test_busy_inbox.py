"""With several runs and blocked requests, the pages and the REST API say what is true."""

from __future__ import annotations

import html
import re
from datetime import UTC, datetime, timedelta

import pytest
from dev import rows
from tests.unit.server.conftest import ROOT_PATH
from tests.unit.server.pages.forms import form_of, send
from tests.unit.server.pages.inbox.listed_requests import _secret, ask, subjects  # noqa: F401
from tests.unit.server.pages.reading import extract_text, open_url

from airflow_handoff._store import inbox
from airflow_handoff.hitl.policy import Level, Rules
from airflow_handoff.hitl.presentation.text import humanize_id
from airflow_handoff.hitl.question import FormField, Respondent, Vote
from airflow_handoff.server.services import obstacles

pytestmark = [pytest.mark.asyncio, pytest.mark.slow]
ALICE, BOB, VIEWER = map(Respondent.from_value, ("alice", "bob", "viewer"))
APPROVAL_BY_ALICE = Vote(chosen_options=("Approve",), respondent=ALICE)
QUORUM = {"people": ["alice", "bob"], "policy": Rules(required_approvals=2, first=(ALICE, BOB))}


async def read_page(api, dag_id, user="alice"):
    return extract_text(await open_url(api, f"/handoff/answer?dag_id={dag_id}&run_id=run&task_id=ask", user))


async def answer_page(api, page, option="Approve"):
    action = html.unescape(re.search('id="answer" method="post" action="([^"]+)"', page.text)[1])
    response = await send(api, action.removeprefix(ROOT_PATH), form_of(page) | {"option": option}, "alice")
    return await open_url(api, response.headers["location"])


async def read_obstacle_codes(api):
    (detail,) = (await api.call("GET", "/handoff/v1/pending")).json()["hitl_details"]
    return [obstacle["code"] for obstacle in detail["obstacles"]]


@pytest.fixture
def _three_runs(dag_id):
    """The two requests of each run are three rows apart."""
    for run_id in ("a", "b", "c"):
        rows.add_run(dag_id, run_id)
    for task_id in ("first", "second"):
        for run_id in ("a", "b", "c"):
            rows.add_task(dag_id, run_id, task_id, asked=rows.build_question(form={}))


@pytest.mark.usefixtures("_three_runs")
@pytest.mark.parametrize(("row", "run_id"), list(enumerate("abcabc")))
async def test_answers_stay_with_the_run_of_the_starting_row(api, row, run_id):
    links = re.findall(r'href="([^"]*/answer\?[^"]*)"', (await open_url(api, "/handoff/inbox")).text)
    page = await open_url(api, links[row])
    for _ in range(2):
        page = await answer_page(api, page)
        assert page.url.params["run_id"] == run_id
        assert "different request" not in page.text
    assert "data-progress" in page.text


@pytest.mark.usefixtures("_three_runs")
async def test_reviewing_one_by_one_announces_another_run(api):
    link = re.search('href="([^"]+)">Review one by one', (await open_url(api, "/handoff/inbox")).text)[1]
    page = await answer_page(api, await open_url(api, link))
    assert page.url.params["run_id"] == "b"
    assert "This is a different request" in page.text
    inbox = await open_url(api, re.search('href="([^"]+)">Back to requests', page.text)[1])
    assert "review" not in inbox.url.params


async def test_another_run_with_another_subject_needs_no_warning(api, dag_id):
    for run_id in ("a", "b"):
        rows.add_run(dag_id, run_id)
        rows.add_task(dag_id, run_id, "ask", asked=rows.build_question(f"Remove post {run_id}?", form={}))
    page = await answer_page(api, await open_url(api, "/handoff/next?list=review%3D1"))
    assert page.url.params["run_id"] == "b"
    assert "different request" not in page.text


async def test_a_generated_run_id_is_only_in_the_details(api, dag_id):
    run_id = "manual__2020-01-05T09:30:12.123456+00:00"
    rows.add_run(dag_id, run_id)
    rows.change_run(dag_id, run_id, run_after=datetime(2020, 1, 5, 9, 30, 12, tzinfo=UTC))
    rows.add_task(dag_id, run_id, "ask")
    for url, count in (("/handoff/inbox", 0), ("/handoff/next", 1)):
        text = extract_text(await open_url(api, url))
        assert humanize_id(dag_id) in text
        assert text.count(run_id) == count


async def test_a_paused_dag_is_named_and_the_timeline_has_who_tried_to_answer(api, dag_id):
    ask(dag_id, "ask", **QUORUM)
    rows.change_dag(dag_id, is_paused=True)
    rows.change_run(dag_id, "run", triggering_user_name="bob")
    assert await read_obstacle_codes(api) == ["paused"]
    assert "On hold" in (await open_url(api, "/handoff/inbox")).text
    await api.approve(dag_id, "ask", user="alice")
    rows.change_task(dag_id, "run", "ask", state="scheduled")
    assert (await api.approve(dag_id, "ask", False, user="bob")).status_code == 409
    text = await read_page(api, dag_id, "bob")
    assert "No further answer can be saved" in text
    assert "Withdraw this request" in text
    assert "can be reassigned once an administrator resumes it" in text
    assert "If you answer" not in await read_page(api, dag_id, "viewer")
    rows.change_dag(dag_id, is_paused=False)
    rows.count_vote(dag_id, "run", "ask")
    assert "bob tried to answer" in await read_page(api, dag_id)
    assert await read_obstacle_codes(api) == []


async def test_a_saved_answer_waits_for_a_slot_only_after_the_usual_delay(api, dag_id, monkeypatch):
    ask(dag_id, "ask")
    await api.approve(dag_id, "ask")
    rows.change_task(dag_id, "run", "ask", state="scheduled")
    monkeypatch.setattr(obstacles, "_USUAL_START_DELAY", timedelta(hours=1))
    assert "free slot" not in await read_page(api, dag_id)
    monkeypatch.setattr(obstacles, "_USUAL_START_DELAY", timedelta(0))
    assert re.search("Waiting for a free slot.*“default_pool”", await read_page(api, dag_id))


@pytest.mark.parametrize(
    ("people", "policy", "codes"),
    [
        (["viewer"], None, ["no_assignee"]),
        (["viewer", "nobody"], None, ["no_assignee"]),
        (["viewer", "bob"], None, []),
        (["viewer", "bob"], Rules(required_approvals=2, first=(VIEWER, BOB)), ["no_quorum"]),
        (["viewer", "bob", "alice"], Rules(required_approvals=2, first=(VIEWER, BOB, ALICE)), []),
    ],
)
async def test_assignees_need_the_permission_to_answer(api, dag_id, people, policy, codes):
    ask(dag_id, "ask", people=people, policy=policy)
    assert await read_obstacle_codes(api) == codes
    assert ("viewer has no permission" in await read_page(api, dag_id)) == bool(codes)


@pytest.mark.compat
async def test_a_vote_does_not_make_a_request_younger(api, dag_id):
    ask(dag_id, "newer", age=500)
    ask(dag_id, "voted", age=900, row_age=10, votes=(APPROVAL_BY_ALICE,), **QUORUM)
    assert await subjects(api, dag_id, view="all") == ["voted", "newer"]
    assert await subjects(api, dag_id, view="all", order="newest") == ["newer", "voted"]
    cursor = (await api.call("GET", "/handoff/v1/inbox?limit=1")).json()["next_cursor"]
    rest = (await api.call("GET", f"/handoff/v1/inbox?cursor={cursor}")).json()["hitl_details"]
    assert [detail["subject"] for detail in rest] == ["newer"]
    assert rows.utcnow() - inbox.count_pending_by_dag()[dag_id][1] >= timedelta(seconds=900)


async def test_lists_filter_by_awaited_user_and_by_pending(api, dag_id):
    ask(dag_id, "voted", votes=(APPROVAL_BY_ALICE,), **QUORUM)
    ask(dag_id, "hers", people=["alice"])
    ask(dag_id, "unassigned")
    ask(dag_id, "closed", people=["alice"], state="failed")
    rows.change_run(dag_id, "run", triggering_user_name="bob")
    assert await subjects(api, dag_id, view="all", assignee="Alice") == ["hers"]
    assert await subjects(api, dag_id, view="all", assignee="bob") == ["voted"]
    assert await subjects(api, dag_id, "bob", view="asked", pending=1) == ["unassigned", "hers", "voted"]


async def test_an_open_list_changes_after_a_reassignment(api, dag_id):
    ask(dag_id, "ask", people=["alice"])
    version = re.search(r'data-version="\w+"', (await open_url(api, "/handoff/inbox?view=all")).text)[0]
    path = f"/handoff/v1/dags/{dag_id}/runs/run/requests/ask/hand-over"
    assert (await api.call("POST", path, user="alice", json={"to": "bob"})).is_success
    assert version not in (await open_url(api, "/handoff/inbox?view=all")).text


@pytest.mark.parametrize(("name", "schema"), [("password", {}), ("pin", {"format": "password"})])
async def test_a_password_is_masked_unless_the_user_can_edit_it(api, dag_id, name, schema):
    field = FormField(name, {"type": "string", **schema}, has_default=True, value="hunter-one")
    ask(dag_id, "ask", form={name: field})
    url = f"/handoff/answer?dag_id={dag_id}&run_id=run&task_id=ask"
    assert "hunter" not in (await open_url(api, "/handoff/inbox")).text
    assert "hunter" not in (await open_url(api, url, "viewer")).text
    assert (await api.patch(dag_id, "ask", ["Approve"], {name: "hunter-two"})).is_success
    assert "hunter" not in (await open_url(api, url)).text
    rows.change_task(dag_id, "run", "ask", state="success", next_kwargs=None)
    assert "hunter" not in (await open_url(api, url)).text


async def test_the_page_says_when_an_escalation_adds_a_user(api, dag_id):
    policy = Rules(first=(ALICE,), levels=(Level(after=3600, people=(BOB,)),))
    ask(dag_id, "ask", people=["alice", "bob"], policy=policy)
    text = await read_page(api, dag_id, "admin")
    assert "It is assigned to alice." in text
    assert re.search(r"From .*\d:\d\d.*, bob can also answer", text)


async def test_a_single_button_is_not_called_a_choice(api, dag_id):
    rows.add_task(dag_id, "run", "ask", kind="entry", asked=rows.build_question(options=("OK",), form={}))
    page = await answer_page(api, await open_url(api, "/handoff/next"), "OK")
    assert "You answered this." in page.text


async def test_a_newer_request_is_not_waiting_once_it_is_answered(api, dag_id):
    rows.add_run(dag_id, "newer")
    for run_id in ("run", "newer"):
        rows.add_task(dag_id, run_id, "ask")
    rows.answer_directly(dag_id, "newer", "ask", ["Approve"], {})
    assert "A newer request has already been answered" in await read_page(api, dag_id)
