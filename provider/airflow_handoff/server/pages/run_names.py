"""Name a Dag run by its trigger and its time."""

from __future__ import annotations

import re
from datetime import datetime

from babel.dates import format_skeleton, format_time

from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl.fields import Formats

_GENERATED_ID = re.compile(r"(manual|scheduled|backfill|asset_[a-z]+|operator_triggered)__\d{4}-\d\d-\d\dT")
_NOUNS = {
    "manual": "manual run",
    "scheduled": "scheduled run",
    "backfill": "backfill",
    "asset_triggered": "asset run",
    "asset_materialization": "asset run",
    "operator_triggered": "triggered run",
}


def format_run_name(record: RequestRecord, formats: Formats) -> str:
    """Return a name such as ``manual run of Jan 5, 9:30:12 AM``. It has the ID only if a user chose that."""
    if record.run_after is None:
        return f"run {record.run_id}"
    noun = _NOUNS.get(record.run_type or "", "run")
    if not _GENERATED_ID.match(record.run_id):
        noun += f" {record.run_id}"
    local = record.run_after.astimezone(formats.zone)
    locale = formats.locale or "en"
    # Users can trigger several runs in one minute.
    time = format_time(local.time(), "medium" if local.second else "short", locale=locale)
    today = datetime.now(formats.zone).date()
    if local.date() == today:
        return f"{noun} of {time}"
    day = format_skeleton("MMMd" if local.year == today.year else "yMMMd", local, locale=locale)
    return f"{noun} of {day}, {time}"
