"""The tests of how many SQL statements the lists need, which run with each auth manager."""

from __future__ import annotations

import html
import re
from datetime import timedelta

import pytest
from airflow import settings
from airflow.models import Log
from airflow.utils.session import create_session
from airflow.utils.types import DagRunTriggeredByType as Trigger
from dev import rows
from sqlalchemy import event
from tests.unit.server.pages.inbox.listed_requests import ask, subjects

from airflow_handoff.hitl.policy import Excluded, GroupRule, Level, Rules
from airflow_handoff.hitl.question import Respondent, Vote

pytestmark = [pytest.mark.asyncio, pytest.mark.slow]
LISTS = (
    "badge.svg?fresh=1",
    "inbox?per_page=200",
    "inbox?per_page=200&view=all",
    "v1/inbox?mine=true",
    "v1/pending",
)
TRIGGERS = [
    (Trigger.CLI, "root"),
    (Trigger.UI, "bob"),
    (Trigger.REST_API, "admin"),
    (Trigger.BACKFILL, "bob"),
    (Trigger.OPERATOR, "bob"),
    (Trigger.TIMETABLE, None),
    (Trigger.ASSET, None),
]
ALICE, BOB = map(Respondent.from_value, ("alice", "bob"))


def exclude_user(name):
    """Return the exclusion of a requester of whom only the name is known."""
    return (Excluded(person=Respondent.from_value(name), reason=f"{name} triggered this run."),)


def add_request(dag_id, number):
    """Five requests have every kind of rule, and 35 have each with every trigger."""
    trigger, requester = TRIGGERS[number % len(TRIGGERS)]
    run_id = f"run{number}"
    rows.add_run(dag_id, run_id)
    rows.change_run(dag_id, run_id, triggered_by=trigger, triggering_user_name=requester)
    users = (ALICE, BOB, Respondent.from_value(f"manager{number}"))
    rules = [
        {},
        {"first": users},
        {"first": users, "required_approvals": 2},
        {"first": users, "groups": (GroupRule(name="Finance", required=1, people=users),)},
        {"first": users, "levels": (Level(after=timedelta(days=1), people=(BOB,)),), "max_rounds": 3},
    ][number % 5]
    policy = Rules(excluded=exclude_user(requester or "reviewer"), **rules)
    votes = [Vote(chosen_options=("Approve",), respondent=users[2])] * (policy.required_approvals - 1)
    question = rows.build_question(assigned_users=policy.first)
    rows.add_task(dag_id, run_id, "ask", asked=question, policy=policy, votes=tuple(votes))


async def count_statements(api, path):
    """Return the number of SQL statements that a list takes."""
    statements = []

    def note_statement(_connection, _cursor, statement, *_):
        statements.append(statement)

    event.listen(settings.engine, "before_cursor_execute", note_statement)
    try:
        (await api.call("GET", f"/handoff/{path}", user="alice", cookie=True)).raise_for_status()
    finally:
        event.remove(settings.engine, "before_cursor_execute", note_statement)
    return len(statements)


async def test_lists_make_as_many_queries_for_50_requests_as_for_5(api, dag_id):
    """Each request has its own run and assignees."""
    counts = []
    for numbers in (range(5), range(5, 50)):
        for number in numbers:
            add_request(dag_id, number)
        assert len(await subjects(api, dag_id, "alice", per_page=200)) == numbers.stop
        counts.append({path: await count_statements(api, path) for path in LISTS})
    assert counts[0] == counts[1]


async def test_requester_cannot_approve_under_a_new_name(api, dag_id):
    """Only the audit log has her former name, which lists do not look up."""
    rows.change_run(dag_id, "run", triggered_by=Trigger.UI, triggering_user_name="Alice Former")
    with create_session() as session:
        session.add(Log(event="trigger_dag_run", owner="alice", owner_display_name="Alice Former"))
    ask(dag_id, "pay", policy=Rules(excluded=exclude_user("Alice Former")))
    assert (await api.approve(dag_id, "pay", user="alice")).status_code == 403
    for user, is_saved in (("alice", False), ("bob", True)):
        page = (await api.call("GET", "/handoff/inbox", user=user, cookie=True)).text
        fields = re.findall(r'name="(mark|request)" value="([^"]+)"', page)
        form = {name: html.unescape(value) for name, value in fields}
        assert "request" in form
        await api.call("POST", "/handoff/inbox", user=user, cookie=True, data={**form, "option": "Approve"})
        assert (rows.read_task(dag_id, "run", "pay")[1].responded_at is not None) is is_saved


async def test_inbox_omits_the_requests_of_its_own_user(api, dag_id):
    """A current name needs no lookup."""
    rows.change_run(dag_id, "run", triggered_by=Trigger.CLI, triggering_user_name="alice")
    ask(dag_id, "pay", policy=Rules(excluded=exclude_user("alice")))
    assert [await subjects(api, dag_id, user) for user in ("alice", "bob")] == [[], ["pay"]]
