"""Approval policies on a real Airflow: votes, timers and crashes."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from dev.stack import Stack
from tests.system.conftest import DAGS, Run
from tests.system.pages import form_of, link_of, page_of

from airflow_handoff.client import HandoffClient
from airflow_handoff.client.errors import NotOpen

#: The proxy timeout that the documentation asks for.
PROXY_TIMEOUT = 45


def say(run: Any, key: str, user: str, query: str = "", **body: Any) -> Any:
    """Approve, retrying while another vote is being counted."""
    client, path = run.stack.client(user), f"{run.route}/approve/{key}{query}"
    return run.stack.retry_while_delayed(lambda: client.post(path, json={"approved": True, **body}))


def taken(run: Any, key: str, user: str, **body: Any) -> dict[str, Any]:
    """Answer and assert success."""
    answer = say(run, key, user, **body)
    assert answer.status_code == 200, answer.text
    return dict(answer.json())


def token(run: Any, user: str) -> str:
    """Return a user's API token."""
    return str(run.stack.client(user).headers["authorization"].split()[-1])


def row(run: Any, task_id: str = "ask") -> dict[str, Any]:
    """The request as Airflow shows it."""
    return next(item for item in run.hitl() if item["task_instance"]["task_id"] == task_id)


def until_counted(run: Any, words: str, task_id: str = "ask") -> None:
    """Wait until the request is open again, and its progress contains the text."""
    path = f"/handoff/v1/dags/{run.dag_id}/runs/{run.run_id}/requests/{task_id}"

    def says() -> bool:  # on Airflow 3.4+, a retry has no row until it creates its request
        detail = run.stack.client().get(path).json()
        progress = (detail.get("handoff") or {}).get("progress") or {}
        return words in progress.get("sentence", "") and not detail["response_received"]

    run.stack.until(f"the progress to say {words!r}", says)


@pytest.mark.run("policies_quorum")
@pytest.mark.journey
def test_two_of_three(run: Any) -> None:
    """Self-approval, unassigned users and duplicate votes get errors, and progress is shown."""
    until_counted(run, "0 of 2: no votes yet. Needs two more.")
    own = say(run, "ask", "admin")
    assert (own.status_code, "admin has triggered this run" in own.json()["detail"]) == (403, True)
    assert run.answer("ask", "Approve", user="operator").status_code == 403
    first = taken(run, "ask", "alice", comment="fine")
    assert first["progress"] == "1 of 2: alice approved. Needs one more."
    until_counted(run, "1 of 2: alice approved. Needs one more.")
    for answer in (say(run, "ask", "alice"), run.answer("ask", "Approve", user="alice")):
        assert (answer.status_code, answer.json()["detail"][:13]) == (409, "You approved;")
    assert run.answer("ask", "Approve", user="bob").status_code == 200
    assert run.wait_run() == "success"
    votes = [
        (vote["respondent"]["name"], vote["channel"], vote["comment"]) for vote in run.xcom("ask")["votes"]
    ]
    assert votes == [("alice", "approve", "fine"), ("bob", "airflow", None)]
    assert "NOTIFIED answered approved bob" in run.task_log("ask")


@pytest.mark.run("policy_dying")
def test_a_worker_that_dies_while_it_counts_loses_no_vote(run: Any) -> None:
    """kill -9 in the middle of the second vote: the next attempt has both and needs only the third.

    Where there is no next attempt, the audit log has them.
    """
    for task_id in ("ask", "no_retries"):
        taken(run, task_id, "alice")
    for task_id in ("ask", "no_retries"):
        until_counted(run, "1 of 3: alice approved.", task_id)
        taken(run, task_id, "bob")
    until_counted(run, "2 of 3: alice approved, bob approved. Needs one more.")
    run.wait_tasks({"ask": run.stack.suspended_state})  # The page reads the votes that it suspends with.
    browser = run.stack.client()
    page = browser.get(
        "/handoff/answer", params={"dag_id": run.dag_id, "run_id": run.run_id, "task_id": "ask"}
    )
    assert page.text.count("counted in attempt 2") == 2
    assert run.task_instance("ask")["try_number"] == 2
    assert "NOTIFIED cancelled" not in run.task_log("ask", 2)
    taken(run, "ask", "carol")
    assert run.wait_run() == "failed"
    assert run.states() == {"ask": "success", "no_retries": "failed"}
    history = browser.get("/handoff/history", params={"run_id": run.run_id}).text
    for followed in ("Approved by", "failed before the answer took effect"):
        assert followed in history
    lines = run.stack.client().get(f"/handoff/v1/audit?run_id={run.run_id}").json()["entries"]
    kept = {line["who"]: line["chosen_options"] for line in lines if line["task_id"] == "no_retries"}
    assert kept == {"alice": ["Approve"], "bob": ["Approve"]}
    assert [vote["respondent"]["name"] for vote in run.xcom("ask")["votes"]] == ["alice", "bob", "carol"]


@pytest.mark.run("policy_clock")
def test_an_answer_in_the_second_of_a_reminder_or_before_a_deadline(run: Any) -> None:
    """An accepted answer counts. A late one gets an error, and the timeout applies."""
    taken(run, "begin", "alice")
    names = [f"deadline_{seconds}" for seconds in (60, 80, 100)]
    run.wait_tasks(dict.fromkeys(("ask", *names), run.stack.suspended_state))

    def reminds() -> bool:
        # This state lasts only a second or two, so polling may miss it.
        moves = run.task_instance("ask")["state"] != run.stack.suspended_state
        return moves or "NOTIFIED reminded" in run.task_log("ask")

    run.stack.until("the reminder", reminds, every=0.3)
    taken(run, "ask", "alice")
    answers, left = {}, []
    for name in names:
        known = run.stack.client().get(f"{run.route}/requests/{name}").json()["handoff"]
        if known is None:  # a machine that is busy enough comes here after the deadline
            answers[name] = say(run, name, "alice")
            continue
        deadline = datetime.fromisoformat(known["expires_at"])
        time.sleep(max((deadline - datetime.now(UTC)).total_seconds() - 2, 0))
        answers[name] = say(run, name, "alice")
        if answers[name].status_code == 200:
            at = datetime.fromisoformat(answers[name].json()["responded_at"])
            left.append((deadline - at).total_seconds())
    assert run.wait_run() == "success"
    assert run.xcom("ask")["outcome"] == "approved"
    # If the woken task was still waiting for a worker, the answer has replaced the reminder.
    before_answer, answer_line, after_answer = run.task_log("ask").partition("alice approved")
    assert answer_line
    assert before_answer.count("NOTIFIED reminded") <= 1
    assert "NOTIFIED reminded" not in after_answer
    for name, answer in answers.items():
        result = run.xcom(name)
        expected = ("approved", False) if answer.status_code == 200 else ("rejected", True)
        assert (result["outcome"], result["timedout"]) == expected, answer.text
    # A stalled machine may make some answers late, but not all.
    assert [seconds for seconds in left if -1 < seconds < 3], left


@pytest.mark.run("policy_people")
def test_user_identity(run: Any) -> None:
    """Covers a Variable resolver, a delegation for a pending request, and mapped approvals."""
    client = run.stack.client()
    client.post("/api/v2/variables", json={"key": "policy_crew", "value": "alice carol"}).raise_for_status()
    assert [user["id"] for user in row(run, "joined")["assigned_users"]] == ["alice"]
    assert [user["id"] for user in row(run, "by_variable")["assigned_users"]] == ["alice", "bob"]
    assert say(run, "by_variable", "carol").status_code == 403
    until = (datetime.now(UTC) + timedelta(hours=1)).isoformat()
    made = client.post("/handoff/v1/delegations", json={"from": "dora", "to": "operator", "until": until})
    assert (made.status_code, made.json()["open_requests"]) == (200, 1), made.text
    # The row now lists them, so they can also answer in the Airflow UI.
    assert [user["id"] for user in row(run, "delegated")["assigned_users"]] == ["dora", "operator"]
    assert run.answer("delegated", "Approve", user="operator").status_code == 200
    taken(run, "by_variable", "alice")
    taken(run, "by_variable", "bob")
    if run.stack.database == "sqlite" and run.stack.suspended_state == "deferred":
        taken(run, "joined", "alice")
    else:
        # An answer in the Airflow UI also refreshes the assignees, at most once a minute.
        run.stack.until(
            "carol to be one of the crew",
            lambda: run.answer("joined", "Approve", user="carol").status_code == 200,
            every=5,
        )
    for index, approved in enumerate((True, False, True)):
        assert say(run, "each", "alice", f"?map_index={index}", approved=approved).status_code == 200
    assert run.wait_run() == "success"
    lines = client.get(f"/handoff/v1/audit?run_id={run.run_id}").json()["entries"]
    assert ("operator", "dora") in {(line["who"], line["for_whom"]) for line in lines}
    count = run.xcom("count")
    assert (count["approved"], count["rejected"], count["total"]) == (2, 1, 3)


@pytest.mark.full
@pytest.mark.run("policy_slow")
def test_votes_while_the_task_is_slow_to_resume(run: Any) -> None:
    """The API and the pages report that the vote was not saved. The client and the CLI retry."""
    stack, retried = run.stack, threading.Event()
    taken(run, "ask", "alice")

    def by_page(url: str, action: str) -> Any:
        browser = stack.client("carol")
        typed = {"option": "Approve", "comment": "Checked twice", "field-0": "77"}
        return browser.post(action, data=form_of(browser.get(url)) | typed)

    command = [Path(sys.executable).with_name("handoff"), "approve", run.run_id, "ask"]
    env = {"HANDOFF_URL": stack.url, "HANDOFF_TOKEN": token(run, "admin")}
    with (
        subprocess.Popen(command, env=env, stderr=subprocess.PIPE, text=True) as cli,
        HandoffClient(stack.url, token(run, "operator"), on_retry=lambda _: retried.set()) as client,
        ThreadPoolExecutor(4) as pool,
    ):
        try:
            by_client = pool.submit(client.answer, f"{run.dag_id}/{run.run_id}/ask", "Approve")
            by_api = pool.submit(stack.answer, run.dag_id, run.run_id, "ask", "Approve", user="bob")
            urls = page_of(run, "ask"), link_of(run, "ask")
            pages = list(pool.map(by_page, urls, (urls[0], "/handoff/link")))
            for response in (by_api.result(), *pages):
                assert (response.status_code, "not saved" in response.text) == (425, True)
                assert response.elapsed.total_seconds() < PROXY_TIMEOUT
            for page in pages:
                assert ('value="77"' in page.text, "Checked twice" in page.text) == (True, True), page.text
            assert cli.stderr
            assert "Retrying" in cli.stderr.readline()
            stack.until("the client to retry", retried.is_set)
        finally:
            stack.client().post("/api/v2/variables", json={"key": run.run_id, "value": "started"})
        by_client.result()
        assert cli.wait() == 0
    assert run.wait_run() == "success"
    assert {vote["respondent"]["id"] for vote in run.xcom("ask")["votes"]} == {"alice", "admin", "operator"}


@pytest.mark.full
@pytest.mark.needs("postgresql")
@pytest.mark.since("3.4")  # With the resume delay, 40 votes take longer than the client retries.
def test_forty_simultaneous_votes(airflow_version: str) -> None:
    """Every voter learns the result, and exactly the accepted votes are logged and counted."""
    voters = [f"voter{number:02}" for number in range(40)]

    def send(run: Run, task_id: str, user: str) -> Any:
        if voters.index(user) % 2:
            return run.stack.answer(run.dag_id, run.run_id, task_id, "Approve", user=user)
        return run.stack.client(user).post(f"{run.route}/approve/{task_id}", json={"approved": True})

    def is_accepted(run: Run, task_id: str, user: str) -> bool:
        first = send(run, task_id, user)
        assert first.status_code in (200, 409, 425), first.text
        assert first.elapsed.total_seconds() < PROXY_TIMEOUT
        if first.status_code != 425:
            return bool(first.status_code == 200)
        with HandoffClient(run.stack.url, token(run, user)) as client:
            try:
                return bool(client.approve(run.run_id, task_id))
            except NotOpen:
                return False

    users = {"admin": "admin", **dict.fromkeys(voters, "user")}
    with Stack(
        airflow_version, DAGS[0], database="postgresql", users=users, dag_files=["policy_votes.py"]
    ) as stack:
        run = Run(stack, "policy_crowd", stack.trigger("policy_crowd"))
        for user in voters:
            stack.client(user)
        run.wait_tasks(dict.fromkeys(("quorum_25", "quorum_40"), stack.suspended_state))
        for quorum in (25, 40):
            task_id = f"quorum_{quorum}"
            with ThreadPoolExecutor(len(voters)) as pool:
                results = pool.map(partial(is_accepted, run, task_id), voters)
                accepted = [user for user, result in zip(voters, results, strict=True) if result]
            assert len(accepted) == quorum
            run.wait_tasks({task_id: "success"})
            assert sorted(vote["respondent"]["id"] for vote in run.xcom(task_id)["votes"]) == accepted
            logged = stack.get("eventLogs", task_id=task_id, event="handoff_answer", limit=100)
            assert sorted(entry["owner"] for entry in logged["event_logs"]) == accepted


@pytest.mark.alone
@pytest.mark.run("policies_quorum")
def test_vote_survives_component_restart(run: Any) -> None:
    """kill -9 of scheduler and triggerer between two votes."""
    stack = run.stack
    taken(run, "ask", "alice")
    until_counted(run, "1 of 2: alice approved")
    run.wait_tasks({"ask": stack.suspended_state})
    for name in ("scheduler", "triggerer"):
        os.kill(stack.pids[name], signal.SIGKILL)
        stack.stop(name)
    for name in ("scheduler", "triggerer"):
        stack.start(name)
    stack.wait_healthy()
    taken(run, "ask", "bob")
    assert run.wait_run() == "success"
    assert [vote["respondent"]["id"] for vote in run.xcom("ask")["votes"]] == ["alice", "bob"]
