"""Airflow's TaskFlow building blocks and its deserialization allowlist."""

from __future__ import annotations

import re
import sys
from pathlib import Path

from airflow.sdk.bases.decorator import DecoratedOperator, TaskDecorator, task_decorator_factory
from airflow.sdk.definitions.decorators import TaskDecoratorCollection

from airflow_handoff.compat.envelopes import import_serde

__all__ = [
    "DecoratedOperator",
    "TaskDecorator",
    "TaskDecoratorCollection",
    "allow_deserialization",
    "task_decorator_factory",
]

#: The prefix of a Dag file's module name, which contains a hash of the file's path.
_DAG_MODULE_PREFIX = re.compile(r"\Aunusual_prefix_[0-9a-f]{40}_")


def allow_deserialization(cls: type) -> None:
    """Allow XComs of *cls* to be deserialized in processes that parse its Dag.

    Airflow otherwise requires ``[core] allowed_deserialization_classes``. A class from a Dag file is
    registered without the path hash, so its XComs remain readable if the file moves or its bundle changes.
    If a process loads several files of one name, the later ones keep their hash.
    """
    serde = import_serde()
    # Version 0.1 stored the name with the hash.
    serde._extra_allowed.add(f"{cls.__module__}.{cls.__qualname__}")
    alias = _DAG_MODULE_PREFIX.sub("handoff_dag_file_", cls.__module__)
    is_from_dag_file = alias != cls.__module__ and cls.__module__ in sys.modules
    if is_from_dag_file and not _is_alias_taken(alias, cls.__module__):
        sys.modules[alias] = sys.modules[cls.__module__]
        cls.__module__ = alias
        serde._extra_allowed.add(f"{alias}.{cls.__qualname__}")


def _is_alias_taken(alias: str, module_name: str) -> bool:
    """Return whether *alias* stands for another Dag file that still exists."""
    owner = sys.modules.get(alias)
    if owner is None or owner.__name__ == module_name:
        return False
    return Path(getattr(owner, "__file__", "")).is_file()
