"""The answer service on a real API server, including early answers."""

from __future__ import annotations

import json
import subprocess
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest


def by_curl(run: Any, path: str, body: dict[str, Any] | None = None, *extra: str) -> tuple[int, Any]:
    """Call an endpoint with curl and return the status and JSON body."""
    command = ["curl", "-sS", "-w", "\n%{http_code}", run.stack.url + path, *extra]
    if not extra:
        command += ["-H", "Authorization: " + run.stack.client().headers["authorization"]]
    if body is not None:
        command += ["-H", "Content-Type: application/json", "-d", json.dumps(body)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=True)
    text, _, status = done.stdout.rpartition("\n")
    return int(status), json.loads(text)


def choose(run: Any, *options: str, user: str = "admin", **body: Any) -> Any:
    """Answer the task ``choose`` through the answer endpoint."""
    return run.stack.client(user).post(f"{run.route}/answer/choose", json={"options": list(options), **body})


@pytest.mark.compat
@pytest.mark.run("server_expense")
@pytest.mark.journey
def test_rejected_by_curl_is_failed_with_human_rejected(run: Any) -> None:
    """Interrupted, with metadata only; then approved false; the second answer gets 409; audited."""
    status, found = by_curl(run, f"/handoff/v1/runs/{run.run_id}")
    assert (status, found["status"]) == (200, "Interrupted")
    assert (found["interrupt"]["approval_key"], found["interrupt"]["kind"]) == ("manager", "approval")
    assert found["interrupt"]["expires_at"]
    assert "Lunch" not in json.dumps(found)
    path = f"/handoff/v1/runs/{run.run_id}/approve/manager"
    bad = by_curl(run, path, {"approved": True, "data": {"cost_centre": "nowhere"}})
    assert (bad[0], "pattern" in json.dumps(bad[1]["allowed"])) == (400, True)
    taken = by_curl(run, path, {"approved": False, "comment": "Too much."})
    assert (taken[0], taken[1]["chosen_options"]) == (200, ["Reject"])
    assert by_curl(run, path, {"approved": True})[0] == 409
    assert run.wait_run() == "failed"
    found = by_curl(run, f"/handoff/v1/runs/{run.run_id}")[1]
    assert (found["status"], found["outcome"], found["result"]) == ("Failed", "rejected", None)
    assert found["error"]["code"] == "HumanRejected"
    (entry,) = by_curl(run, f"/handoff/v1/audit?run_id={run.run_id}")[1]["entries"]
    assert (entry["comment"], entry["channel"], entry["who"]) == ("Too much.", "approve", "admin")


@pytest.mark.compat
@pytest.mark.proves("judged-answers")
@pytest.mark.run("server_entry")
def test_invalid_answer_leaves_the_request_open(run: Any) -> None:
    """Invalid, anonymous and unauthorized answers get errors on both endpoints."""
    bare = ["-H", "X-Nobody: 1"]
    route, patch = f"{run.route}/answer/fill", f"{run.api}/taskInstances/fill/-1/hitlDetails"
    good = {"options": ["OK"], "data": {"count": 4}}
    assert by_curl(run, route, good, *bare)[0] == 401
    assert by_curl(run, patch, {"chosen_options": ["OK"]}, "-X", "PATCH", *bare)[0] == 401
    assert run.stack.client("viewer").post(route, json=good).status_code == 403
    for options, data in (
        ("OK", {"count": 1}),
        ("OK", {"__classname__": "x"}),
        ("OK", {"z": 1}),
        ("Maybe", {}),
    ):
        assert run.answer("fill", options, data).status_code in (
            400,
            422,
        )  # Airflow 3.4 validates some itself.
        assert run.stack.client().post(route, json={"options": [options], "data": data}).status_code == 400
    assert run.answer("fill", "OK", {"count": 4, "comment": "four"}).status_code == 200
    assert run.wait_run() == "success"
    answer = run.xcom("fill")
    assert (answer["params_input"], answer["comment"]) == ({"count": 4}, "four")


@pytest.mark.run("server_many", until={})
def test_immediate_answer_is_not_lost(run: Any) -> None:
    """Answers through Airflow's API are delayed until the task is suspended."""

    def one(index: int) -> int:
        found: list[int] = []

        def taken() -> bool:
            found.append(run.answer("choose", "a", map_index=index).status_code)
            return found[-1] != 404

        run.stack.until("the answer to be taken", taken, every=0.6)
        return found[-1]

    with ThreadPoolExecutor(8) as pool:
        answers = list(pool.map(one, range(8)))
    assert answers == [200] * 8
    assert run.wait_run() == "success"


@pytest.mark.since("3.2")  # before, Airflow keeps the last answer only
@pytest.mark.proves("history")
@pytest.mark.run("server_rounds")
def test_only_the_current_question_is_shown_and_answered(run: Any) -> None:
    """Covers a second round, a retry and a clear. Each try's answer stays readable."""

    def asks(subject: str, options: list[str]) -> dict[str, Any]:
        def shows() -> dict[str, Any] | None:
            for row in run.hitl():  # from Airflow 3.4 on a retry has none before it asks
                waits = (
                    row["task_instance"]["state"] == run.stack.suspended_state
                    and not row["response_received"]
                )
                if waits and row["subject"] == subject:
                    return dict(row)
            return None

        assert run.stack.until(f"the question {subject!r}", shows)["options"] == options
        seen = run.stack.client().get(f"{run.route}/requests/choose").json()
        return dict(seen["handoff"])

    first = asks("try 1", ["more", "done", "only in 1"])
    assert run.answer("choose", "more").status_code == 200
    second = asks("round 2 of try 1", ["fail", "done"])
    stale = choose(run, "done", digest=first["digest"])
    assert (stale.status_code, stale.json()["open"].endswith("/tasks/choose/required_actions")) == (409, True)
    assert run.answer("choose", "more").status_code == 400
    assert choose(run, "fail", digest=second["digest"]).status_code == 200
    asks("try 2", ["more", "done", "only in 2"])
    assert run.answer("choose", "only in 2").status_code == 200
    assert run.wait_run() == "success"
    run.clear(["choose"])
    asks("try 3", ["more", "done", "only in 3"])
    assert choose(run, "only in 3", try_number=3, user="alice").status_code == 200
    run.wait_tasks({"choose": "success"})
    tries = [run.stack.get(f"{run.api[8:]}/taskInstances/choose/-1/hitlDetails/tries/{n}") for n in (1, 2, 3)]
    assert [one["chosen_options"] for one in tries] == [["fail"], ["only in 2"], ["only in 3"]]
    assert tries[2]["responded_by_user"]["name"] == "alice"


@pytest.mark.compat
@pytest.mark.database("postgresql")  # on SQLite the triggerer resumes what is answered
@pytest.mark.alone
@pytest.mark.run("server_choice")
@pytest.mark.journey
def test_an_answered_task_resumes_without_the_triggerer(run: Any) -> None:
    """The API server resumes the task exactly once."""
    run.stack.stop("triggerer")
    try:
        assert choose(run, "a").status_code == 200
        assert run.wait_run() == "success"
    finally:
        run.stack.start("triggerer")
    assert run.task_log("choose").count("DAG bundles loaded") == 2


@pytest.mark.full
@pytest.mark.database("postgresql")
@pytest.mark.alone
@pytest.mark.run("server_many")
def test_two_schedulers_resume_each_answer_once(run: Any) -> None:
    """It does not matter which scheduler queued the task."""
    stack = run.stack
    stack.start("second-scheduler")
    try:
        log = stack.home / "second-scheduler.log"
        stack.until("another scheduler", lambda: "Starting the scheduler" in log.read_text(errors="replace"))
        with ThreadPoolExecutor(8) as pool:
            answers = pool.map(lambda index: run.answer("choose", "a", map_index=index).status_code, range(8))
        assert list(answers) == [200] * 8
        assert run.wait_run() == "success"
    finally:
        stack.stop("second-scheduler")
    logs = [run.task_log("choose", map_index=index) for index in range(8)]
    assert [text.count("DAG bundles loaded") for text in logs] == [2] * 8
