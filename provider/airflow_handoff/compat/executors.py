"""Recognize the configured executors whose behavior affects requests."""

from __future__ import annotations

_CONTAINER_PER_TASK = ("KubernetesExecutor", "AwsEcsExecutor", "AwsBatchExecutor")


def uses_edge() -> bool:
    """Return whether EdgeExecutor is configured."""
    return "EdgeExecutor" in _read_executor_setting()


def starts_containers() -> bool:
    """Return whether a configured executor starts a container for each task process."""
    return any(name in _read_executor_setting() for name in _CONTAINER_PER_TASK)


def _read_executor_setting() -> str:
    """Return the names or class paths of all executors. Loading them would import their providers."""
    from airflow.configuration import conf

    return str(conf.get("core", "executor", fallback=""))
