"""Check that the private Airflow members used by ``TaskSupervisor`` still exist."""

from __future__ import annotations

import inspect
import pkgutil
import re
from collections.abc import Iterable

from airflow_handoff.compat.versions import (
    HAS_REPORTED_TIMEOUT,
    HAS_TEAM_SECRETS,
    HAS_XCOM_COORDINATES,
    get_airflow_version,
)
from airflow_handoff.exceptions import EnvironmentUnfit

_MODULE = "airflow.sdk.execution_time.supervisor"
_MEMBERS = (
    "__init__(id, pid, process, process_log, start_time, stdin, client, subprocess_schema_version)",
    "__init__(subprocess_logs_to_stdout)",
    "_on_child_started(ti, dag_rel_path, bundle_info, sentry_integration)",
    "_handle_request(msg, log, req_id)",
    "_send_terminal_state_msg(msg)",
    "_serialize_response(msg)",
    "_deserialize_request(body)",
    "_send_new_log_fd(req_id)",
    "send_msg(msg, request_id, error)",
    "kill(signal_to_send, force)",
    "_exit_code",
    "_get_target_loggers",
    "_last_heartbeat_attempt",
    "_pending_terminal_state_msg",
    "_rendered_map_index",
    "_send_heartbeat_if_needed",
    "_should_retry",
    "_subprocess_schema_version",
    "_terminal_state",
    "_upload_logs",
    "client",
    "decoder",
    "id",
    "pid",
    "selector",
    "update_task_state_if_needed",
)
_MEMBERS_SINCE_3_4 = (
    "_prepare_ti_context(ti, ti_context)",
    "_execution_timeout_enforce_at",
    "_execution_timeout_seconds",
)
_TEAM_API = (
    "airflow.sdk._shared.secrets_backend.base:call_secrets_backend_method(method, team_name)",
    "airflow.sdk.execution_time.context:set_current_team_name(team_name)",
)
_CONSTANTS = (
    "MIN_HEARTBEAT_INTERVAL",
    "SERVER_TERMINATED",
    "STATES_SENT_DIRECTLY",
    "TASK_OVERTIME_THRESHOLD",
)

#: Each entry is ``module:attribute``, optionally followed by the parameters that it must accept.
SUPERVISOR_API = (
    "airflow.sdk.execution_time.coordinator:BaseCoordinator.execute_task"
    "(what, dag_rel_path, bundle_info, client, logger, subprocess_logs_to_stdout)",
    "airflow.sdk.log:mask_logs",
    "airflow.sdk._shared.secrets_masker:_secrets_masker",
    "airflow.sdk.api.client:XComOperations.get(dag_id, run_id, task_id, key, map_index, include_prior_dates)",
    *(f"{_MODULE}:{name}" for name in _CONSTANTS),
    *(f"{_MODULE}:ActivitySubprocess.{name}" for name in _MEMBERS),
    *(f"{_MODULE}:ActivitySubprocess.{name}" for name in _MEMBERS_SINCE_3_4 if HAS_REPORTED_TIMEOUT),
    *(entry for entry in _TEAM_API if HAS_TEAM_SECRETS),
)
_XCOM_SINCE_3_4 = (
    "XComCoordinate(ti_id, region_id, region_index)",
    "BaseXCom._load(result)",
    "BaseXCom._store(coordinate, map_index)",
)
#: The members that the process of a custom XCom backend uses.
XCOM_BACKEND_API = (
    *(f"airflow.sdk.serde:{name}" for name in ("_match", "_extra_allowed", "import_string")),
    *(f"airflow.sdk.bases.xcom:{name}" for name in _XCOM_SINCE_3_4 if HAS_XCOM_COORDINATES),
)
#: The members with which a program's state passes through the state store backend.
STATE_BACKEND_API = tuple(
    f"airflow.sdk.execution_time.context:{name}"
    for name in ("_get_worker_state_store_backend", "_wrap_external_ref(ref)", "_unwrap_external_ref(stored)")
)


def find_incompatibilities(expected: Iterable[str]) -> list[str]:
    """Return a message for each expected member or parameter that the installed Airflow lacks."""
    problems = []
    for entry in expected:
        path, _, parameters = entry.partition("(")
        try:
            member = pkgutil.resolve_name(path)
        except (ImportError, AttributeError):
            problems.append(f"{path} does not exist")
            continue
        if not parameters:
            continue
        accepted_names = inspect.signature(member).parameters
        missing_names = [name for name in re.findall(r"\w+", parameters) if name not in accepted_names]
        if missing_names:
            problems.append(f"{path} does not accept {', '.join(missing_names)}")
    return problems


def check_supervisor_api() -> None:
    """
    Check that the coordinators can use the installed Airflow's supervisor.

    :raises EnvironmentUnfit: With every member that has changed.
    """
    if problems := find_incompatibilities(SUPERVISOR_API):
        version = ".".join(map(str, get_airflow_version() or ()))
        raise EnvironmentUnfit(
            f"Handoff's coordinators are incompatible with Airflow {version}: {'; '.join(problems)}. "
            "Upgrade Handoff from its repository."
        )
