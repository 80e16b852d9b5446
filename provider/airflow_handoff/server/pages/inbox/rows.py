"""What a list shows of one request."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from airflow_handoff._store.records import RequestRecord, TaskKey
from airflow_handoff.hitl.presentation.status import Status
from airflow_handoff.server.pages.inbox.previews import TableLine

#: Deadlines within this time are highlighted.
_URGENCY_WINDOW = timedelta(days=1)


class Selection(NamedTuple):
    """The checkbox of a row, and what checking it reveals.

    :param denial: Why the user cannot check it.
    :param review_reason: Why a batch leaves the request out.
    """

    value: str
    denial: str
    review_reason: str = ""
    body: str = ""
    comment_note: str = ""
    rejection_note: str = ""


@dataclass
class Row:
    """A row of the inbox or the history.

    :param record: Its task instance, unless that was deleted or has asked again.
    :param time: When it was asked, or in the history, its last activity.
    :param key: Identifies it in a list that updates itself.
    :param dag_name: The recorded display name of its Dag.
    :param result: What its task did after the answer.
    :param is_refused: Whether the task did not accept the reader's last answer.
    """

    task_key: TaskKey
    record: RequestRecord | None
    subject: str
    status: Status
    time: datetime | None
    url: str = ""
    key: str = ""
    requester: str = ""
    dag_name: str | None = None
    is_of_deleted_dag: bool = False
    table: TableLine | None = None
    preview: str = ""
    deadline: datetime | None = None
    result: str = ""
    asked_again: str = ""
    uncounted: str = ""
    is_refused: bool = False
    notes: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    selection: Selection | None = None

    @property
    def is_urgent(self) -> bool:
        """Whether its deadline is near."""
        return self.deadline is not None and self.deadline - datetime.now(UTC) < _URGENCY_WINDOW
