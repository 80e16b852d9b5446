"""Run Handoff's own code with the installed packages. Nothing is stored or sent."""

from __future__ import annotations

import importlib
import uuid
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from types import SimpleNamespace
from typing import Any, get_args

from airflow_handoff._store import airflow_answers, audit_log, history, inbox
from airflow_handoff.compat import secrets
from airflow_handoff.compat.versions import get_installed_versions
from airflow_handoff.doctor import database
from airflow_handoff.doctor.finding import DoctorFinding
from airflow_handoff.exceptions import describe_import_error

_ADVICE = "install the packages in Airflow's constraints file, and upgrade Handoff"
#: The providers that notifiers use. Each has a hook module of the same name.
_PROVIDERS = ("smtp", "slack", "apprise")
#: No Dag has this ID, so the database parses each query but reads no rows.
_UNUSED_DAG_ID = "handoff doctor"


def exercise_features() -> Iterator[DoctorFinding]:
    """Yield one finding for each feature that can run in this process."""
    exercises: dict[str, Callable[[], None]] = {
        "masking": _mask_value,
        "notifications": _build_notification,
    }
    if database.is_readable():
        exercises |= {"inbox": _query_inbox, "history": _query_history, "export": _query_audit_log}
    for feature, exercise in exercises.items():
        try:
            exercise()
        except Exception as error:
            yield report_failure(feature, error)
        else:
            yield DoctorFinding("feature-works", "ok", feature, "works with the installed packages")


def report_failure(feature: str, error: Exception) -> DoctorFinding:
    """Return the finding for a feature that raised an error."""
    return DoctorFinding("feature-broken", "error", feature, _describe_error(error), _ADVICE)


def check_providers() -> Iterator[DoctorFinding]:
    """Report installed providers whose hooks cannot be imported. Dags might not use them."""
    for name in _PROVIDERS:
        distribution = f"apache-airflow-providers-{name}"
        if not get_installed_versions((distribution,)):
            continue
        try:
            importlib.import_module(f"airflow.providers.{name}.hooks.{name}")
        except Exception as error:
            advice = f"to send notifications with it, install Handoff with the extra {name}"
            yield DoctorFinding("provider-broken", "warning", distribution, _describe_error(error), advice)


def _describe_error(error: Exception) -> str:
    first_line = str(error).partition("\n")[0]
    if isinstance(error, ImportError):
        return f"{describe_import_error(error)}: {first_line}"
    return f"{type(error).__name__}: {first_line}"


def _mask_value() -> None:
    """Run both maskers. What they hide depends on the configuration, so only the rest is compared."""
    for redact in (secrets.redact_in_task, secrets.redact_on_server):
        if redact({"password": "example", "rows": 2})["rows"] != 2:
            raise ValueError("a value that is no secret was changed")


def _build_notification() -> None:
    from airflow_handoff.notifications.builder import build_notifications

    ti = SimpleNamespace(
        id=uuid.uuid4(), dag_id=_UNUSED_DAG_ID, run_id="example", task_id="ask", map_index=-1, try_number=1
    )
    task = SimpleNamespace(task_id="ask", subject="Pay?", body="An **example**")
    context: Any = {"ti": ti, "task": task}
    (notification,) = build_notifications(
        context, shared=["team@example.org"], people=(), base_url="https://airflow.example.org"
    )
    if "example" not in notification.body_html:
        raise ValueError("the notification lacks the body of the request")


def _build_filters() -> inbox.RequestFilters:
    """Use every condition. ASCII and other search terms need different SQL."""
    now = datetime.now(UTC)
    return inbox.RequestFilters(
        dag_ids=[_UNUSED_DAG_ID],
        dag="a",
        text="5% ü",
        approver="ada",
        started_by=["ada"],
        since=now,
        until=now,
    )


def _query_inbox() -> None:
    for order in get_args(inbox.Order):
        inbox.read_keys(_build_filters(), order, with_votes=True, voter_id="ada")
    inbox.read_id_page(_build_filters(), after_ti_id=None, limit=1)
    inbox.load_records([str(uuid.uuid4())])


def _query_history() -> None:
    for order in get_args(inbox.Order):
        history.read_keys(_build_filters(), order, 1)


def _query_audit_log() -> None:
    filters = _build_filters()
    airflow_answers.count_answers(filters, only_bypassed=True)
    airflow_answers.read_confirming_attempts([0])
    history.count_unlogged_timeouts(filters)
    audit_log.read_matching_entries(*history.build_entry_conditions(filters))
