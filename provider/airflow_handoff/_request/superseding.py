"""The task's side of ``supersede=True``."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from airflow_handoff._airflow import plugin_calls
from airflow_handoff.exceptions import EnvironmentUnfit

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import RuntimeTaskInstanceProtocol

log = logging.getLogger(__name__)


def find_superseding_run(ti: RuntimeTaskInstanceProtocol, approval_key: str) -> str | None:
    """Return the ID of a newer run in which the same request was approved."""
    reply = plugin_calls.fetch_superseding_run(ti, approval_key)
    if reply is None:
        raise EnvironmentUnfit(
            "supersede=True requires the Handoff plugin on the API server that workers call."
        )
    return reply["run_id"]


def cancel_older_requests(ti: RuntimeTaskInstanceProtocol, approval_key: str) -> None:
    """After an approval, have the pending requests of older runs cancel themselves."""
    try:
        plugin_calls.resume_older_requests(ti, approval_key)
    except Exception as error:
        log.warning("Older requests will be cancelled only when they next resume: %s", error)
