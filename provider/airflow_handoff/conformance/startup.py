"""Build the first message of a run, using schema 2026-06-16."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from airflow_handoff.conformance.timestamps import FIXED_TIMESTAMP

#: The Dag that every target's tasks belong to.
DAG_ID = "conformance"
TI_ID = "00000000-0000-0000-0000-000000000017"


#: The message that a Dag processor sends instead of the startup details.
PARSE_REQUEST = {
    "type": "DagFileParseRequest",
    "file": "/dags/prod/team/target",
    "bundle_path": "/dags/prod",
    "bundle_name": "prod",
    "callback_requests": [],
}


def build_startup_details(
    task_id: str, changes: Mapping[str, Any] | None = None, *, dag_id: str = DAG_ID
) -> dict[str, Any]:
    """
    Return the body of ``StartupDetails``.

    :param changes: Overrides for keys of ``ti``, ``ti_context`` or ``dag_run``. Unknown keys are added to
        ``ti_context``.
    """
    ti: dict[str, Any] = {
        "id": TI_ID,
        "task_id": task_id,
        "dag_id": dag_id,
        "run_id": "manual__2026-11-30",
        "try_number": 1,
        "dag_version_id": "00000000-0000-0000-0000-000000000018",
        "map_index": -1,
        "hostname": "worker",
        "context_carrier": {},
        "queue": "default",
    }
    dag_run: dict[str, Any] = {
        "dag_id": dag_id,
        "run_id": ti["run_id"],
        "logical_date": FIXED_TIMESTAMP,
        "data_interval_start": FIXED_TIMESTAMP,
        "data_interval_end": FIXED_TIMESTAMP,
        "run_after": FIXED_TIMESTAMP,
        "start_date": FIXED_TIMESTAMP,
        "end_date": None,
        "clear_number": 0,
        "run_type": "manual",
        "state": "running",
        "conf": {},
        "triggering_user_name": "ada",
        "consumed_asset_events": [],
        "partition_key": None,
        "partition_date": None,
        "note": None,
        "team_name": None,
    }
    context: dict[str, Any] = {
        "dag_run": dag_run,
        "task_reschedule_count": 0,
        "max_tries": 0,
        "variables": None,
        "connections": None,
        "next_method": None,
        "next_kwargs": None,
        "xcom_keys_to_clear": None,
        "should_retry": False,
        "start_date": FIXED_TIMESTAMP,
    }
    for key, value in (changes or {}).items():
        if key in ti:
            ti[key] = value
        elif key in dag_run and key not in context:
            dag_run[key] = value
        else:
            context[key] = value
    dag_run.update(dag_id=ti["dag_id"], run_id=ti["run_id"])
    return {
        "ti": ti,
        "dag_rel_path": "conformance.py",
        "bundle_info": {"name": "dags-folder", "version": None},
        "start_date": FIXED_TIMESTAMP,
        "ti_context": context,
        "sentry_integration": "",
        "type": "StartupDetails",
    }


def build_answer_event(answer: Mapping[str, Any]) -> dict[str, Any]:
    """Add the user and the time to an answer, as Airflow serializes them when it resumes the task."""
    zone = ["UTC", "pendulum.tz.timezone.FixedTimezone", 1, True]
    moment = {
        "timestamp": FIXED_TIMESTAMP.timestamp(),
        "tz": {"__classname__": "builtins.tuple", "__version__": 1, "__data__": zone},
    }
    return {
        **answer,
        "responded_at": {"__classname__": "datetime.datetime", "__version__": 2, "__data__": moment},
        "responded_by_user": {"id": "1", "name": "ada"},
        "timedout": False,
    }
