"""
Explain why a stub task was not run by a coordinator.

Airflow runs a stub with an unrouted queue as a Python task, and the resulting error does not mention the
queue.
"""

from __future__ import annotations

import importlib
import inspect
from collections.abc import Mapping
from typing import Any

from airflow_handoff._utils.suggestions import format_suggestion


def explain_unrouted_queue(queue: str, queues: Mapping[str, Any]) -> str:
    """
    Explain why a stub is running as a Python task.

    :param queue: The task's queue.
    :param queues: The value of ``[sdk] queue_to_coordinator``.
    """
    from airflow_handoff.compat.versions import HAS_COORDINATORS

    if not HAS_COORDINATORS:
        return "This stub runs as Python and will fail: @task.stub requires Airflow 3.3 or later."
    hint = format_suggestion(queue, queues, list_choices=True) or "; the option is empty"
    return (
        "This stub runs as Python and will fail: "
        f"its queue {queue!r} is not in [sdk] queue_to_coordinator{hint}"
    )


# -- invalid coordinator configuration

#: Suggestions for a misspelled class path.
_KNOWN_CLASSPATHS = (
    "airflow_handoff.coordinators.ExecutableCoordinator",
    "airflow_handoff.coordinators.JavaCoordinator",
    "airflow_handoff.coordinators.NodeCoordinator",
    "airflow_handoff.coordinators.PythonCoordinator",
    "airflow.sdk.coordinators.executable.ExecutableCoordinator",
    "airflow.sdk.coordinators.java.JavaCoordinator",
    "airflow.sdk.coordinators.node.NodeCoordinator",
)
#: Arguments that Airflow 3.4 removed from its coordinators and that Handoff's still accept.
_REMOVED_ARGUMENTS = ("executables_root", "jars_root")


def find_coordinator_problem(
    key: str, coordinators: Mapping[str, Any], setting: str = "[sdk] coordinators"
) -> str | None:
    """
    Return the reason that Airflow cannot instantiate a coordinator, or None if it looks valid.

    :param key: The coordinator's name.
    :param coordinators: The configured coordinators.
    :param setting: The option name to use in messages.
    """
    if problem := find_class_problem(key, coordinators, setting):
        return problem
    return _find_keyword_problem(key, coordinators[key], setting)


def find_class_problem(key: str, coordinators: Mapping[str, Any], setting: str) -> str | None:
    """Return why an entry does not name a coordinator class, or None if it does."""
    spec = coordinators.get(key)
    if not isinstance(spec, Mapping):
        return f"{setting} has no {key!r}{format_suggestion(key, coordinators)}"
    classpath = str(spec.get("classpath", ""))
    context = f"{setting} names {classpath!r} for {key!r}"
    module_name, _, name = classpath.rpartition(".")
    try:
        module = importlib.import_module(module_name)
    except Exception as error:
        hint = format_suggestion(classpath, _KNOWN_CLASSPATHS)
        return f"{context}, which cannot be imported ({type(error).__name__}: {error}){hint}"
    try:
        cls = getattr(module, name)
    except AttributeError:
        exported = [f"{module_name}.{other}" for other in dir(module) if other[0] != "_"]
        hint = format_suggestion(classpath, [*_KNOWN_CLASSPATHS, *exported])
        return f"{context}, but the module has no {name!r}{hint}"
    if not hasattr(cls, "execute_task"):
        return f"{context}, which is not a coordinator: it has no execute_task method"
    return None


def load_class(spec: Mapping[str, Any]) -> Any:
    """Return the class of an entry in which :func:`find_class_problem` has found no problem."""
    module_name, _, name = str(spec["classpath"]).rpartition(".")
    return getattr(importlib.import_module(module_name), name)


def _find_keyword_problem(key: str, spec: Mapping[str, Any], setting: str) -> str | None:
    classpath = str(spec["classpath"])
    context = f"{setting} names {classpath!r} for {key!r}"
    cls = load_class(spec)
    kwargs = spec.get("kwargs") or {}
    parameters = inspect.signature(cls).parameters
    if not any(parameter.kind is parameter.VAR_KEYWORD for parameter in parameters.values()):
        for keyword in kwargs:
            if keyword in parameters:
                continue
            if keyword in _REMOVED_ARGUMENTS and classpath.startswith("airflow.sdk."):
                hint = f"; airflow_handoff.coordinators.{classpath.rpartition('.')[2]} does"
            else:
                hint = format_suggestion(keyword, parameters)
            return f"{context}, which does not take {keyword!r}{hint}"
    try:
        inspect.signature(cls).bind(**kwargs)
    except TypeError as error:
        return f"{context}, but its kwargs are invalid: {error}"
    return None
