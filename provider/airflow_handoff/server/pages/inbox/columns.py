"""Give a list only the columns that tell its requests apart."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.fields.temporal import format_datetime
from airflow_handoff.hitl.presentation.text import humanize_id
from airflow_handoff.server.pages.inbox.rows import Row
from airflow_handoff.server.pages.origins import build_origin, format_origins

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser


class Columns(NamedTuple):
    """The optional parts of a row. A requester or a status that all rows share is named once, below them."""

    has_requester: bool
    has_status: bool
    has_deadline: bool


def choose_columns(rows: Sequence[Row], view: str) -> Columns:
    """Return the columns for the rows of one page."""
    has_remarks = any(row.warnings or row.notes or row.uncounted for row in rows)
    # In these views, the status is an outcome or has a link to withdraw the request.
    has_status = view in ("history", "asked") or has_remarks or len({row.status for row in rows}) > 1
    return Columns(
        has_requester=len({row.requester for row in rows}) > 1,
        has_status=has_status,
        has_deadline=any(row.deadline for row in rows),
    )


def describe_origins(rows: Sequence[Row], user: BaseUser, formats: Formats) -> list[str]:
    """Return the origin of each row. Rows that look alike also get what differs between them."""
    sources = [build_origin(row.record or row.task_key, row.dag_name) for row in rows]
    origins = format_origins(sources, user, formats)
    lookalikes = defaultdict[tuple[str, str], list[int]](list)
    for index, row in enumerate(rows):
        lookalikes[row.subject, origins[index]].append(index)
    for indexes in lookalikes.values():
        dag_ids, run_ids, task_ids = map(
            set, zip(*(rows[index].task_key[:3] for index in indexes), strict=True)
        )
        for index in indexes:
            row = rows[index]
            if len(dag_ids) > 1:
                origins[index] += f" · {row.task_key.dag_id}"
            elif len(task_ids) > 1:
                origins[index] += f" · {humanize_id(row.task_key.task_id)}"
            started_at = row.record.run_after if row.record else row.time
            if len(run_ids) > len(dag_ids) and started_at:
                origins[index] += f" · {format_datetime(started_at, formats)}"
    return origins
