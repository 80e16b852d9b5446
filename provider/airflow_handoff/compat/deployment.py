"""Read a deployment's configuration and database for ``handoff doctor``."""

from __future__ import annotations

import importlib.metadata
from collections.abc import Sequence
from typing import Any, NamedTuple

from airflow_handoff._airflow.supervisor.config import HAS_COORDINATORS, configured
from airflow_handoff._airflow.supervisor.limits import ignored_options
from airflow_handoff.compat import settings
from airflow_handoff.compat.queues import trouble
from airflow_handoff.compat.secrets import link_keys
from airflow_handoff.compat.versions import installed_airflow
from airflow_handoff.get_provider_info import get_provider_info

__all__ = [
    "HAS_COORDINATORS",
    "Stub",
    "airflow_version",
    "configured",
    "invalid_settings",
    "link_key_texts",
    "plugin_registered",
    "text",
    "trouble",
    "used_queues",
    "versions",
]


_DISTRIBUTIONS = (
    "apache-airflow-core",
    "apache-airflow-task-sdk",
    "apache-airflow-providers-standard",
    "fastapi",
)


def text(section: str, name: str) -> str:
    """Return an option as a string, which is empty if the option is not set."""
    from airflow.configuration import conf

    return str(conf.get(section, name, fallback="") or "")


def airflow_version() -> str:
    """Return the major and minor version of Airflow, or an empty string if it is not installed."""
    return ".".join(map(str, installed_airflow() or ()))


def versions() -> dict[str, str]:
    """Return the installed versions of the relevant distributions, by name."""
    found = {}
    for name in _DISTRIBUTIONS:
        try:
            found[name] = importlib.metadata.version(name)
        except importlib.metadata.PackageNotFoundError:
            continue
    return found


def plugin_registered() -> bool:
    """Return whether Handoff's plugin is registered as an entry point."""
    return any(one.name == "handoff" for one in importlib.metadata.entry_points(group="airflow.plugins"))


def link_key_texts() -> list[str]:
    """Return the link signing keys, which must never be displayed."""
    return [key.strip() for key in link_keys().split(",") if key.strip()]


def invalid_settings() -> list[str]:
    """Return an error message for each invalid numeric ``[handoff]`` option."""
    from airflow.configuration import conf

    found = []
    declared = get_provider_info()["config"]["handoff"]["options"]
    for name, (lowest, highest) in settings.BOUNDS.items():
        if name not in declared:
            continue
        value = str(conf.get("handoff", name, fallback=settings.default(name)))
        try:
            fits = lowest <= float(value) <= highest
        except ValueError:
            fits = False
        if not fits:
            found.append(f"[handoff] {name} is {value!r}, expected a number from {lowest:g} to {highest:g}")
    return found


class Stub(NamedTuple):
    """A stub task and its ignored options."""

    dag_id: str
    task_id: str
    ignored_options: Sequence[str] = ()


def used_queues() -> dict[str, list[Stub]]:
    """
    Return the stub tasks in the metadata database, grouped by queue.

    :raises Exception: If the database cannot be read.
    """
    from airflow.models.serialized_dag import SerializedDagModel
    from airflow.utils.session import create_session

    found: dict[str, list[Stub]] = {}
    with create_session() as session:
        for dag_id, dag in SerializedDagModel.read_all_dags(session=session).items():
            for task in dag.tasks:
                named: Any = getattr(task, "operator_name", None) or getattr(task, "task_type", "")
                if named in ("@task.stub", "_StubOperator"):
                    stub = Stub(str(dag_id), task.task_id, ignored_options(task))
                    found.setdefault(str(task.queue or "default"), []).append(stub)
    return found
