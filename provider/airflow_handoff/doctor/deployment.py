"""Read a deployment's configuration and database for ``handoff doctor``."""

from __future__ import annotations

import importlib.metadata
import platform

from airflow_handoff.compat import settings
from airflow_handoff.compat.secrets import read_link_keys
from airflow_handoff.compat.versions import get_installed_versions
from airflow_handoff.get_provider_info import get_provider_info

_DISTRIBUTIONS = (
    "apache-airflow-core",
    "apache-airflow-task-sdk",
    "apache-airflow-providers-standard",
    "fastapi",
    "SQLAlchemy",
)


def read_versions() -> dict[str, str]:
    """Return the installed versions of the relevant distributions and of Python, by name."""
    names = list(_DISTRIBUTIONS)
    auth_manager = settings.read_airflow_option("core", "auth_manager")
    if auth_manager.startswith("airflow.providers."):
        names.append(f"apache-airflow-providers-{auth_manager.split('.')[2]}")
    elif not auth_manager.endswith(".SimpleAuthManager"):
        names.append("apache-airflow-providers-fab")  # Most custom auth managers extend it.
    return {**get_installed_versions(tuple(names)), "Python": platform.python_version()}


def is_plugin_registered() -> bool:
    """Return whether Handoff's plugin is registered as an entry point."""
    return "handoff" in importlib.metadata.entry_points(group="airflow.plugins").names


def read_link_key_strings() -> list[str]:
    """Return the link signing keys, which must never be displayed."""
    return [key.strip() for key in read_link_keys().split(",") if key.strip()]


def describe_invalid_settings() -> list[str]:
    """Return an error message for each invalid numeric or boolean ``[handoff]`` option."""
    from airflow.configuration import conf

    errors = []
    declared_options = get_provider_info()["config"]["handoff"]["options"]
    for name, (lowest, highest) in settings.BOUNDS.items():
        value = str(conf.get("handoff", name, fallback=settings.get_default(name)))
        if value == settings.get_default(name):
            continue
        try:
            is_in_range = lowest <= float(value) <= highest
        except ValueError:
            is_in_range = False
        if not is_in_range:
            errors.append(f"[handoff] {name} is {value!r}, expected a number from {lowest:g} to {highest:g}")
    boolean_options = {name for name, option in declared_options.items() if option["type"] == "boolean"}
    for name in sorted({*boolean_options, *settings.GUARDS}):
        value = str(conf.get("handoff", name, fallback="")).strip()
        if value and settings.parse_boolean(value) is None:
            errors.append(f"[handoff] {name} is {value!r}, expected True or False")
    return errors
