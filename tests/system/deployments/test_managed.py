"""Handoff on an Airflow that is configured like a managed service: ``make managed``."""

from __future__ import annotations

import hashlib
import json
import random
import re
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx
import pytest
from dev.managed import ManagedStack
from dev.receivers import build_smtp_environment, run_mail_server
from tests.system.keys import LINK_KEY

pytestmark = [pytest.mark.full, pytest.mark.needs("postgresql", "redis-server", "nginx")]
FOLDER = Path(__file__).parents[1] / "dags"
PROGRAM = Path(__file__).parents[2] / "languages" / "python" / "managed.py"
#: The attachment of the Dag ``table``.
CONTRACT = random.Random(1).randbytes(5_000_000)
COORDINATOR = {
    "classpath": "airflow_handoff.coordinators.PythonCoordinator",
    "kwargs": {"python_executable": sys.executable, "module": str(PROGRAM)},
}


@pytest.fixture(scope="module")
def emails():
    """The port of a mail server, and its messages."""
    with run_mail_server() as server:
        yield server


@pytest.fixture(scope="module")
def managed(emails):
    """The deployment. gunicorn replaces its workers during the tests."""
    env = {
        **build_smtp_environment(emails[0]),
        "AIRFLOW__HANDOFF__SECRET_KEY": LINK_KEY,
        "AIRFLOW__SDK__COORDINATORS": json.dumps({"python": COORDINATOR}),
        "AIRFLOW__SDK__QUEUE_TO_COORDINATOR": '{"default": "python"}',
    }
    with ManagedStack(FOLDER, env=env, dag_files=["managed.py"], refresh_interval=60) as stack:
        stack.wait_dag("table")
        yield stack


def vote(managed, dag_id, run_id, task_id, user):
    """Approve, and repeat the answer if the server asks for that, or a stopping worker did not read it."""

    def send():
        response = managed.retry_while_delayed(
            lambda: managed.answer(dag_id, run_id, task_id, "Approve", user=user)
        )
        return None if response.status_code == 502 else response

    response = managed.until(f"the vote of {user}", send, timeout=420)
    assert response.status_code == 200, response.text


def link_of(user, emails):
    """Return the signed link in the only email to a user."""
    (email,) = [one for one in emails[1] if f"{user}@" in one["To"]]
    return re.search(r"http\S+/handoff/link\?\S+", email.get_body("plain").get_content())[0]


def test_recreated_account_inherits_no_link(managed, emails):
    """The first account never opens the link. The second one can still answer by logging in."""
    managed.wait_dag("recreated")
    run_id = managed.trigger("recreated")
    managed.wait_tasks("recreated", run_id, {"ask": "awaiting_input"})
    managed.client("uma")
    managed.client().delete("/auth/fab/v1/users/uma").raise_for_status()
    managed.close_clients()
    managed.client("uma")
    page = httpx.get(link_of("uma", emails), timeout=120, trust_env=False)
    assert (page.status_code, "an earlier account" in page.text) == (403, True)
    vote(managed, "recreated", run_id, "ask", "uma")
    assert managed.wait_run("recreated", run_id) == "success"


def test_table_with_a_large_attachment_and_a_first_login(managed, emails):
    """nina has no account when the request opens. Every call passes nginx's limit of 1 MB."""
    managed.client("alice")
    run_id = managed.trigger("table")
    managed.wait_tasks("table", run_id, {"review": "awaiting_input"})
    link = link_of("nina", emails)
    with httpx.Client(timeout=120, trust_env=False) as anonymous:
        assert "Log in to Airflow once" in anonymous.get(link).text
        managed.client("nina")
        page = anonymous.get(link)
        assert page.status_code == 200, page.text
    sha256 = hashlib.sha256(CONTRACT).hexdigest()
    download = managed.client("nina").get(
        f"/handoff/v1/dags/table/runs/{run_id}/requests/review/files/{sha256}"
    )
    assert download.content == CONTRACT
    for user in ("nina", "alice"):
        vote(managed, "table", run_id, "review", user)
    assert managed.wait_run("table", run_id) == "success"
    assert managed.xcom("table", run_id, "pay") == 2000


def test_no_vote_is_lost_while_workers_are_replaced(managed):
    """The votes wait in the workers for their turn. A refused Mark Success before them skips nothing."""
    users = [
        f"voter{number}" for number in range(9)
    ]  # With the resume delay, they outlast a refresh interval.
    for user in users:
        managed.client(user)
    run_id = managed.trigger("votes")
    managed.wait_tasks("votes", run_id, {"ask": "awaiting_input"})
    marked = managed.client(users[0]).patch(f"/api/v2/dags/votes/dagRuns/{run_id}", json={"state": "success"})
    assert marked.status_code == 403
    workers = managed.list_api_workers()
    with ThreadPoolExecutor(len(users)) as pool:
        votes = [pool.submit(vote, managed, "votes", run_id, "ask", user) for user in users]
        for one in votes:
            one.result()
    assert not workers <= managed.list_api_workers(), "no worker was replaced during the votes"
    # nginx logs this for a request that a worker read and dropped. An unread one resets the connection.
    assert not re.search(r"prematurely closed.*PATCH.*hitlDetails", (managed.home / "nginx.log").read_text())
    assert managed.wait_run("votes", run_id) == "success"
    assert managed.xcom("votes", run_id, "publish") == "published"
    assert len(managed.xcom("votes", run_id, "ask", key="votes")) == len(users)


def test_non_python_tasks_need_no_further_queue(managed):
    """The stub uses the queue ``default``. The doctor also runs in a BashOperator."""
    run_id = managed.trigger("programs")
    assert managed.wait_run("programs", run_id) == "success", managed.describe("programs", run_id)
    assert managed.xcom("programs", run_id, "as_stub") == [2, 4, 6]
    assert managed.xcom("programs", run_id, "as_runtime") == [3, 6, 9]
    assert "not-checked" in managed.task_log("programs", run_id, "doctor")


def test_doctor_dag_detects_a_server_without_the_plugin(managed):
    """It succeeds first. This test comes last, because it changes the deployment."""
    run_id = managed.trigger("handoff_doctor")
    assert managed.wait_run("handoff_doctor", run_id) == "success", managed.describe("handoff_doctor", run_id)
    log = managed.task_log("handoff_doctor", run_id, "check_worker")
    assert "start-check-active" in log
    assert "not-checked" in log

    managed.use_execution_api_without_plugin()
    run_id = managed.trigger("handoff_doctor")
    assert managed.wait_run("handoff_doctor", run_id) == "failed"
    for task_id in ("check_worker", "must_not_start"):
        index = 0 if task_id == "must_not_start" else -1
        assert "--apps all" in managed.task_log("handoff_doctor", run_id, task_id, map_index=index)


def test_a_result_that_the_proxy_refuses_names_the_setting(managed):
    """The result is an ordinary XCom, so it is not sent in parts."""
    run_id = managed.trigger("too_large")
    assert managed.wait_run("too_large", run_id) == "failed"
    log = str(managed.task_log("too_large", run_id, "references"))
    assert all(fact in log for fact in ("2.0 MB", "413", "client_max_body_size")), log
