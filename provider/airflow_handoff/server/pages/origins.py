"""State where requests come from. These functions block on the database."""

from __future__ import annotations

from collections.abc import Sequence

from airflow_handoff._store.records import RequestRecord, TaskKey
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.presentation.origin import Origin
from airflow_handoff.server.services.shared_names import NamedDag, filter_shared_names
from airflow_handoff.server.services.users.identity import AnyUser, SignedUser


def build_origin(source: RequestRecord | TaskKey, dag_name: str | None = None) -> Origin:
    """Return what is known about a request. Of a deleted one, that is its key and the recorded *dag_name*."""
    iteration = source.iteration if isinstance(source.iteration, int) else None
    origin = Origin(source.dag_id, source.run_id, source.map_index, iteration, dag_name)
    if not isinstance(source, RequestRecord):
        return origin
    return origin._replace(
        dag_name=source.dag_display_name,
        item_name=source.rendered_map_index,
        partition_key=source.partition_key,
        run_type=source.run_type,
        logical_date=source.logical_date or source.run_after,
    )


def format_origins(origins: Sequence[Origin], reader: AnyUser, formats: Formats) -> list[str]:
    """Describe origins with one query. A name that several Dags share gets the Dag's ID."""
    dags = [NamedDag(origin.dag_id, origin.dag_name) for origin in origins]
    shared_dags = filter_shared_names(set(dags), reader)
    return [
        origin._replace(is_name_shared=dag in shared_dags).describe(formats)
        for origin, dag in zip(origins, dags, strict=True)
    ]


def format_origin(record: RequestRecord, reader: AnyUser, formats: Formats) -> str:
    """Describe the origin of one request."""
    origin = build_origin(record)
    if isinstance(reader, SignedUser):  # The rendered map index can be data.
        origin = origin._replace(item_name=None)
    return format_origins([origin], reader, formats)[0]
