"""Find the Dag version in which a task instance finished.

The version that Airflow records on the instance is not enough. Airflow 3.2 and 3.3 leave the old one on a
task that had no state when the Dag was edited, and a clear on the latest version can overwrite them all.
"""

from __future__ import annotations

import bisect
import itertools
from collections.abc import Iterator
from datetime import datetime

from airflow_handoff._store import dags
from airflow_handoff._store.starts import EffectiveVersion, Ending
from airflow_handoff.hitl.guards.edits import OtherVersion
from airflow_handoff.hitl.guards.graph import Graph
from airflow_handoff.server.services.tasks import graphs


class RunVersions:
    """The versions that one Dag run has used. It makes no query unless the Dag was edited.

    :param graph: The structure of the *current* version.
    """

    def __init__(self, current: EffectiveVersion, graph: Graph) -> None:
        self.current = current
        self.graph = graph
        self._versions: list[dags.StoredVersion] = []
        self._read_since: datetime | None = None
        self._graphs: dict[str, Graph | None] = {str(current.version_id): graph}

    def find_other_version(
        self, task_id: str, ending: Ending, followed: frozenset[str] = frozenset()
    ) -> OtherVersion | None:
        """Return the version in which an instance finished, or ``None`` for the current one.

        :param followed: The tasks that its record names as direct downstream tasks.
        """
        if ending.at is None or (self._is_current(ending) and _has_children(self.graph, task_id, followed)):
            return None
        candidates = [
            OtherVersion(version_id, self._read_graph(version_id))
            for version_id in dict.fromkeys(
                self._list_candidates(ending.at, str(ending.version_id) if ending.version_id else None)
            )
        ]
        fitting = (version for version in candidates if _has_children(version.graph, task_id, followed))
        version = next(fitting, candidates[0]) if followed else candidates[0]
        return None if version.version_id == str(self.current.version_id) else version

    def find_starting_version(self, task_id: str, ending: Ending) -> OtherVersion | None:
        """Return the version in which an instance first started, or ``None`` for the current one."""
        version = self.find_other_version(task_id, ending._replace(at=ending.started_at))
        if version is None or version.version_id == str(ending.version_id):
            return version
        # A cleanup keeps an older version that another run still uses, which must not pass for this one.
        for stored, following in itertools.pairwise(self._versions):
            if stored.version_id == version.version_id and following.number > stored.number + 1:
                return OtherVersion(None, None)
        return version

    def infer_ending(self, run_after: datetime | None) -> Ending | None:
        """Return an ending in the current version if no task of the run can have started in another."""
        current = self.current
        if current.is_pinned or current.created_at is None or run_after is None:
            return None
        return Ending(run_after, current.version_id) if current.created_at <= run_after else None

    def switch_to(self, version_id: str | None, graph: Graph) -> RunVersions:
        """Return the versions of this run as they relate to another one."""
        return RunVersions(self.current._replace(version_id=version_id, created_at=None), graph)

    def _is_current(self, ending: Ending) -> bool:
        created_at = self.current.created_at
        is_later = created_at is not None and ending.at is not None and ending.at >= created_at
        return is_later and str(ending.version_id) == str(self.current.version_id)

    def _list_candidates(self, ended_at: datetime, recorded_id: str | None) -> Iterator[str | None]:
        """Yield the versions whose code an instance may have run, the most likely first."""
        if self._read_since is None or ended_at < self._read_since:
            self._versions = dags.read_versions_since(self.current.dag_id, ended_at)
            self._read_since = ended_at
        versions = self._versions
        count = bisect.bisect_right(versions, ended_at, key=lambda version: version.created_at)
        later_ids = [version.version_id for version in versions[count:]]
        if self.current.is_pinned and recorded_id not in later_ids:
            yield recorded_id
        if count:
            yield versions[count - 1].version_id
        elif not versions or versions[0].number > 1:
            yield None
        # A worker reads the file before the Dag processor has stored it, and a task can outlast a deployment.
        yield from later_ids[:1]
        if count > 1:
            yield versions[count - 2].version_id

    def _read_graph(self, version_id: str | None) -> Graph | None:
        if version_id is None:
            return None
        if version_id not in self._graphs:
            self._graphs[version_id] = graphs.read_earlier_graph(self.current.dag_id, version_id)
        return self._graphs[version_id]


def _has_children(graph: Graph | None, task_id: str, children: frozenset[str]) -> bool:
    return graph is not None and task_id in graph.nodes and children <= graph.nodes[task_id].children
