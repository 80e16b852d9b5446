"""Callbacks on a running Airflow, sent with the documented curl commands."""

from __future__ import annotations

import hashlib
import json
import re
import subprocess
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any
from urllib.parse import urlsplit

import pytest
from dev.stack import ROOT

from airflow_handoff.hitl.delivery import callback
from airflow_handoff.hitl.delivery.callback import Address
from airflow_handoff.hitl.delivery.token import LinkKeys

DAG = "callbacks_flows"
SCRIPT = next(
    block
    for block in re.findall(
        r"^```bash\n(.*?)^```", (ROOT / "docs" / "hitl/callbacks.md").read_text(), re.S | re.M
    )
    if block.startswith("post()")
)


def secret_of(run: Any, key: str) -> str:
    """Return the secret that the Dag would send."""
    keys = LinkKeys.parse(run.stack.env["AIRFLOW__HANDOFF__SECRET_KEY"])
    return callback.create_sender_secret(keys, Address(DAG, run.run_id, key))


def post(run: Any, key: str, status: str, payload: Any = None, message: str = "", once: str = "") -> Any:
    """Post with curl and openssl. Return the body, with curl's exit code if it failed."""
    url = f"{run.stack.url}/handoff/v1/dags/{DAG}/runs/{run.run_id}/callbacks/{key}"
    values = {"URL": url, "SECRET": secret_of(run, key), "ONCE": once}
    done = subprocess.run(
        ["bash", "-euc", f'{SCRIPT}\npost "$@"', "post", status, json.dumps(payload), message],
        env={"PATH": "/usr/bin:/bin", **values},
        capture_output=True,
        text=True,
        check=False,
    )
    body = json.loads(done.stdout)
    return body if done.returncode == 0 else (done.returncode, body["detail"])


def handoff(run: Any, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run ``handoff``: with a login to list, with the secret of ``skipped`` to post."""
    env = {"PATH": "/usr/bin:/bin", "HANDOFF_URL": run.stack.url}
    if arguments[0] == "callback":
        env["HANDOFF_CALLBACK_SECRET"] = secret_of(run, "skipped")
    else:
        env["HANDOFF_TOKEN"] = run.stack.client().headers["authorization"].partition(" ")[2]
    program = str(run.stack.venv / "bin" / "handoff")
    return subprocess.run([program, *arguments], env=env, capture_output=True, text=True, check=False)


def kinds(run: Any) -> dict[str, str]:
    """Return what the run waits for, by task."""
    status = run.stack.client().get(f"/handoff/v1/dags/{DAG}/runs/{run.run_id}").json()
    return {one["task_id"]: one["kind"] for one in status["interrupts"]}


@contextmanager
def report_progress(run: Any, key: str) -> Iterator[None]:
    """Keep a callback from timing out, however long the block takes."""
    finished = threading.Event()

    def send_updates() -> None:
        for number in range(2, 200):
            if finished.wait(5):
                return
            post(run, key, "progress", message="shipped", once=f"p{number}")

    with ThreadPoolExecutor(1) as pool:
        updates = pool.submit(send_updates)
        try:
            yield
        finally:
            finished.set()
    updates.result()


def send_other_callbacks(run: Any) -> None:
    """Send invalid, fatal, early and manual results, and wait for the fatal ones to be escalated."""
    everything = {"paid", "approved", "rejected", "skipped", "failed", "by_hand"}
    assert kinds(run) == {**dict.fromkeys(everything, "callback"), "hold": "approval"}
    (row,) = [one for one in run.hitl() if one["task_instance"]["task_id"] == "approved"]
    assert "Another system answers this" in row["body"]
    assert run.answer("approved", "Received", user="admin").status_code == 403

    code, detail = post(run, "payment", "success", {"id": "seven"})
    assert (code, "'payload'['id']" in detail) == (22, True)
    waiting = handoff(run, "pending", "--run-id", run.run_id)
    assert waiting.stdout.count("external callback") == 5, waiting.stdout + waiting.stderr
    sent = handoff(run, "callback", run.run_id, "skipped", "--status", "fatal", "--json")
    assert json.loads(sent.stdout)["status"] == "fatal", sent.stderr
    for task_id in ("approved", "rejected", "failed"):
        assert post(run, task_id, "fatal", {"reason": f"lost {task_id}"})["status"] == "fatal"
    assert post(run, "early", "success", {"id": 3}, once="e")["held"] is True
    assert post(run, "early", "success", {"id": 3}, once="e")["held"] is True
    assert run.answer("hold", "Approve").status_code == 200
    assert run.answer("by_hand", "Received", {"status": "success", "payload": "by me"}).status_code == 200

    asked = {"approved": "approval", "rejected": "approval"}
    run.stack.until("the questions to people", lambda: asked.items() <= kinds(run).items(), timeout=240)
    (row,) = [one for one in run.hitl() if one["task_instance"]["task_id"] == "approved"]
    assert row["options"] == ["Approve", "Reject"]
    assert "lost approved" in row["body"]
    assert [user["id"] for user in row["assigned_users"]] == ["alice"]


@pytest.mark.run(DAG)
@pytest.mark.journey
def test_callbacks(run: Any) -> None:
    """Covers progress, success, escalated fatal results, early callbacks and invalid ones."""
    run.stack.until("the first task", lambda: run.states().get("start") == "success")
    started = run.xcom("start")
    assert urlsplit(started["url"]).path.endswith(f"/runs/{run.run_id}/callbacks/early")
    digest = hashlib.sha256(secret_of(run, "early").encode()).hexdigest()
    assert started["digest"] == run.xcom("by_template") == digest
    path = f"/api/v2/dags/{DAG}/dagRuns/{run.run_id}/taskInstances/by_template"
    rendered_fields = run.stack.client().get(path).json()["rendered_fields"]
    if run.stack.version != "3.1":  # Airflow 3.1.3 masks no secret of a task there.
        assert secret_of(run, "early").partition(".")[2] not in json.dumps(rendered_fields)

    assert run.answer("begin", "Approve").status_code == 200
    run.stack.until("the callback that is waited for next", lambda: kinds(run).get("paid"), timeout=240)
    # Each progress update restarts the 45-second timeout.
    assert post(run, "payment", "progress", message="ordered", once="p1")["status"] == "progress"
    with report_progress(run, "payment"):
        send_other_callbacks(run)
        run.stack.until("the deadline to move", lambda: "Progress at" in run.task_log("paid"), timeout=240)
    # Concurrent duplicates across workers apply once and get the same response.
    with ThreadPoolExecutor(20) as pool:
        found = list(pool.map(lambda _: post(run, "payment", "success", {"id": 7}, once="done"), range(20)))
    assert found == [found[0]] * 20
    assert found[0]["status"] == "success"
    assert post(run, "payment", "success", {"id": 8}, once="done")[0] == 22
    for task_id, approved in (("approved", True), ("rejected", False)):
        path = f"/handoff/v1/dags/{DAG}/runs/{run.run_id}/approve/{task_id}"
        answered = run.stack.client("alice").post(path, json={"approved": approved})
        assert answered.status_code == 200, answered.text

    assert run.wait_run() == "failed"
    assert run.states() == {
        **dict.fromkeys(
            ("start", "by_template", "begin", "paid", "book", "approved", "hold", "early", "by_hand"),
            "success",
        ),
        **{"rejected": "failed", "failed": "failed", "skipped": "skipped"},
    }
    assert (run.xcom("paid"), run.xcom("book"), run.xcom("early")) == ({"id": 7}, 7, {"id": 3})
    assert run.xcom("approved") == {"reason": "lost approved"}
    assert run.xcom("by_hand") == "by me"
    codes = {name: run.xcom(name, "handoff")["code"] for name in ("rejected", "failed", "skipped", "paid")}
    assert codes == {"rejected": "HumanRejected", "failed": "CallbackFailed", "skipped": None, "paid": None}
    assert run.task_instance("failed")["try_number"] == 1, "a fatal result is not tried again"
    assert "ordered" in run.task_log("paid")
    assert "arrived before" in run.task_log("early")
    # The payload appears in neither the API server log nor the audit log.
    assert "lost approved" not in (run.stack.home / "api-server.log").read_text()
    for event in ("handoff_answer", "handoff_callback"):
        found = run.stack.client().get("/api/v2/eventLogs", params={"event": event, "run_id": run.run_id})
        lines = [
            line for line in found.json()["event_logs"] if line["task_id"] not in ("by_hand", "begin", "hold")
        ]
        assert [line["task_id"] for line in lines].count("paid") >= 1
        assert not [line for line in lines if "lost" in line["extra"] or "ordered" in line["extra"]]
