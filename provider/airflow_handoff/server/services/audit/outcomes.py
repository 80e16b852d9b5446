"""Read the outcomes that tasks have pushed."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from airflow_handoff._schema import formats, keys
from airflow_handoff._schema.envelopes import strip_envelopes
from airflow_handoff._store import xcoms
from airflow_handoff.server.services.request import StoredRequest

#: The record that a task pushes when its request is decided.
Outcome = Mapping[str, Any]


def read_outcomes(requests: Sequence[StoredRequest]) -> dict[str, Outcome]:
    """Read the outcomes of the latest attempts of *requests*, by attempt; blocks on the database."""
    remaining_records = {request.record.task_key: request.record for request in requests}
    outcomes: dict[str, Outcome] = {}
    for name in (keys.XCom.OUTCOME, keys.XCom.OUTCOME_SUMMARY):
        for task_key, value in xcoms.read_task_xcoms(remaining_records.values(), name).items():
            outcome = strip_envelopes(value)
            record = remaining_records[task_key]
            formats.OUTCOME.check_version(outcome)
            # With a custom XCom backend, the value may be only a reference.
            if isinstance(outcome, Mapping) and isinstance(outcome.get("outcome"), str):
                del remaining_records[task_key]
                if outcome.get("try_number", record.try_number) == record.try_number:
                    outcomes[record.ti_id] = outcome
    return outcomes
