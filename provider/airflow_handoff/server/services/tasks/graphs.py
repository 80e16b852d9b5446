"""Read the graphs of Dag versions, through the only cache that keeps them."""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING, NamedTuple

from airflow_handoff._store import dags
from airflow_handoff._store.cache import LruCache
from airflow_handoff.hitl.guards import graph
from airflow_handoff.server.known_dags import KNOWN_DAGS

if TYPE_CHECKING:
    from uuid import UUID

_MAX_DAGS = 4096
#: The tasks of all replaced versions together, which pinned and edited runs still need.
_MAX_REPLACED_TASKS = 3200
#: A small graph counts as this many tasks, because their arguments can be large.
_MIN_GRAPH_SIZE = 25


class DagVersionNotFound(LookupError):
    """Raised when the database has no serialized Dag for a version."""


class _Version(NamedTuple):
    """A Dag version. One without approvals has a graph only if it was compared with another."""

    version_id: str
    dag_hash: str | None
    has_approvals: bool
    graph: graph.Graph | None


class _GraphCache:
    """Keeps the newest version of each Dag. Replaced versions compete only with each other."""

    def __init__(self) -> None:
        self._newest = LruCache[str, _Version](_MAX_DAGS)
        self._replaced = LruCache[str, _Version](_MAX_DAGS, max_total_size=_MAX_REPLACED_TASKS)
        self._lock = threading.Lock()

    def get(self, dag_id: str, version_id: str, dag_hash: str | None) -> _Version | None:
        """Return a version, unless Airflow has updated it in place."""
        version = self._newest.get(dag_id)
        if version is None or version.version_id != version_id:
            version = self._replaced.get(version_id)
        return version if version is not None and version.dag_hash == dag_hash else None

    def put(self, dag_id: str, version: _Version) -> None:
        """Add a version. The one that it replaces is forgotten until a run needs it again."""
        with self._lock:
            newest = self._newest.get(dag_id)
            if newest is None or version.version_id >= newest.version_id:  # UUIDv7 sorts by time.
                self._newest.put(dag_id, version)
            else:
                size = max(len(version.graph.nodes), _MIN_GRAPH_SIZE) if version.graph else 0
                self._replaced.put(version.version_id, version, size)

    def clear(self) -> None:
        """Drop all versions."""
        self._newest.clear()
        self._replaced.clear()


CACHE = _GraphCache()


def read_graph(
    dag_id: str, dag_version_id: UUID | str | None, dag_hash: str | None = None
) -> graph.Graph | None:
    """Return the structure of a Dag version, or ``None`` if it has no Handoff HITL task.

    :param dag_version_id: ``None`` reads the latest version, without the cache.
    :param dag_hash: The version's current hash, which saves a query.
    :raises DagVersionNotFound: If the version is not stored. This result is not cached.
    :raises UnreadableDag: If it has approvals, and a format that this release does not know.
    """
    if not dag_version_id:
        return _load_graph(dag_id, None)
    version = _read_version(dag_id, str(dag_version_id), dag_hash)
    return version.graph if version.has_approvals else None


def read_earlier_graph(dag_id: str, version_id: str) -> graph.Graph | None:
    """Return the structure of a version that need not have an approval, or ``None`` if it is not stored."""
    try:
        version = _read_version(dag_id, version_id, None)
    except DagVersionNotFound:
        return None
    if version.graph is None and (serialized := dags.read_serialized_dag(dag_id, version_id)):
        version = version._replace(graph=graph.Graph(serialized))
        CACHE.put(dag_id, version)
    return version.graph


def _read_version(dag_id: str, version_id: str, dag_hash: str | None) -> _Version:
    dag_hash = dag_hash or dags.read_version_hash(version_id)
    version = CACHE.get(dag_id, version_id, dag_hash)
    if version is None:
        dag_graph = _load_graph(dag_id, version_id)
        version = _Version(version_id, dag_hash, has_approvals=dag_graph is not None, graph=dag_graph)
        CACHE.put(dag_id, version)
    return version


def _load_graph(dag_id: str, version_id: str | None) -> graph.Graph | None:
    if not (serialized := dags.read_serialized_dag(dag_id, version_id)):
        raise DagVersionNotFound(f"Dag {dag_id} has no serialized version {version_id}.")
    dag_graph = graph.read_graph(serialized)
    if dag_graph is not None:
        KNOWN_DAGS.add(dag_id)
    return dag_graph
