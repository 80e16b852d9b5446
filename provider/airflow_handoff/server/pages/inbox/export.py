"""Download the decisions of the requests that the history lists, as an XLSX file."""

from __future__ import annotations

import itertools
import logging
import tempfile
from collections.abc import Iterable, Iterator
from datetime import datetime, timezone
from typing import TYPE_CHECKING

from fastapi import Request, Response
from fastapi.routing import APIRouter
from starlette.responses import StreamingResponse

from airflow_handoff import workbook
from airflow_handoff._store.audit_log import Line, Task
from airflow_handoff._store.history import oldest_entry
from airflow_handoff._store.inbox import Filters
from airflow_handoff.server.caller import User
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages.inbox import lists
from airflow_handoff.server.services.audit import decisions, effects, history, reading

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

log = logging.getLogger(__name__)
router = APIRouter()
_CHUNK_BYTES = 1 << 16


@router.get("/history/export")
def export(request: Request, user: User) -> Response:
    """Start the download. The first batch is written beforehand, so that errors get an error page."""
    content = _write_workbook(user, lists.history_query(request).filters)
    try:
        first_chunk = next(content)
    except ConnectionError:
        raise
    except OSError as error:
        log.error("Could not write the temporary files of an export: %s", error)
        text = "The export failed because the API server cannot write temporary files."
        raise ApiError(503, f"{text} Ask an Airflow administrator to check its TMPDIR.") from None
    name = f"decisions-{datetime.now(timezone.utc):%Y-%m-%d}.xlsx"
    return StreamingResponse(
        itertools.chain([first_chunk], content),
        media_type=workbook.MEDIA_TYPE,
        headers={"content-disposition": f'attachment; filename="{name}"'},
    )


def _write_workbook(user: BaseUser, filters: Filters) -> Iterator[bytes]:
    with tempfile.TemporaryFile() as file:
        with workbook.writing(file) as book:
            writer = _Progress(user, book)
            for batch in history.exported(user, filters):
                writer.write(batch)
                yield b""  # The browser shows the download, and cancelling it ends the export here.
            writer.finish(filters)
        file.seek(0)
        yield from iter(lambda: file.read(_CHUNK_BYTES), b"")


def _with_several_attempts(log_entries: Iterable[Line]) -> set[Task]:
    first_attempts: dict[Task, str | None] = {}
    tasks = set()
    for entry in log_entries:
        first_ti_id = first_attempts.setdefault(entry.task, entry.details.ti_id)
        if entry.details.ti_id != first_ti_id or entry.try_number != 1:
            tasks.add(entry.task)
    return tasks


class _Progress:
    """Writes each decision once, and counts what the About sheet reports."""

    def __init__(self, user: BaseUser, book: workbook.Export) -> None:
        self._user = user
        self._name = str(user.get_name())
        self._book = book
        self._requests = 0
        self._undecided = 0
        self._checked = set[str]()
        self._audited = set[str]()
        #: The Dags of which the user sees only their own answers.
        self._withheld = set[str]()
        self._unreadable = list[Line]()
        #: The decisions of tasks with several attempts, each of which the history may list.
        self._repeatable = set[int]()

    def write(self, batch: history.Batch) -> None:
        self._authorize({dag_id for dag_id, _ in batch.requests})
        log_entries = {
            entry.id: entry
            for _, entries in batch.requests
            for entry in entries
            if entry.event in effects.EVENTS
        }
        visible_entries = reading.visible(log_entries.values(), self._name, self._audited, self._withheld)
        new_entries = [entry for entry in visible_entries if entry.id not in self._repeatable]
        repeated_tasks = _with_several_attempts(batch.related)
        written_ids = {entry.id for entry in visible_entries if entry.id in self._repeatable}
        for entry, row in decisions.described(
            new_entries, effects.of_tasks(batch.related), self._withheld, rows=True
        ):
            if row is not None:
                self._book.add([row])
                written_ids.add(entry.id)
                if row["decision"] == "unreadable":
                    self._unreadable.append(entry)
        self._repeatable |= {
            entry.id for entry in new_entries if entry.id in written_ids and entry.task in repeated_tasks
        }
        self._requests += len(batch.requests)
        for _, request_entries in batch.requests:
            if written_ids.isdisjoint(entry.id for entry in request_entries):
                self._undecided += 1

    def _authorize(self, dag_ids: set[str]) -> None:
        if new_dags := dag_ids - self._checked:
            audited_dags, restricted_dags = reading.readable(self._user, new_dags)
            self._checked |= new_dags
            self._audited |= audited_dags
            self._withheld |= restricted_dags

    def finish(self, filters: Filters) -> None:
        about = {
            **vars(filters),
            "search": filters.text,
            "dag_id_contains": filters.dag,
            "user": self._name,
            "oldest": oldest_entry(),
            "requests": self._requests,
            "undecided": self._undecided,
        }
        warnings = [
            reading.withheld(self._withheld),
            *reading.unreadable_among(self._unreadable),
            *decisions.gaps(self._user, filters),
        ]
        self._book.describe(about, [text for text in warnings if text])
