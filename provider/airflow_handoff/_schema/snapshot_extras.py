"""The fields of a snapshot that describe more than its question."""

from __future__ import annotations

from pydantic import BaseModel, ConfigDict

from airflow_handoff._schema.entries import Snapshot, StoredFile


class SnapshotExtras(BaseModel):
    """Stored among the snapshot's own fields. Releases before 0.15 have neither.

    :param body_file: Has the whole body, if that is too long for the entry.
    :param dag_name: The display name of the Dag, if it has one.
    """

    model_config = ConfigDict(defer_build=True, frozen=True)

    body_file: StoredFile | None = None
    dag_name: str | None = None

    def add_to(self, snapshot: Snapshot) -> None:
        """Store the fields that have a value."""
        for name, value in self.model_dump(exclude_none=True).items():
            setattr(snapshot, name, value)


_NO_EXTRAS = SnapshotExtras.model_construct()


def read_extras(snapshot: Snapshot | None) -> SnapshotExtras:
    """Return the extras of a snapshot."""
    if snapshot is None or not snapshot.model_extra:
        return _NO_EXTRAS
    return SnapshotExtras.model_validate(snapshot.model_extra)
