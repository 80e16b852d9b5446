"""The task's side of ``supersede=True``."""

from __future__ import annotations

import logging
from typing import Any

from airflow_handoff._airflow import plugin_calls
from airflow_handoff.exceptions import EnvironmentUnfit

log = logging.getLogger(__name__)


def newer_run(ti: Any, approval_key: str) -> str | None:
    """Return the ID of a newer run in which the same request was approved."""
    found = plugin_calls.superseded_by(ti, approval_key)
    if found is None:
        raise EnvironmentUnfit(
            "supersede=True requires the Handoff plugin on the API server that workers call."
        )
    return found["run_id"]


def cancel_older(ti: Any, approval_key: str) -> None:
    """After an approval, have the pending requests of older runs cancel themselves."""
    try:
        plugin_calls.resume_older(ti, approval_key)
    except Exception as error:
        log.warning("Older requests will be cancelled only when they next resume: %s", error)
