"""The Airflow settings, schema versions and base class that all runtimes use."""

from __future__ import annotations

import contextlib
import functools
import getpass
import importlib.resources
import json
import re
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, NamedTuple

from airflow_handoff.compat.versions import (
    HAS_COORDINATORS,
    HAS_TASK_STATE_STORE,
    HAS_WORKER_DEFAULT_TIMEOUT,
    get_airflow_version,
    require_airflow,
)
from airflow_handoff.exceptions import EnvironmentUnfit
from airflow_handoff.wire.logs import nearest_level

require_airflow("Running non-Python tasks")


#: The schema to use on Airflow versions that do not have versioned schemas.
_BRIDGED_SCHEMA = "2026-06-16"
#: The first supervisor schema with arguments. SDKs that support it can bind them.
SCHEMA_WITH_ARGUMENTS = "2026-10-30"
#: Pairs of an older and a newer schema that need no translation. 2026-12-01 only stopped accepting a string
#: as ``trigger_kwargs``, which Airflow does not convert either.
EQUIVALENT_SCHEMAS = frozenset({("2026-10-30", "2026-12-01")})
#: The other options that Airflow's coordinators pass to programs, with their fallbacks.
_SDK_SETTINGS = (
    ("api", "base_url", "/"),
    ("operators", "default_deferrable", False),
    ("triggerer", "queues_enabled", False),
    ("state_store", "default_retention_days", None),
)


class NoCoordinators(EnvironmentUnfit):
    """Raised when a coordinator is used on an Airflow version that does not support them."""

    def __init__(self) -> None:
        version = get_airflow_version()
        version_text = ".".join(map(str, version)) if version else "none"
        super().__init__(
            "Coordinators require Apache Airflow 3.3 or later, but "
            f"{version_text} is installed. Upgrade apache-airflow, or "
            "run the program with airflow_handoff.operators.runtime.ExternalRuntimeOperator."
        )


if TYPE_CHECKING or HAS_COORDINATORS:
    from airflow.sdk.execution_time.coordinator import BaseCoordinator as BaseCoordinator
else:

    class BaseCoordinator:
        """A substitute for Airflow's class, so that coordinators can be defined on all versions."""

        class ExecutionResult(NamedTuple):
            """As in Airflow 3.3."""

            exit_code: int
            final_state: str


@functools.cache
def read_newest_schema_version() -> str:
    """
    Return the newest supervisor schema that the installed Airflow supports.

    It is read from a file because Airflow's schema migrator takes almost a second to import.
    """
    if not HAS_COORDINATORS:
        return _BRIDGED_SCHEMA
    try:
        schema = importlib.resources.files("airflow.sdk.execution_time.schema") / "schema.json"
        return str(json.loads(schema.read_bytes())["api_version"])
    except (OSError, ValueError, KeyError, ModuleNotFoundError):
        return max(_list_translatable_schemas())


def needs_translation(schema: str | None) -> bool:
    """Return whether the messages of a runtime must pass through Airflow's schema migrator."""
    newest = read_newest_schema_version()
    return schema not in (None, newest) and (schema, newest) not in EQUIVALENT_SCHEMAS


def _list_translatable_schemas() -> tuple[str, ...]:
    from airflow.sdk.execution_time.schema import bundle

    return tuple(str(version.value) for version in bundle.versions)


def list_candidate_schemas(schema: str | None = None) -> tuple[str, ...]:
    """
    Return the supervisor schemas that Airflow can translate, newest first.

    :param schema: The runtime's schema. Versions that are irrelevant to it may be omitted.
    """
    newest = read_newest_schema_version()
    if not HAS_COORDINATORS or schema is None or schema >= newest:
        return (newest,)
    if not needs_translation(schema):
        return (newest, schema)
    return tuple(sorted(_list_translatable_schemas(), reverse=True))


def _import_conf() -> Any:
    try:
        from airflow.sdk.configuration import conf
    except ImportError:  # Airflow 3.1
        from airflow.configuration import conf
    return conf


def _normalize_level(name: str) -> str:
    """Return one of the five names that SDKs know. Airflow also accepts others, such as ``WARN``."""
    return (nearest_level(name) or "info").upper()


def build_settings_environment(settings: Iterable[str] = ()) -> dict[str, str]:
    """
    Return Airflow's logging settings, and others that SDKs read, as environment variables.

    :param settings: Additional ``[logging]`` options to include if they are set.
    """
    conf = _import_conf()
    namespace_levels = conf.get("logging", "namespace_levels", fallback="")
    values = {
        "logging_level": _normalize_level(conf.get("logging", "logging_level", fallback="INFO")),
        "namespace_levels": re.sub(
            r"(?<==)[^\s,]+", lambda match: _normalize_level(match[0]), namespace_levels
        ),
    }
    for name in settings:
        setting_value = conf.get("logging", name, fallback=None)
        if setting_value is not None:
            values[name] = setting_value
    variables = {f"AIRFLOW__LOGGING__{name.upper()}": str(value) for name, value in values.items()}
    for section, name, default in _SDK_SETTINGS:
        read_option = conf.getboolean if isinstance(default, bool) else conf.get
        value = read_option(section, name, fallback=default)
        if value is not None:
            variables[f"AIRFLOW__{section}__{name}".upper()] = str(value)
    return variables


def get_custom_xcom_backend() -> str | None:
    """Return the class path of the configured XCom backend, unless it is Airflow's default."""
    path = str(_import_conf().get("core", "xcom_backend", fallback="") or "")
    is_default = path.startswith("airflow.") and path.endswith(".BaseXCom")
    if not path or is_default:
        return None
    return path


def get_state_store_backend() -> str | None:
    """Return the class path of the workers' state store backend, if there is one."""
    if not HAS_TASK_STATE_STORE:
        return None
    return _import_conf().get("workers", "state_store_backend", fallback="") or None


def get_default_timeout() -> float | None:
    """Return the seconds for a task without an ``execution_timeout``, unless its serialized Dag has them."""
    if not HAS_WORKER_DEFAULT_TIMEOUT:
        return None
    timeout = _import_conf().gettimedelta("core", "default_task_execution_timeout")
    return None if timeout is None else float(timeout.total_seconds())


def is_state_cleared_on_success() -> bool:
    """Return whether the state of a task is removed when it succeeds."""
    return bool(_import_conf().getboolean("state_store", "clear_on_success"))


def get_default_impersonation() -> str | None:
    """Return the user that Python tasks run as by default, unless this process already runs as that user."""
    user = _import_conf().get("core", "default_impersonation", fallback=None)
    return str(user) if user and not is_current_user(user) else None


def is_current_user(user: str) -> bool:
    """Return whether this process runs as a user of the operating system."""
    with contextlib.suppress(KeyError, OSError):  # A container's user may have no name.
        return user == getpass.getuser()
    return False


def read_json_option(section: str, name: str) -> Any:
    """
    Return the value of a JSON option, or an empty dictionary if it is not set.

    :raises ValueError: If the value is not valid JSON.
    """
    text = _import_conf().get(section, name, fallback=None)
    if not text:
        return {}
    try:
        return json.loads(text)
    except ValueError as error:
        raise ValueError(f"[{section}] {name} is not JSON: {error}") from error
