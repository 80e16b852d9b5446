"""Integration with native Dag parsing in Airflow 3.4 and later."""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable
from pathlib import PurePath
from typing import Any

from airflow_handoff.compat.versions import HAS_WHOLE_DAGS


def is_native(dag_file: Any) -> bool:
    """Return whether a Dag file is an executable that also runs the Dag's tasks."""
    return bool(dag_file) and PurePath(dag_file).suffix == ""


def parser_of(ours: type[Any], parse_dag: Callable[..., Any]) -> type[Any]:
    """Return a coordinator class as Airflow's Dag processor accepts it.

    Airflow's own class takes a third of a second to import, so a worker goes without: only where Airflow has
    loaded it, to compare ours with it, ours becomes its child.

    :param parse_dag: the method that Airflow calls in a process of its own, and which becomes the program.
    """
    loaded = sys.modules.get("airflow.sdk.coordinators.executable.coordinator")
    if loaded is None or not HAS_WHOLE_DAGS or ours.__name__ != "ExecutableCoordinator":
        return ours
    airflows: Any = loaded.ExecutableCoordinator
    child: type[Any] = _child(ours, airflows, parse_dag)  # type: ignore[arg-type]  # classes are hashable
    return child


@functools.cache
def _child(ours: Any, airflows: Any, parse_dag: Any) -> Any:
    # Airflow's classes compare and print fields that ours do not set.
    more = {name: getattr(object, name) for name in ("__eq__", "__hash__", "__repr__")}
    more |= {"parse_dag": parse_dag, "__module__": ours.__module__}
    _parse_where_unsaid(f"{ours.__module__.rpartition('.')[0]}.{ours.__name__}")
    return type(ours.__name__, (ours, airflows), more)


def _parse_where_unsaid(ours: str) -> None:
    """Let the coordinator that looks for programs in a Dag bundle parse them, too.

    With several coordinators Airflow wants ``[sdk] dag_bundle_to_coordinator`` to name one; otherwise every
    program in the bundle is an import error, also those that only run the tasks of Python Dags.

    :param ours: the classpath of our coordinators.
    """
    from airflow.sdk.execution_time.coordinator import CoordinatorManager, InvalidCoordinatorError

    from airflow_handoff._airflow.supervisor.config import configured

    airflows = CoordinatorManager.get_dag_parsing_coordinator_key

    def key_of(self: Any, coordinator_classpath: str, bundle_name: str) -> str:
        try:
            return airflows(self, coordinator_classpath, bundle_name)
        except InvalidCoordinatorError:
            if bundle_name in configured("sdk", "dag_bundle_to_coordinator"):
                raise
            keys = self.get_coordinator_keys_for_class(coordinator_classpath)
            for key in self.get_coordinator_keys_for_class(ours):
                found = self.get_coordinator(key) if key in keys else None
                if found and not found.roots and found.dag_bundle_name in (None, bundle_name):
                    return str(key)
            raise

    CoordinatorManager.get_dag_parsing_coordinator_key = key_of  # type: ignore[method-assign]


def queue_of(coordinator: Any) -> str:
    """Return a queue that is routed to a coordinator, or an empty string if there is none."""
    from airflow.sdk.execution_time.coordinator import get_coordinator_manager

    manager = get_coordinator_manager()
    made = [key for key, each in manager._created_coordinators.items() if each is coordinator]
    return next((queue for queue, key in manager._queue_to_coordinator.items() if key in made), "")
