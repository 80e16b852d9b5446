"""Recognize the configured executors whose behavior affects requests."""

from __future__ import annotations

import sys
from typing import Any

_CONTAINER_PER_TASK = ("KubernetesExecutor", "AwsEcsExecutor", "AwsBatchExecutor")


def uses_edge() -> bool:
    """Return whether EdgeExecutor is configured."""
    return "EdgeExecutor" in _read_executor_setting()


def starts_containers() -> bool:
    """Return whether a configured executor starts a container for each task process."""
    return any(name in _read_executor_setting() for name in _CONTAINER_PER_TASK)


def keeps_failed_pods(executor: object) -> bool:
    """Return whether an executor keeps a failed pod, and reports it again when its watch restarts."""
    return any(base.__name__ == "KubernetesExecutor" for base in type(executor).__mro__)


def get_executors(runner: Any) -> list[Any]:
    """Return the executors of a ``SchedulerJobRunner``. Before Airflow 3.2, its job has them."""
    owner = runner if hasattr(runner, "executors") else getattr(runner, "job", None)
    return list(getattr(owner, "executors", ()))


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


def preload_in_fork_server(module: str) -> None:
    """Have the fork server import a module, if that starts LocalExecutor's workers, as on Python 3.14."""
    import multiprocessing

    # Without allow_none, this would fix the method before Airflow has applied its setting.
    method = multiprocessing.get_start_method(allow_none=True) or multiprocessing.get_all_start_methods()[0]
    if method != "forkserver":
        return
    from multiprocessing import forkserver

    # No public function returns this list, which has the modules of `mp_forkserver_preload`.
    configured = forkserver._forkserver._preload_modules  # type: ignore[attr-defined]
    # Importing Airflow can load the plugins, so it must not happen in the middle of importing one.
    multiprocessing.set_forkserver_preload([*configured, "airflow", module])


def _read_executor_setting() -> str:
    """Return the names or class paths of all executors. Loading them would import their providers."""
    from airflow.configuration import conf

    return str(conf.get("core", "executor", fallback=""))
