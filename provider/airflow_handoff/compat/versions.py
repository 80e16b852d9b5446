"""Feature flags for the installed Airflow version."""

from __future__ import annotations

import functools
import importlib.metadata
import re
import sys

from airflow_handoff.exceptions import EnvironmentUnfit

MINIMUM = (3, 1)
LATEST_TESTED = (3, 4)


@functools.cache  # Unless Airflow is imported, this reads package metadata from disk.
def _read_installed_release() -> tuple[int, ...]:
    if version := getattr(sys.modules.get("airflow"), "__version__", None):
        return _parse_release(version)
    for distribution in ("apache-airflow-core", "apache-airflow"):
        try:
            return _parse_release(importlib.metadata.version(distribution))
        except importlib.metadata.PackageNotFoundError:
            continue
    return ()


def _parse_release(version: str) -> tuple[int, ...]:
    return tuple(map(int, re.findall(r"\d+", version)[:3]))


def get_airflow_version() -> tuple[int, int] | None:
    """Return ``(major, minor)`` of the installed ``apache-airflow-core``, or ``None`` if there is none."""
    release = _read_installed_release()
    return (release[0], release[1]) if release else None


def require_airflow(feature: str) -> None:
    """Raise unless Airflow 3.1 or later is installed.

    :param feature: The module or command that needs it, for the error message.
    :raises EnvironmentUnfit: If Airflow is missing or too old.
    """
    version = get_airflow_version()
    if version is None:
        raise EnvironmentUnfit(
            f"{feature} needs Apache Airflow 3.1 or later and none is installed: "
            "run `pip install 'apache-airflow>=3.1'`."
        )
    if version < MINIMUM:
        raise EnvironmentUnfit(
            f"{feature} needs Apache Airflow 3.1 or later and {version[0]}.{version[1]} is installed: "
            "upgrade apache-airflow."
        )


_VERSION = get_airflow_version() or (0, 0)

#: Every feature that Handoff uses should exist in this Airflow version.
IS_LATEST_OR_NEWER = _VERSION >= LATEST_TESTED
#: This Airflow version is newer than any that Handoff was tested with.
IS_UNTESTED = _VERSION > LATEST_TESTED
#: The supervisor replies only once when a task writes its HITL row (3.1.2 and later).
HAS_SINGLE_UPSERT_REPLY = _read_installed_release() >= (3, 1, 2)
#: HITL params include their schemas, not only their values (3.1.3 and later).
HAS_PARAM_SCHEMAS = _read_installed_release() >= (3, 1, 3)
#: Reading a HITL request also requires access to its task instance (3.4.1 and later).
HITL_READ_NEEDS_TASK_ACCESS = _read_installed_release() >= (3, 4, 1)
#: A task passes the team of its Dag run to the worker's secrets backends (3.4.1 and later).
HAS_TEAM_SECRETS = _read_installed_release() >= (3, 4, 1)
#: Airflow suspends a waiting task in the scheduler-owned state ``awaiting_input`` (3.3 and later).
HAS_AWAITING_INPUT = _VERSION >= (3, 3)
#: The scheduler reads the skip decision of a task in a mapped task group by map index (not 3.2 and 3.3).
HAS_GROUP_SKIP_BY_INDEX = _VERSION not in ((3, 2), (3, 3))
#: Task groups can loop, and regions distinguish their iterations (3.4 and later).
HAS_REGIONS = _VERSION >= (3, 4)
#: A task can resume before the scheduler has handled the exit of its previous process (3.4 and later).
HAS_EARLY_RESUME = _VERSION >= (3, 4)
#: A task that asks again replaces the question that Airflow keeps (3.4 and later).
HAS_REPLACED_QUESTIONS = _VERSION >= (3, 4)
#: Audit log entries are written without blocking the API server's event loop (3.4 and later).
HAS_ASYNC_AUDIT = _VERSION >= (3, 4)
#: Audit log entries without a Dag need their own permission (3.4 and later).
HAS_AUDIT_LOGS_ALL = _VERSION >= (3, 4)
#: Airflow runs non-Python tasks through coordinators (3.3 and later).
HAS_COORDINATORS = _VERSION >= (3, 3)
#: A Dag run can belong to one partition of an asset (3.2 and later).
HAS_PARTITIONS = _VERSION >= (3, 2)
#: Tasks have a state store, which the REST API can edit (3.3 and later).
HAS_TASK_STATE_STORE = _VERSION >= (3, 3)
#: Skipping leaves running and finished task instances alone (3.2 and later).
HAS_SAFE_SKIP = _VERSION >= (3, 2)
#: ``airflow db clean`` keeps the last version of each Dag, whose numbers therefore go on (3.2 and later).
KEEPS_LAST_DAG_VERSION = _VERSION >= (3, 2)
#: The scheduler waits for the reschedule date of every task, not only of sensors (3.2 and later).
HAS_RESCHEDULE_FOR_ALL_TASKS = _VERSION >= (3, 2)
#: A resumed task gets its ``next_kwargs`` as the worker sent them (3.2 and later).
HAS_RAW_NEXT_KWARGS = _VERSION >= (3, 2)
#: The XCom serializer is part of the Task SDK (3.2 and later).
HAS_SDK_SERDE = _VERSION >= (3, 2)
#: Each try's answer can be read back over the REST API (3.2 and later).
HAS_ANSWER_HISTORY = _VERSION >= (3, 2)
#: The audit log has the start of each attempt, and the state that its worker reports (3.2 and later).
HAS_STATE_ENTRIES = _VERSION >= (3, 2)
#: Tasks are traced through OpenTelemetry's global tracer provider (3.2 and later).
HAS_GLOBAL_TRACER = _VERSION >= (3, 2)
#: The SDK has its own metrics backend (3.2 and later).
HAS_TASK_METRICS = _VERSION >= (3, 2)
#: A cleared task restarts once its worker confirms the termination (3.4 and later).
HAS_TERMINATION_RECEIPT = _VERSION >= (3, 4)
#: A worker exits without an error if its task was cleared before it started (3.4 and later).
HAS_CLEAN_START_REJECTION = _VERSION >= (3, 4)
#: A task keeps running when its worker receives SIGTERM (3.4 and later).
HAS_WARM_SHUTDOWN = _VERSION >= (3, 4)
#: A program can report its own execution timeout (3.4 and later).
HAS_REPORTED_TIMEOUT = _VERSION >= (3, 4)
#: An XCom backend can implement ``store_value`` and ``load_value`` (3.4 and later).
HAS_XCOM_COORDINATES = _VERSION >= (3, 4)
#: A coordinator can parse native Dags (3.4 and later).
HAS_NATIVE_DAGS = _VERSION >= (3, 4)
#: Runs and responses record a user's display name instead of the username (3.4 and later).
HAS_DISPLAY_NAMES = _VERSION >= (3, 4)
#: The worker, not the serialized Dag, has ``[core] default_task_execution_timeout`` (3.5 and later).
HAS_WORKER_DEFAULT_TIMEOUT = _VERSION >= (3, 5)


def get_installed_versions(names: tuple[str, ...]) -> dict[str, str]:
    """Return the version of each named distribution that is installed."""
    versions = {}
    for name in names:
        if distribution := next(iter(importlib.metadata.distributions(name=name)), None):
            versions[name] = distribution.version
    return versions
