"""A half-answered loop over invoices. Its author adds ``strict=True`` after the upgrade."""

from __future__ import annotations

import os

from airflow.sdk import DAG, task

from airflow_handoff.decorators import ask, once

IS_RECORDING = bool(os.environ.get("RECORDING"))
NEW_ARGUMENTS = {} if IS_RECORDING else {"strict": True}

with DAG("conversation", schedule=None):

    @task.asking(**NEW_ARGUMENTS)
    def settle() -> dict:
        """Ask about the invoices that were unpaid before the upgrade."""
        invoices = once("load", lambda: ["A", "B", "C"] if IS_RECORDING else [])
        return {name: ask("Pay?", body=name, options=["Approve", "Reject"]).choice for name in invoices}

    settle()
