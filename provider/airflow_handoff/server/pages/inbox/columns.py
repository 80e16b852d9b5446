"""Give a list only the columns that tell its requests apart."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple


class Columns(NamedTuple):
    """The optional parts of a row. A requester or a status that all rows share is named once, below them.

    :param repeated_titles: The subjects that one run has several times, so that their rows name the task.
    """

    has_requester: bool
    has_status: bool
    has_deadline: bool
    repeated_titles: frozenset[str]


def choose_columns(rows: Sequence[Mapping[str, Any]], view: str) -> Columns:
    """Return the columns for the rows of one page."""
    has_remarks = any(row.get("warnings") or row.get("notes") or row.get("uncounted") for row in rows)
    # In these views, the status is an outcome or has a link to withdraw the request.
    has_status = view in ("history", "asked") or has_remarks or len({row["status"] for row in rows}) > 1
    title_counts = Counter((row["subject"], row["task_key"].dag_id, row["task_key"].run_id) for row in rows)
    return Columns(
        has_requester=len({row["requester"] for row in rows}) > 1,
        has_status=has_status,
        has_deadline=any(row.get("deadline") for row in rows),
        repeated_titles=frozenset(title for (title, _, _), count in title_counts.items() if count > 1),
    )
