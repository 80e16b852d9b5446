"""Users who work through one list get different requests, and miss none."""

from __future__ import annotations

import contextlib
import heapq
import json
import random
import re
from datetime import timedelta
from urllib.parse import urlencode

import pytest
import time_machine

pytest.importorskip("airflow.models.hitl", reason="needs Airflow")

from airflow import settings
from dev import rows
from sqlalchemy import event
from tests.tiers import mark_full
from tests.unit.server.pages.inbox.listed_requests import ask, subjects
from tests.unit.server.pages.inbox.queues import TEAM, fill_queue, require_groups
from tests.unit.server.pages.links import _keys, linked, token_of  # noqa: F401
from tests.unit.server.pages.reading import extract_text, open_url

from airflow_handoff._store import reservations as store
from airflow_handoff._store import variables
from airflow_handoff.hitl.policy import Rules
from airflow_handoff.server.pages.inbox import list_query
from airflow_handoff.server.services.lists import inbox, next_request
from airflow_handoff.server.services.users import reservations

pytestmark = [pytest.mark.asyncio, pytest.mark.slow]
VARIABLE = "handoff_reservations"


@pytest.fixture
def clock():
    with time_machine.travel(rows.utcnow(), tick=False) as traveller:
        yield traveller


@contextlib.contextmanager
def record_statements():
    statements = []

    def note_statement(_connection, _cursor, statement, parameters, *_):
        statements.append(f"{statement} {parameters}")

    event.listen(settings.engine, "before_cursor_execute", note_statement)
    try:
        yield statements
    finally:
        event.remove(settings.engine, "before_cursor_execute", note_statement)


@pytest.mark.parametrize("count", [2, 3, 4, pytest.param(30, marks=pytest.mark.full)])
@pytest.mark.parametrize("arguments", [{}, require_groups((1, " ".join(TEAM)))], ids=["plain", "one-group"])
async def test_three_users_waste_no_review_and_miss_no_request(team, dag_id, count, arguments):
    unanswered = set(fill_queue(dag_id, count, **arguments))
    choices = random.Random(count)
    postponed = {tab.user: set() for tab in team}
    for tab in team:
        await tab.start()
    for _ in range(10 * count):
        tab = choices.choice(team)
        if tab.subject is None:
            postponed[tab.user].clear()
            await tab.open("/handoff/next?list=review%3D1")
        elif choices.random() < 0.25:
            postponed[tab.user].add(tab.subject)
            await tab.click("Answer later")
        else:
            unanswered.remove(tab.subject)
            await tab.approve()
        free = unanswered - postponed[tab.user] - {other.subject for other in team if other is not tab}
        assert tab.subject == min(free, key=lambda name: int(name[1:]), default=None)
        if not unanswered:
            break
    assert not unanswered


@pytest.mark.compat
async def test_a_lone_user_gets_the_order_of_the_list(team, api, dag_id):
    fill_queue(dag_id, 3)
    alice = team[0]
    assert await alice.start(query="order=newest") == "r2"
    assert "3 requests left" in alice.page.text
    assert await alice.click("Answer later") == "r1"
    assert await alice.approve() == "r0"
    assert "2 requests left" in alice.page.text
    assert await alice.approve() is None
    assert "1 request is left. You have already seen it." in extract_text(alice.page)
    assert "data-opens" not in alice.page.text
    assert store.read_reservations() == {}
    assert await alice.click("Start again") == "r2"


async def test_starting_in_the_middle_reaches_the_earlier_requests_last(team, dag_id):
    fill_queue(dag_id, 3)
    await team[0].start("r1")
    assert [await team[0].click("Answer later") for _ in range(3)] == ["r2", "r0", None]


async def test_the_list_continues_when_the_url_is_full(team, dag_id, monkeypatch):
    monkeypatch.setattr(list_query, "MAX_SEEN", 2)
    names = fill_queue(dag_id, 6)
    await team[0].start()
    assert [await team[0].click("Answer later") for _ in range(5)] == names[1:]


async def test_requests_beyond_the_count_stay_reachable(team, api, dag_id, monkeypatch):
    monkeypatch.setattr(inbox, "MAX_COUNT", 2)
    monkeypatch.setattr(next_request, "_BATCH_SIZE", 1)
    names = fill_queue(dag_id, 7)
    assert [await tab.start() for tab in team] == names[:3]
    admin = team[2]
    assert "2+ requests left" in admin.page.text
    assert [await admin.click("Answer later") for _ in range(5)] == [*names[3:], None]
    assert "7 requests are left. You have already seen 5" in extract_text(admin.page)


async def test_the_next_request_of_a_run_can_be_beyond_the_count(team, dag_id, monkeypatch):
    monkeypatch.setattr(inbox, "MAX_COUNT", 2)
    fill_queue(dag_id, 5)
    alice = team[0]
    await alice.start("r0")
    assert [await alice.click("Answer later") for _ in range(3)] == ["r1", "r2", "r3"]
    assert [await alice.approve(), await alice.approve()] == ["r4", "r0"]


async def test_a_reservation_is_only_advice(team, api, dag_id, monkeypatch):
    monkeypatch.setattr(next_request, "_BATCH_SIZE", 1)
    names = fill_queue(dag_id, 2)
    alice, _, admin = team
    assert [await tab.start() for tab in team] == [*names, None]
    assert 'id="taken"' not in alice.page.text
    assert "2 requests are left. Colleagues opened all of them" in extract_text(admin.page)
    assert await subjects(api, dag_id) == names
    await admin.click("r0")
    assert 'id="taken"' in admin.page.text
    assert "alice" not in admin.page.text
    assert await alice.start() == "r0"
    await admin.approve()


async def test_a_user_who_walks_away_blocks_nothing_after_the_lifetime(team, dag_id, monkeypatch):
    fill_queue(dag_id, 2)
    with monkeypatch.context() as patch:
        patch.setattr(reservations, "LIFETIME", timedelta(0))
        await team[0].start()
    assert await team[1].start() == "r0"
    assert variables.read_from_database(VARIABLE).count("until") == 1


async def test_a_quorum_has_a_place_for_each_missing_approval(team, api, dag_id):
    fill_queue(dag_id, 2, policy=Rules(required_approvals=2))
    alice, bob, admin = team
    assert [await tab.start() for tab in team] == ["r0", "r0", "r1"]
    assert 'id="taken"' not in bob.page.text
    stored = variables.read_from_database(VARIABLE)
    assert (await api.approve(dag_id, "r0", user="alice")).is_success
    await alice.start("r0", "view=all")
    assert variables.read_from_database(VARIABLE) == stored
    assert await admin.start() == "r1"
    await bob.click("Answer later")
    assert await admin.start() == "r0"


async def test_the_list_of_all_requests_moves_on_after_a_vote(team, dag_id):
    fill_queue(dag_id, 2, policy=Rules(required_approvals=2))
    await team[0].start(query="view=all")
    assert await team[0].approve() == "r1"


@pytest.mark.parametrize(("minutes_left", "minutes_reserved"), [(1, 0.5), (9, 4.5), (15, 7.5), (30, 10)])
async def test_a_reservation_lasts_half_of_the_time_that_was_left(
    team, dag_id, clock, minutes_left, minutes_reserved
):
    fill_queue(dag_id, 3, deadline=rows.utcnow() + timedelta(minutes=minutes_left))
    alice, bob, admin = team
    assert await alice.start() == "r0"
    clock.shift(timedelta(minutes=minutes_reserved, seconds=-1))
    await alice.open(f"/handoff/answer?dag_id={dag_id}&run_id=run&task_id=r0")
    assert await bob.start() == "r1"
    clock.shift(1)
    assert await admin.start() == "r0"
    assert 'id="taken"' not in admin.page.text
    await alice.start("r0")
    assert 'id="taken"' in alice.page.text


async def review_arriving_items(team, dag_id, clock, *, count, delay, seed, query=""):
    """Return how many items time out, if one arrives every 20 seconds and the team starts after *delay*."""
    began, choices = rows.utcnow(), random.Random(seed)
    events = [(20 * number, "arrive", f"r{number}") for number in range(count)]
    events += [(20 * number + 15 * 60, "expire", f"r{number}") for number in range(count)]
    events += [(delay + choices.uniform(0, 20), "review", index) for index in range(len(team))]
    heapq.heapify(events)
    unanswered, timed_out = {f"r{number}" for number in range(count)}, set()
    while unanswered:
        second, action, target = heapq.heappop(events)
        clock.move_to(began + timedelta(seconds=second))
        if action == "arrive":
            ask(dag_id, target, deadline=rows.utcnow() + timedelta(minutes=15))
        elif action == "expire" and target in unanswered:
            rows.change_task(dag_id, "run", target, state="failed")
            unanswered.remove(target)
            timed_out.add(target)
        elif action == "review":
            tab = team[target]
            if tab.page and (subject := tab.subject) in unanswered:
                await tab.approve()
                rows.change_task(dag_id, "run", subject, state="success")
                unanswered.remove(subject)
            else:
                assert not (tab.page and tab.subject) or tab.subject in timed_out, "A review was wasted."
                await tab.open(f"/handoff/next?{urlencode({'list': f'review=1&{query}'})}")
            heapq.heappush(events, (second + (48 if tab.subject else 15), "review", target))
    return len(timed_out)


@pytest.mark.parametrize("seed", [1, *mark_full(2, 3)])
@pytest.mark.parametrize("count", [6, *mark_full(100)])
async def test_a_team_that_starts_ten_minutes_late_lets_nothing_time_out(team, dag_id, clock, count, seed):
    assert await review_arriving_items(team, dag_id, clock, count=count, delay=10 * 60, seed=seed) == 0


@pytest.mark.full
async def test_the_newest_order_saves_most_requests_of_a_team_that_is_too_late(team, dag_id, clock):
    arguments = {"count": 100, "delay": 15 * 60, "seed": 1, "query": "order=newest"}
    assert await review_arriving_items(team, dag_id, clock, **arguments) < 40


@pytest.mark.parametrize(
    ("groups", "approvals", "choices"),
    [
        ([(1, "alice bob admin")], 1, "r0 r1 r2"),
        ([(2, "alice bob admin")], 1, "r0 r0 r1"),
        ([(1, "alice bob"), (1, "admin")], 1, "r0 r1 r0"),
        ([(1, "alice bob admin"), (1, "carl")], 3, "r0 r0 r1"),
        ([(1, "alice bob admin"), (1, "alice bob admin")], 1, "r0 r0 r1"),
        ([(1, "alice bob admin"), (1, "bob carl")], 1, "r0 r0 r1"),
    ],
)
async def test_users_of_the_same_groups_share_places(team, dag_id, groups, approvals, choices):
    fill_queue(dag_id, 3, **require_groups(*groups, required_approvals=approvals))
    assert [await tab.start() for tab in team] == choices.split()
    assert not any('id="taken"' in tab.page.text for tab in team)


@pytest.mark.parametrize(
    ("delegations", "choices"),
    [
        ({"lea": "alice", "finn": "bob"}, "r0 r0 r1"),
        ({"lea": "alice", "leo": "bob"}, "r0 r1 r2"),
        ({"lea": "alice", "finn": "bob", "fay": "admin"}, "r0 r0 r0"),
    ],
)
async def test_a_delegate_has_the_groups_of_her_delegators(team, dag_id, delegations, choices):
    fill_queue(dag_id, 3, **require_groups((1, "lea leo admin"), (1, "finn fay")))
    items = [{"from": name, "to": to, "until": "2099-01-01T00:00:00Z"} for name, to in delegations.items()]
    variables.update_variable("handoff_delegations", lambda _: json.dumps(items))
    assert [await tab.start() for tab in team] == choices.split()


async def test_the_rest_of_a_complete_group_can_still_reject(team, api, dag_id):
    fill_queue(dag_id, 2, **require_groups((1, "alice bob"), (1, "admin")))
    alice, bob, admin = team
    assert [await alice.start(), await admin.start(), await alice.approve()] == ["r0", "r0", "r1"]
    assert await subjects(api, dag_id, user="bob") == ["r0", "r1"]
    assert await bob.start() is None
    assert await bob.click("Review anyway") == "r0"
    assert 'id="taken"' not in bob.page.text
    assert await admin.start() == "r0"


async def test_the_next_request_of_a_run_is_a_free_one(team, api, dag_id):
    fill_queue(dag_id, 4)
    alice, bob, admin = team
    await alice.start("r0")
    await bob.start("r1")
    assert await alice.approve() == "r2"
    run = f"dag_id={dag_id}&run_id=run"
    assert (await open_url(api, f"/handoff/progress?{run}", "admin")).json()["next"]["subject"] == "r3"
    assert await bob.approve() == "r3"
    assert "Colleagues" in (await open_url(api, f"/handoff/progress?{run}", "admin")).json()["taken"]
    assert await admin.open(f"/handoff/progress/next?{run}") is None


async def test_links_readers_and_polls_reserve_nothing(api, dag_id):
    token = token_of(*linked(dag_id))
    path = f"/handoff/answer?dag_id={dag_id}&run_id=run&task_id=ask"
    for url in (f"/handoff/link?token={token}", path, "/handoff/next?list=view%3Dall"):
        page = await open_url(api, url, "viewer")
        assert "Buy it?" in page.text
    for headers in ({"Handoff-Poll": "1"}, {"Sec-Fetch-Dest": "image"}):
        assert (await api.call("GET", path, headers=headers)).is_success
    assert variables.read_from_database(VARIABLE) is None


async def test_the_variable_names_no_one_and_forgets_an_answered_request(team, dag_id):
    ti_id = ask(dag_id, "refund")
    await team[0].open(f"/handoff/answer?dag_id={dag_id}&run_id=run&task_id=refund")
    assert len(store.read_reservations()) == 1
    assert not re.search(f"alice|refund|{ti_id}|{dag_id}", variables.read_from_database(VARIABLE))
    await team[0].approve()
    assert store.read_reservations() == {}


@pytest.mark.parametrize("value", ["", "{", "[]", '{"version": 1, "users": {"a": {"until": 5}}}'])
async def test_a_damaged_variable_is_replaced(team, dag_id, value):
    fill_queue(dag_id, 2)
    variables.update_variable(VARIABLE, lambda _: value)
    assert [await tab.start() for tab in team[:2]] == ["r0", "r1"]


async def test_the_variable_of_a_later_release_is_left_alone(team, dag_id):
    fill_queue(dag_id, 2)
    variables.update_variable(VARIABLE, lambda _: '{"version": 2}')
    assert [await tab.start() for tab in team[:2]] == ["r0", "r0"]
    assert variables.read_from_database(VARIABLE) == '{"version": 2}'


async def test_only_a_new_reservation_is_written(team, dag_id):
    fill_queue(dag_id, 2)
    await team[1].start()
    page = f"/handoff/answer?dag_id={dag_id}&run_id=run&task_id=r1"
    for url, expected in [
        ("/handoff/inbox", []),
        ("/handoff/badge.svg?fresh=1", []),
        (page, ["SELECT", "UPDATE"]),
        (page, ["SELECT"]),
    ]:
        with record_statements() as statements:
            await team[0].open(url)
        own = [text for text in statements if VARIABLE in text or not text.startswith("SELECT")]
        assert [text.split()[0] for text in own] == expected


async def test_an_open_page_learns_of_each_change_and_a_plain_vote_keeps_its_question(team, api, dag_id):
    ask(dag_id, "ask", form={"n": rows.COUNT}, policy=Rules(required_approvals=3))
    alice = team[0]
    await alice.start("ask")
    assert await alice.poll() == set()
    assert (await api.approve(dag_id, "ask", user="bob")).is_success
    assert await alice.poll() == {"version", "words"}
    rows.count_vote(dag_id, "run", "ask")
    assert await alice.poll() == {"version", "words"}
    rows.ask_again(dag_id, "run", "ask", rows.build_question("Buy more?"))
    assert "question" in await alice.poll()
    assert (await api.approve(dag_id, "ask", user="bob")).is_success
    assert "is_pending" in await alice.poll()
    rows.change_task(dag_id, "run", "ask", state="success", next_kwargs=None)
    assert "is_final" in await alice.poll()
