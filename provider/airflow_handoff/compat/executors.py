"""Recognize the configured executors whose behavior affects requests."""

from __future__ import annotations

import sys

_CONTAINER_PER_TASK = ("KubernetesExecutor", "AwsEcsExecutor", "AwsBatchExecutor")


def uses_edge() -> bool:
    """Return whether EdgeExecutor is configured."""
    return "EdgeExecutor" in _read_executor_setting()


def starts_containers() -> bool:
    """Return whether a configured executor starts a container for each task process."""
    return any(name in _read_executor_setting() for name in _CONTAINER_PER_TASK)


def is_scheduler_with_local_executor() -> bool:
    """Return whether this process is a scheduler that starts LocalExecutor's workers."""
    return is_scheduler() and "LocalExecutor" in _read_executor_setting()


def is_scheduler() -> bool:
    """Return whether this process is a scheduler."""
    if sys.argv[1:2] != ["scheduler"]:
        return False
    import multiprocessing  # Every Airflow process calls this, and most have not imported it.

    # LocalExecutor's workers have the same arguments. If they are not forked, they load plugins again.
    return multiprocessing.parent_process() is None


def _read_executor_setting() -> str:
    """Return the names or class paths of all executors. Loading them would import their providers."""
    from airflow.configuration import conf

    return str(conf.get("core", "executor", fallback=""))
