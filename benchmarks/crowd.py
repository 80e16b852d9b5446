"""Measure what many simultaneous votes cost the API server. See ``answers.py``."""

from __future__ import annotations

import json
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from typing import Any

from benchmarks.common import list_process_trees, read_cpu_seconds
from dev.stack import ROOT, Stack

DAGS = ROOT / "benchmarks" / "crowd_dags"


def measure_crowd(version: str, count: int) -> dict[str, Any]:
    """Send *count* votes at once. None may be lost, or be saved out of order."""
    current = measure_votes(version, count)
    return {
        "part": "crowd",
        "airflow": version,
        "executor": "LocalExecutor",
        "count": count,
        "handoff": current,
        "good": current["lost"] == current["overtaken"] == 0,
    }


def measure_votes(version: str, count: int) -> dict[str, float]:
    """Start an Airflow, and measure a request that needs every vote."""
    voters = [f"voter{number}" for number in range(count)]
    users = {"admin": "admin", **dict.fromkeys(voters, "user")}
    env = {"HANDOFF_BENCH_VOTERS": str(count)}
    with Stack(version, DAGS, database="postgresql", users=users, env=env) as stack:
        for user in voters:
            stack.client(user)
        run_id = stack.trigger("crowd")
        stack.wait_tasks("crowd", run_id, {"ask": stack.suspended_state})
        time.sleep(10)  # Exclude the resume delay of the first vote.

        def send_vote(user: str) -> int:
            return stack.retry_while_delayed(
                lambda: stack.answer("crowd", run_id, "ask", "Approve", user=user), timeout=1200
            ).status_code

        server = list_process_trees(stack.pids["api-server"])
        cpu_before = read_cpu_seconds(server, include_exited=False)
        began = datetime.now(UTC)
        with ThreadPoolExecutor(count) as pool:
            statuses = list(pool.map(send_vote, voters))
        if statuses != [200] * count:
            raise RuntimeError(f"Not every vote was saved: {statuses}")
        task = stack.wait_tasks("crowd", run_id, {"ask": "success"})["ask"]
        cpu_seconds = read_cpu_seconds(server, include_exited=False) - cpu_before
        (request,) = stack.client().get("/handoff/v1/requests").json()["hitl_details"]
        counted_voters = {answer["by"] for answer in request["description"]["answers"]}
        result = {
            "cpu_s": round(cpu_seconds, 1),
            "seconds": round((datetime.fromisoformat(task["end_date"]) - began).total_seconds(), 1),
            "lost": len(set(voters) - counted_voters),
            "overtaken": count_overtaken_votes(read_tickets(stack)),
        }
    print(result, flush=True)
    return result


def read_tickets(stack: Stack) -> list[dict[str, Any]]:
    """Return the audit log's entries that take, renew or release a ticket, oldest first."""
    tickets: list[dict[str, Any]] = []
    while True:
        page = stack.get("eventLogs", event="handoff_ticket", limit=100, offset=len(tickets))
        if not page["event_logs"]:
            raise RuntimeError("No vote has waited, so their order cannot be checked.")
        tickets += [json.loads(entry["extra"]) for entry in page["event_logs"]]
        if len(tickets) >= page["total_entries"]:
            return tickets


def count_overtaken_votes(tickets: list[dict[str, Any]]) -> int:
    """Count the votes that were still waiting when one that had arrived later was saved."""
    places: dict[str, float] = {}
    overtaken_keys: set[str] = set()
    for ticket in tickets:
        if ticket.get("released"):
            saved_place = places.pop(ticket["key"])
            overtaken_keys.update(key for key, place in places.items() if place < saved_place)
        else:
            places.setdefault(ticket["key"], ticket["place"])
    return len(overtaken_keys)
