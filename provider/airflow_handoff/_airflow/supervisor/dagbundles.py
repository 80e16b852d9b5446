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
    def words(self) -> str:
        """A description for log messages."""
        if self.version:
            return f"the Dag bundle {self.name!r} at {self.version[:12]}"
        return f"the Dag bundle {self.name!r} (unversioned)"


@contextlib.contextmanager
def opened(info: Any, name: str | None = None) -> Iterator[OpenedBundle]:
    """
    Make a Dag bundle available on this worker for the duration of the context.

    :param info: The task's bundle, with its name, the Dag run's version, and its path if already open.
    :param name: Another configured bundle to open instead, pinned to its current version.
    :raises DagBundleUnavailable: If the bundle is not configured or cannot be initialized.
    """
    own = str(getattr(info, "name", "") or "")
    version = getattr(info, "version", None)
    path = getattr(info, "path", None)
    follows = version is None and getattr(info, "supports_versioning", False)
    if name in (None, own) and path is not None and not follows:
        yield OpenedBundle(own, version, Path(path))  # The task has already locked it.
        return
    wanted, wanted_version = (own, version) if name in (None, own) else (str(name), None)
    if not wanted:
        raise DagBundleUnavailable(
            "This task has no Dag bundle to search for programs. Configure a directory for the coordinator."
        )
    data = getattr(info, "version_data", None)
    if wanted_version is None:
        # Pin the version, because the tracking directory can change while a program is running.
        with _locked(wanted, None) as newest:
            found = newest.get_current_version()
            wanted_version = getattr(found, "version", found)  # This is a string before Airflow 3.3.
            data = getattr(found, "data", None)
    with _locked(wanted, wanted_version, data) as bundle:
        content = Path(bundle.path)
        if not content.exists():
            raise DagBundleUnavailable(f"the Dag bundle {wanted!r} has no content at {content}")
        yield OpenedBundle(wanted, wanted_version, content)


@contextlib.contextmanager
def _locked(name: str, version: str | None, data: Any = None) -> Iterator[Any]:
    """Initialize a bundle version, or the latest content, and lock it against cleanup."""
    from airflow.dag_processing.bundles.base import BundleVersionLock
    from airflow.dag_processing.bundles.manager import DagBundlesManager

    manage: Any = DagBundlesManager
    hold: Any = BundleVersionLock
    try:
        bundle = manage().get_bundle(name=name, version=version, **({"version_data": data} if data else {}))
        lock = hold(bundle_name=name, bundle_version=version)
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
