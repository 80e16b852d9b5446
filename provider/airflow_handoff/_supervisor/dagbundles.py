"""Open Dag bundles on a worker, at the version of a Dag run."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec

from airflow_handoff.exceptions import HandoffError


class DagBundleUnavailable(HandoffError):
    """Raised when a worker cannot read programs from a Dag bundle."""


class OpenedBundle(msgspec.Struct, frozen=True):
    """
    A Dag bundle on the worker's disk.

    :param name: The configured name.
    :param version: The version, or None if the bundle is not pinned to one.
    :param path: The directory that contains the bundle.
    """

    name: str
    version: str | None
    path: Path

    @property
    def description(self) -> str:
        """A description for log messages."""
        if self.version:
            return f"the Dag bundle {self.name!r} at {self.version[:12]}"
        return f"the Dag bundle {self.name!r} (unversioned)"


@contextlib.contextmanager
def open_dag_bundle(bundle_info: Any, name: str | None = None) -> Iterator[OpenedBundle]:
    """
    Make a Dag bundle available on this worker for the duration of the context.

    :param bundle_info: The task's bundle, with its name, the Dag run's version, and its path if already open.
    :param name: Another configured bundle to open instead, pinned to its current version.
    :raises DagBundleUnavailable: If the bundle is not configured or cannot be initialized.
    """
    task_bundle_name = str(getattr(bundle_info, "name", "") or "")
    version = getattr(bundle_info, "version", None)
    path = getattr(bundle_info, "path", None)
    tracks_latest = version is None and getattr(bundle_info, "supports_versioning", False)
    is_task_bundle = name in (None, task_bundle_name)
    if is_task_bundle and path is not None and not tracks_latest:
        yield OpenedBundle(task_bundle_name, version, Path(path))  # The task has already locked it.
        return
    if is_task_bundle:
        bundle_name = task_bundle_name
        bundle_version = version
    else:
        bundle_name = str(name)
        bundle_version = None
    if not bundle_name:
        raise DagBundleUnavailable(
            "This task has no Dag bundle to search for programs. Configure a directory for the coordinator."
        )
    version_data = getattr(bundle_info, "version_data", None)
    if bundle_version is None:
        # Pin the version, because the tracking directory can change while a program is running.
        with _initialize_and_lock_bundle(bundle_name, version=None) as latest_bundle:
            current_version = latest_bundle.get_current_version()
            # The current version is a string before Airflow 3.3.
            bundle_version = getattr(current_version, "version", current_version)
            version_data = getattr(current_version, "data", None)
    with _initialize_and_lock_bundle(bundle_name, bundle_version, version_data) as bundle:
        directory = Path(bundle.path)
        if not directory.exists():
            raise DagBundleUnavailable(f"the Dag bundle {bundle_name!r} has no content at {directory}")
        yield OpenedBundle(bundle_name, bundle_version, directory)


@contextlib.contextmanager
def _initialize_and_lock_bundle(name: str, version: str | None, version_data: Any = None) -> Iterator[Any]:
    """Initialize a bundle version, or the latest content, and lock it against cleanup."""
    from airflow.dag_processing.bundles.base import BundleVersionLock
    from airflow.dag_processing.bundles.manager import DagBundlesManager

    manager_class: Any = DagBundlesManager
    lock_class: Any = BundleVersionLock
    options = {"version_data": version_data} if version_data else {}
    try:
        bundle = manager_class().get_bundle(name=name, version=version, **options)
        lock = lock_class(bundle_name=name, bundle_version=version)
    except ValueError as error:
        reason = f"the Dag bundle {name!r} is not configured on this worker: {error}"
        raise DagBundleUnavailable(reason) from error
    with lock:
        try:
            bundle.initialize()
        except Exception as error:
            cause = f"{type(error).__name__}: {error}"
            reason = f"the Dag bundle {name!r} cannot be initialized on this worker: {cause}"
            raise DagBundleUnavailable(reason) from error
        yield bundle
