"""Requests with what release 0.11.0 has added to the stored data."""

from __future__ import annotations

import hashlib
import os

from airflow.sdk import DAG

from airflow_handoff.decorators import Question, ask, once, task

ORIGIN = "Recorded" if os.environ.get("RECORDING") else "New"
#: It does not compress, and needs two XComs.
SCAN = hashlib.shake_256(b"scan").digest(80_000)


def crash_once(context):
    """Fail the task when it first resumes after the upgrade."""
    if ORIGIN == "New" and context["ti"].try_number == 1:
        raise RuntimeError("The worker has crashed.")


def rewrite_draft(context, comment):
    """Return another draft after the upgrade, with an attached string."""
    return Question(result=f"{ORIGIN}: {comment}", attachments={"notes.txt": f"{ORIGIN} notes"})


@task.approval(required_approvals=2, attachments={"scan.bin": SCAN})
def scan():
    """Book this invoice?"""
    return {"total": "12.50", "note": None}


@task.approval(required_approvals=2, revise=rewrite_draft, retries=1, retry_delay=0, pre_execute=crash_once)
def reply():
    """Send this reply?"""
    return f"{ORIGIN}: We are sorry."


@task.asking
def settle():
    """Ask inside once(), and then twice outside of it."""

    def decide(invoice):
        return ask("Pay this invoice?", body=invoice, options=["Approve", "Reject"]).choice

    first = once("first", lambda: f"{ORIGIN}: {decide('A')}")
    return [first, decide("B"), decide("C")]


with DAG("team", schedule=None):
    scan()
    reply()
    settle()
