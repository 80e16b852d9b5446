"""Log the failure that a worker reports for a Handoff task, as Airflow does from 3.2 on.

The export needs it to tell that an approval which was already recorded has released nothing.
"""

from __future__ import annotations

import json

from airflow_handoff._store import audit_log, records
from airflow_handoff.server.exchanges import BufferedResponse, Exchange
from airflow_handoff.server.services.request import is_handled_by_handoff


def log_failure(exchange: Exchange) -> BufferedResponse:
    """Add the entry if Airflow has accepted the state ``failed``."""
    if json.loads(exchange.request_body)["state"] == "failed":
        record = records.read_attempt(exchange.request.scope["path"].split("/")[-2])
        if record is not None and is_handled_by_handoff(record):
            audit_log.append_failure(record)
    return exchange.response
