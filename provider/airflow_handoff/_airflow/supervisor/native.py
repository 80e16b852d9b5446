"""Integration with native Dag parsing in Airflow 3.4 and later."""

from __future__ import annotations

import functools
from pathlib import PurePath
from typing import Any

from airflow_handoff._airflow.supervisor.config import configured
from airflow_handoff.compat.versions import HAS_WHOLE_DAGS

_AIRFLOW_EXECUTABLE = "airflow.sdk.coordinators.executable.ExecutableCoordinator"
_HANDOFF_EXECUTABLE = "airflow_handoff.coordinators.ExecutableCoordinator"


def is_native(dag_file: Any) -> bool:
    """Return whether a Dag file is an executable that also runs the Dag's tasks."""
    return bool(dag_file) and PurePath(dag_file).suffix == ""


def unmapped_bundles() -> dict[str, str | None]:
    """Return the Dag bundles that Airflow has no parsing coordinator for, with Handoff's fallback if any."""
    if not HAS_WHOLE_DAGS:
        return {}
    from airflow.sdk.execution_time.coordinator import CoordinatorManager

    manager = CoordinatorManager.from_config()
    if len(manager.get_coordinator_keys_for_class(_AIRFLOW_EXECUTABLE)) < 2:
        return {}
    mapped = configured("sdk", "dag_bundle_to_coordinator")
    names = [bundle["name"] for bundle in configured("dag_processor", "dag_bundle_config_list")]
    return {name: _fallback(manager, _AIRFLOW_EXECUTABLE, name) for name in names if name not in mapped}


def _fallback(manager: Any, classpath: str, bundle_name: str) -> str | None:
    """Return the first Handoff coordinator of a class that searches the Dag bundle for programs."""
    keys = manager.get_coordinator_keys_for_class(classpath)
    for key in manager.get_coordinator_keys_for_class(_HANDOFF_EXECUTABLE):
        found = manager.get_coordinator(key) if key in keys else None
        if found and not found.roots and found.dag_bundle_name in (None, bundle_name):
            return str(key)
    return None


def needs_parser_fallback() -> bool:
    """Return whether several coordinators are configured and some Dag bundle is not mapped to one."""
    try:
        bundles = {bundle["name"] for bundle in configured("dag_processor", "dag_bundle_config_list")}
        unmapped = bundles.difference(configured("sdk", "dag_bundle_to_coordinator"))
        return HAS_WHOLE_DAGS and len(configured("sdk", "coordinators")) > 1 and bool(unmapped)
    except (ValueError, TypeError, KeyError):  # Airflow reports invalid configuration itself.
        return False


@functools.cache
def install_parser_fallback() -> None:
    """
    Choose a coordinator to parse native Dags if ``[sdk] dag_bundle_to_coordinator`` does not.

    With several executable coordinators, Airflow would report every program in the Dag bundle as an import
    error. Existing configurations rely on this fallback, and Airflow has no extension point for it.
    """
    from airflow.sdk.execution_time.coordinator import CoordinatorManager, InvalidCoordinatorError

    original = CoordinatorManager.get_dag_parsing_coordinator_key

    def key_of(self: Any, coordinator_classpath: str, bundle_name: str) -> str:
        try:
            return original(self, coordinator_classpath, bundle_name)
        except InvalidCoordinatorError:
            mapped = bundle_name in configured("sdk", "dag_bundle_to_coordinator")
            if mapped or (key := _fallback(self, coordinator_classpath, bundle_name)) is None:
                raise
            return key

    CoordinatorManager.get_dag_parsing_coordinator_key = key_of  # type: ignore[method-assign]


def queue_of(coordinator: Any) -> str:
    """Return a queue that is routed to a coordinator, or an empty string if there is none."""
    from airflow.sdk.execution_time.coordinator import get_coordinator_manager

    manager = get_coordinator_manager()
    made = [key for key, each in manager._created_coordinators.items() if each is coordinator]
    return next((queue for queue, key in manager._queue_to_coordinator.items() if key in made), "")
