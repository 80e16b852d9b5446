"""Integration with native Dag parsing in Airflow 3.4 and later."""

from __future__ import annotations

import functools
from collections.abc import Mapping, Sequence
from pathlib import Path, PurePath
from typing import Any

from airflow_handoff._supervisor.config import read_json_option
from airflow_handoff.compat.versions import HAS_NATIVE_DAGS
from airflow_handoff.exceptions import BundleError

#: The class paths of Airflow's coordinators that parse native Dags, by class name.
PARSER_CLASSPATHS = {
    f"{name}Coordinator": f"airflow.sdk.coordinators.{name.lower()}.{name}Coordinator"
    for name in ("Executable", "Node", "Java")
}


def is_native_dag_file(dag_file: Any) -> bool:
    """Return whether a Dag file is a program that also runs the Dag's tasks."""
    return bool(dag_file) and PurePath(dag_file).suffix in ("", ".mjs", ".jar")


def get_import_timeout(dag_file: Path, at_least: float) -> float | None:
    """Return the seconds in which a program must describe its Dags, or None if there is no limit."""
    from airflow import settings

    timeout: float = settings.get_dagbag_import_timeout(str(dag_file))
    return max(timeout, at_least) if timeout > 0 else None


def find_unmapped_bundles() -> dict[str, str | None]:
    """Return the Dag bundles that Airflow has no parsing coordinator for, with Handoff's fallback if any."""
    if not HAS_NATIVE_DAGS:
        return {}
    from airflow.sdk.execution_time.coordinator import CoordinatorManager

    manager = CoordinatorManager.from_config()
    ambiguous_classpaths = [
        path for path in PARSER_CLASSPATHS.values() if len(manager.get_coordinator_keys_for_class(path)) > 1
    ]
    mapped_bundles = read_json_option("sdk", "dag_bundle_to_coordinator")
    names = [bundle["name"] for bundle in read_json_option("dag_processor", "dag_bundle_config_list")]
    if not ambiguous_classpaths:
        return {}
    return {
        name: _choose_fallback_coordinator(manager, ambiguous_classpaths[0], name)
        for name in names
        if name not in mapped_bundles
    }


def _choose_fallback_coordinator(manager: Any, classpath: str, bundle_name: str) -> str | None:
    """Return the first Handoff coordinator of a class, preferring one that searches the Dag bundle."""
    name = classpath.rpartition(".")[2]
    if name not in PARSER_CLASSPATHS:
        return None
    keys = manager.get_coordinator_keys_for_class(f"airflow_handoff.coordinators.{name}")
    if name == "ExecutableCoordinator" and not keys:
        keys = manager.get_coordinator_keys_for_class("airflow_handoff.coordinators.GoCoordinator")
    for key in keys:
        coordinator = manager.get_coordinator(key)
        if not coordinator.roots and coordinator.dag_bundle_name in (None, bundle_name):
            return str(key)
    return next(iter(keys), None)


def needs_parser_fallback() -> bool:
    """Return whether several coordinators are configured and some Dag bundle is not mapped to one."""
    try:
        bundles = {bundle["name"] for bundle in read_json_option("dag_processor", "dag_bundle_config_list")}
        unmapped_names = bundles.difference(read_json_option("sdk", "dag_bundle_to_coordinator"))
        return HAS_NATIVE_DAGS and len(read_json_option("sdk", "coordinators")) > 1 and bool(unmapped_names)
    except (ValueError, TypeError, KeyError):  # Airflow reports invalid configuration itself.
        return False


@functools.cache
def install_parser_fallback() -> None:
    """
    Choose a coordinator to parse native Dags if ``[sdk] dag_bundle_to_coordinator`` does not.

    With several coordinators of a class, Airflow would report every program in the Dag bundle as an import
    error. Existing configurations rely on this fallback, and Airflow has no extension point for it.
    """
    from airflow.sdk.execution_time.coordinator import CoordinatorManager, InvalidCoordinatorError

    original_get_key = CoordinatorManager.get_dag_parsing_coordinator_key

    def get_key_with_fallback(self: CoordinatorManager, coordinator_classpath: str, bundle_name: str) -> str:
        try:
            return original_get_key(self, coordinator_classpath, bundle_name)
        except InvalidCoordinatorError:
            if bundle_name in read_json_option("sdk", "dag_bundle_to_coordinator"):
                raise
            key = _choose_fallback_coordinator(self, coordinator_classpath, bundle_name)
            if key is None:
                raise
            return key

    CoordinatorManager.get_dag_parsing_coordinator_key = get_key_with_fallback  # type: ignore[method-assign]


def find_coordinator_queue(coordinator: object) -> str:
    """Return a queue that is routed to a coordinator, or an empty string if there is none."""
    from airflow.sdk.execution_time.coordinator import get_coordinator_manager

    manager = get_coordinator_manager()
    coordinator_keys = [
        key for key, instance in manager._created_coordinators.items() if instance is coordinator
    ]
    return next(
        (queue for queue, key in manager._queue_to_coordinator.items() if key in coordinator_keys), ""
    )


def build_java_command(options: Any, roots: Sequence[Path], jar: Path | None) -> tuple[list[str], str | None]:
    """
    Return the command and schema that Airflow would use for a native Dag's JAR, or for a stub task.

    :raises BundleError: If the JARs cannot run.
    """
    from airflow.sdk.coordinators.java import JavaCoordinator
    from airflow.sdk.execution_time.coordinator import TaskLaunchError

    # Airflow's coordinator is not thread-safe, so each call gets a new one.
    coordinator = JavaCoordinator(
        java_executable=options.java_executable,
        jvm_args=list(options.jvm_args),
        main_class=options.main_class,
    )
    unused: Any = None
    try:
        with coordinator._set_scan_roots(roots):
            if jar is None:
                return coordinator._build_execute_task_command(what=unused)
            return coordinator._build_dag_file_command(what=unused, path=jar)
    except (OSError, ValueError, TaskLaunchError) as error:
        raise BundleError(str(jar or roots[0]), str(error)) from error


def run_python_task(kwargs: Mapping[str, Any]) -> tuple[int, str]:
    """Run a task with Airflow's Python coordinator, and return its exit code and final state."""
    from airflow.sdk.execution_time.coordinator import _build_python_coordinator

    result = _build_python_coordinator().execute_task(**kwargs)
    return result.exit_code, result.final_state
