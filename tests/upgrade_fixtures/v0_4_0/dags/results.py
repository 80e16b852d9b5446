"""A DataFrame and a file in parts, as release 0.4.0 stored them."""

from __future__ import annotations

import hashlib
import os
from decimal import Decimal

import pandas as pd
from airflow.sdk import DAG, task

from airflow_handoff.decorators import Question

IS_RECORDING = bool(os.environ.get("RECORDING"))


def crash_once(context):
    """Fail when the task first resumes after the upgrade, so that its retry must recover the votes."""
    if not IS_RECORDING and context["ti"].try_number == 1:
        raise RuntimeError("The worker has crashed.")


@task.approval(row_key=["meter", "day"], edit=["kwh"], allow_exclude=True, required_approvals=2)
def review(has_scan: bool) -> Question:
    """Load these readings?"""
    readings = {
        "meter": ["M-1", "M-1", "M-2"],
        "day": pd.to_datetime(["2027-01-04", "2027-01-05", "2027-01-04"]),
        "kwh": [9000.5, None, 3.25],
        "price": [Decimal("0.31"), Decimal("0.30"), Decimal("0.29")],
    }
    # It cannot be compressed, so it needs two XComs.
    attachments = {"scan.bin": hashlib.shake_256(b"scan").digest(80_000)} if has_scan else {}
    return Question(result=pd.DataFrame(readings), attachments=attachments)


@task
def load(frame):
    """Describe what was released."""
    return frame.to_csv()


with DAG("results", schedule=None):
    load.override(task_id="load_frame")(review.override(task_id="frame")(True))
    retried = review.override(task_id="frame_retried", retries=1, retry_delay=0, pre_execute=crash_once)
    load.override(task_id="load_frame_retried")(retried(False))
