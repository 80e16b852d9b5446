"""
Coordinators, which run non-Python tasks.

On Airflow 3.3 and later, reference these classes in ``[sdk] coordinators``. On all versions,
``ExternalRuntimeOperator`` uses them to run the same programs from a Python task. On Airflow versions without
coordinators, ``execute_task`` raises :class:`~airflow_handoff.exceptions.EnvironmentUnfit`. The classes are
imported lazily.
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from airflow_handoff.coordinators.base import DirectCoordinator as DirectCoordinator
    from airflow_handoff.coordinators.base import ExecutableCoordinator as ExecutableCoordinator
    from airflow_handoff.coordinators.base import GoCoordinator as GoCoordinator
    from airflow_handoff.coordinators.base import JavaCoordinator as JavaCoordinator
    from airflow_handoff.coordinators.base import NodeCoordinator as NodeCoordinator
    from airflow_handoff.coordinators.base import PythonCoordinator as PythonCoordinator
    from airflow_handoff.coordinators.base import SubprocessCoordinator as SubprocessCoordinator

_COORDINATOR_NAMES = (
    "DirectCoordinator",
    "ExecutableCoordinator",
    "GoCoordinator",
    "JavaCoordinator",
    "NodeCoordinator",
    "PythonCoordinator",
    "SubprocessCoordinator",
)


def __getattr__(name: str) -> Any:
    if name not in _COORDINATOR_NAMES:
        available = ", ".join(_COORDINATOR_NAMES)
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}; available: {available}")
    from airflow_handoff._supervisor import import_errors, native
    from airflow_handoff.compat.versions import HAS_NATIVE_DAGS

    parses_dags = HAS_NATIVE_DAGS and (name in native.PARSER_CLASSPATHS or name == "GoCoordinator")
    module_name = f"{__name__}.base"
    if parses_dags:
        if native.needs_parser_fallback():
            native.install_parser_fallback()
        import_errors.retain_errors_on_refresh()
        module_name = "airflow_handoff._native.coordinators"
    return getattr(importlib.import_module(module_name), name)


def __dir__() -> list[str]:
    return [*globals(), *_COORDINATOR_NAMES]
