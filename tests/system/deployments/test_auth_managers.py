"""A real Airflow with FAB and a custom rule for respondents.

Who may do what with which role is in tests/unit/fab, in one process.
"""

from __future__ import annotations

import json
import re
import sqlite3
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import httpx
import pytest
from dev.stack import Stack
from tests.collector import Collector, Span, collecting
from tests.system.conftest import SETTLE
from tests.system.keys import LINK_KEY

pytestmark = pytest.mark.full
HERE = Path(__file__).parents[1]
DAG = "auth_requests"


@pytest.fixture(scope="module")
def collector() -> Iterator[Collector]:
    """Where the Airflow of this module sends its traces and metrics to."""
    with collecting() as made:
        yield made


@pytest.fixture(scope="module")
def fab(airflow_version: str, collector: Collector) -> Iterator[Stack]:
    """An Airflow with FAB's users and roles, which is traced and measured."""
    with Stack(
        airflow_version,
        HERE / "dags",
        dag_files=("auth_requests.py", "pages_requests.py"),
        auth_manager="fab:groups_auth_manager.GroupsAuthManager",
        plugins_folder=HERE / "auth_managers",
        env={
            **collector.environment(legacy=airflow_version == "3.1"),
            "AIRFLOW__HANDOFF__SECRET_KEY": LINK_KEY,
        },
    ) as running:
        yield running


def handoff(
    stack: Stack, user: str, *arguments: str, stdin: str | None = None
) -> subprocess.CompletedProcess[str]:
    """Run ``handoff`` as a user who has logged in with name and password."""
    profiles = stack.home / f"{user}.yaml"
    env = {**stack.env, "HANDOFF_PROFILES": str(profiles)}
    program = str(stack.venv / "bin" / "handoff")
    if not profiles.exists():
        login = [program, "login", "--url", stack.url, "--username", user, "--password-stdin"]
        subprocess.run(login, env=env, input=stack.passwords[user], text=True, check=True)
    return subprocess.run(
        [program, *arguments], env=env, input=stdin, capture_output=True, text=True, check=False
    )


def airflows_page(stack: Stack, task_id: str, user: str) -> int:
    """Approve as the Airflow UI does."""
    return stack.answer(DAG, "run", task_id, "Approve", user=user).status_code


def our_route(stack: Stack, task_id: str, user: str) -> int:
    """Approve through Handoff's REST API."""
    path = f"/handoff/v1/dags/{DAG}/runs/run/approve/{task_id}"
    return stack.client(user).post(path, json={"approved": True}).status_code


def terminal(stack: Stack, task_id: str, user: str) -> int:
    """Approve in a terminal; the exit code as a status."""
    done = handoff(stack, user, "approve", f"{DAG}/run/{task_id}")
    return {0: 200, 3: 403}.get(done.returncode, done.returncode)


def our_page(stack: Stack, task_id: str, user: str) -> int:
    """Approve on the answer page, by its form."""
    client = stack.client(user)
    address = "/handoff/answer?" + urlencode({"dag_id": DAG, "run_id": "run", "task_id": task_id})
    status = client.post(address, data={**form(client.get(address)), "option": "Approve"}).status_code
    return {303: 200}.get(status, status)


def form(page: httpx.Response) -> dict[str, str]:
    """The hidden controls of a page's form."""
    return dict(re.findall(r'<input type="hidden" name="(\w+)" value="([^"]*)"', page.text))


#: The user, request and channel of each answer. The custom auth manager authorizes carol.
ANSWERS: dict[str, tuple[str, Any, str]] = {
    "by_id": ("alice", airflows_page, "airflow"),
    "by_name": ("alice", our_route, "approve"),
    "by_number": ("alice", terminal, "approve"),
    "group": ("carol", our_page, "page"),
}


def test_the_auth_manager_decides_who_may_answer(fab: Stack, collector: Collector) -> None:
    """Answers through each channel resume the task and appear in traces and metrics."""
    sent_before = len(collector.metrics)
    fab.trigger(DAG, run_id="run")
    fab.wait_settled(DAG, "run")
    time.sleep(SETTLE)
    mine = json.loads(handoff(fab, "alice", "pending", "--mine", "--json").stdout)
    own = {entry["task_id"] for entry in mine if entry["dag_id"] == DAG and entry["run_id"] == "run"}
    assert own == {"by_id", "by_name", "by_number"}
    for task_id, (who, answer, _) in ANSWERS.items():
        assert answer(fab, task_id, "admin") == 403, task_id
        assert answer(fab, task_id, who) == 200, task_id
    assert fab.wait_run(DAG, "run") == "success"
    assert fab.xcom(DAG, "run", "by_name")["responded_by_user"] == {"id": "2", "name": "alice"}
    own = handoff(fab, "alice", "audit", "--answers-only", "--dag-id", DAG, "--json")
    assert [entry["channel"] for entry in json.loads(own.stdout)] == ["airflow", "approve", "approve"]
    assert "only your own answers" in own.stderr
    _telemetry(fab, collector, sent_before)


def let_in(fab: Stack, name: str, active: bool) -> None:
    """Activate or deactivate an account, as FAB's form does."""
    with closing(sqlite3.connect(fab.home / "airflow.db")) as database, database:
        database.execute("UPDATE ab_user SET active = ? WHERE username = ?", (active, name))


def test_links_of_a_deactivated_user_stop_working(fab: Stack) -> None:
    """A deactivated user's link stops working, and they receive no further emails."""
    for run_id in ("before", "after"):
        fab.trigger("auth_mailed", run_id=run_id)
        fab.wait_settled("auth_mailed", run_id)
        links = fab.xcom("auth_mailed", run_id, "pay", "links")
        if run_id == "before":
            assert set(links) == {"alice@example.org", "carol@example.org"}
            carols, alices = links["carol@example.org"], links["alice@example.org"]
            assert "Pay Olaf" in httpx.get(carols, trust_env=False, timeout=60).text
            let_in(fab, "carol", False)
            page = httpx.get(carols, trust_env=False, timeout=60)
            assert (page.status_code, "no active account" in page.text) == (403, True)
            assert "Pay Olaf" not in page.text
    let_in(fab, "carol", True)
    assert set(links) == {"alice@example.org"}
    time.sleep(SETTLE)
    sent = httpx.post(
        alices.partition("?")[0],
        data={**form(httpx.get(alices, trust_env=False, timeout=60)), "option": "Approve"},
        trust_env=False,
        timeout=60,
    )
    assert sent.status_code == 200, sent.text
    assert fab.wait_run("auth_mailed", "before") == "success"
    assert fab.xcom("auth_mailed", "before", "pay")["responded_by_user"] == {"id": "2", "name": "alice"}


def test_a_login_leads_to_the_answer(fab: Stack) -> None:
    """FAB's own login page leads back to the request, which is answered there."""
    dag_id, run_id, task_id = "pages_approval", "login", "approve"
    fab.trigger(dag_id, run_id=run_id)
    fab.wait_settled(dag_id, run_id)
    time.sleep(SETTLE)
    with httpx.Client(base_url=fab.url, trust_env=False, follow_redirects=True, timeout=60) as client:
        address = "/handoff/answer?" + urlencode({"dag_id": dag_id, "run_id": run_id, "task_id": task_id})
        login = client.get(address)
        assert login.url.path == "/auth/login/"
        mark = re.search(r'name="csrf_token"[^>]*value="([^"]+)"', login.text)
        assert mark is not None
        data = {"csrf_token": mark[1], "username": "alice", "password": fab.passwords["alice"]}
        page = client.post(str(login.url), data=data)
        assert page.url.path == "/handoff/answer", page.text
        assert '<p class="user"><bdi>alice' in page.text.lower()
        answered = client.post(address, data={**form(page), "option": "Approve"})
        assert answered.status_code == 200, answered.text
    assert fab.wait_run(dag_id, run_id) == "success"
    assert fab.xcom(dag_id, run_id, task_id)["responded_by_user"] == {"id": "2", "name": "alice"}


def _telemetry(fab: Stack, collector: Collector, sent_before: int) -> None:
    """Check for request spans, counters and gauges, without user content."""

    def spans() -> dict[str, Span]:
        named = collector.named("handoff.request")
        found = [span for span in named if span.attributes["airflow.dag_id"] == DAG]
        return {span.attributes["airflow.task_id"]: span for span in found}

    number = len(ANSWERS)
    fab.until("a span for each request", lambda: len(spans()) == number, timeout=60)
    workers = {span.trace_id for span in collector.spans if span.name.startswith("worker.")}
    for task_id, span in spans().items():
        assert span.names()[0] == "asked", span
        assert span.names()[-2:] == ["answered", "resumed"], span
        assert span.event("answered")["handoff.channel"] == ANSWERS[task_id][2], span
        assert 0 < span.event("answered")["handoff.waited_seconds"] < 1200, span
        assert span.attributes["handoff.outcome"] == "approved", span
        assert span.event("refused") == {"handoff.reason": "not_assigned"}, span
        assert span.parent_id, "it belongs to the trace of its task"
        assert fab.version == "3.1" or span.trace_id in workers
        assert fab.version == "3.1" or len(span.links) == 2, "the processes that asked and that resumed"
    sent = collector.metrics[sent_before:]
    assert sent.count("airflow.handoff.answers.page.approved:1|c") == 1
    assert sent.count("airflow.handoff.answers.approve.approved:1|c") == 2
    assert sent.count("airflow.handoff.refused.not_assigned:1|c") == number
    assert sent.count("airflow.handoff.requests.approval.approved:1|c") == number
    assert any(line.startswith("airflow.handoff.waited.approval:") and line.endswith("|ms") for line in sent)
    assert f"airflow.handoff.pending.{DAG}:{number}|g" in sent
    assert any(line.startswith(f"airflow.handoff.oldest_pending.{DAG}:") for line in sent)
    nothing = f"airflow.handoff.pending.{DAG}:0|g"
    fab.until("nothing waits", lambda: nothing in collector.metrics[sent_before:], timeout=60)
    assert not [one for one in collector.raw if b"MARKER" in one]
    assert "MARKER" not in (fab.home / "api-server.log").read_text()
