"""Download the decisions of the requests that the history lists, as XLSX or CSV."""

from __future__ import annotations

import csv
import io
import itertools
import logging
import tempfile
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from fastapi import Request, Response
from fastapi.routing import APIRouter
from pydantic_core import to_jsonable_python
from starlette.responses import StreamingResponse

from airflow_handoff import _workbook
from airflow_handoff._airflow import apiserver
from airflow_handoff._store.audit_log import AnyLogEntry, TaskColumns
from airflow_handoff._store.history import ClosedRequestKey, Source, read_oldest_entry_time
from airflow_handoff._store.inbox import RequestFilters
from airflow_handoff.hitl.export import COLUMNS
from airflow_handoff.server.caller import User
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages.inbox import lists
from airflow_handoff.server.services.audit import decisions, effects, gaps, history, other_providers, reading
from airflow_handoff.server.services.audit.readers import Reader
from airflow_handoff.server.services.audit.requests import RecordedRequest

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

log = logging.getLogger(__name__)
router = APIRouter()
_CHUNK_BYTES = 1 << 16


@router.get("/history/export")
def export(request: Request, user: User) -> Response:
    """Start the download. The first batch is written beforehand, so that errors get an error page."""
    content = _write_workbook(user, lists.parse_history_query(request).filters)
    try:
        first_chunk = next(content)
    except ConnectionError:
        raise
    except OSError as error:
        log.error("Could not write the temporary files of an export: %s", error)
        text = "The export failed because the API server cannot write temporary files."
        raise ApiError(503, f"{text} Ask an Airflow administrator to check its TMPDIR.") from None
    return _build_download(user, itertools.chain([first_chunk], content), "xlsx", _workbook.MEDIA_TYPE)


@router.get("/history/export.csv")
def export_csv(request: Request, user: User) -> Response:
    """Download the rows of the workbook's first sheet."""
    content = _write_csv(user, lists.parse_history_query(request).filters)
    first_chunk = next(content)
    return _build_download(user, itertools.chain([first_chunk], content), "csv", "text/csv")


def _build_download(
    user: BaseUser, chunks: Iterable[str | bytes], extension: str, media_type: str
) -> Response:
    content = "decisions" if apiserver.may_access(user, "GET", "AUDIT_LOG", None) else "my-answers"
    name = f"{content}-{datetime.now(UTC):%Y-%m-%d}.{extension}"
    headers = {"content-disposition": f'attachment; filename="{name}"'}
    return StreamingResponse(chunks, media_type=media_type, headers=headers)


def _write_csv(user: BaseUser, filters: RequestFilters) -> Iterator[str]:
    """Start with a byte order mark, without which Excel assumes a code page."""
    columns = [name for name in COLUMNS if name != "tables"]
    text = io.StringIO("\ufeff")
    text.seek(0, io.SEEK_END)
    writer = csv.DictWriter(text, columns)
    writer.writeheader()
    reader = _DecisionReader(user, include_rows=False)
    for rows in reader.iter_batches(filters):
        writer.writerows(_workbook.format_csv_row(to_jsonable_python(row), columns) for row in rows)
        yield text.getvalue()
        text.seek(0)
        text.truncate()
    yield text.getvalue()


def _write_workbook(user: BaseUser, filters: RequestFilters) -> Iterator[bytes]:
    with tempfile.TemporaryFile() as file:
        with _workbook.open_audit_workbook(file) as book:
            reader = _DecisionReader(user, include_rows=True)
            for rows in reader.iter_batches(filters):
                book.add_decisions(rows)
                yield b""  # The browser shows the download, and cancelling it ends the export here.
            reader.add_about_sheet(book, filters)
        file.seek(0)
        yield from iter(lambda: file.read(_CHUNK_BYTES), b"")


def _find_tasks_with_several_attempts(log_entries: Iterable[AnyLogEntry]) -> set[TaskColumns]:
    first_attempts: dict[TaskColumns, str | None] = {}
    tasks = set()
    for entry in log_entries:
        first_ti_id = first_attempts.setdefault(entry.task, entry.details.ti_id)
        if entry.details.ti_id != first_ti_id or entry.try_number != 1:
            tasks.add(entry.task)
    return tasks


def _has_later_answer_in_row(key: ClosedRequestKey, log_entries: Sequence[AnyLogEntry]) -> bool:
    """Return whether another provider's retry was answered in Airflow, and an earlier try in Handoff."""
    if not key.has_row or key.try_number == 1:
        return False
    answer = RecordedRequest(log_entries).final_answer
    return answer is not None and answer.entry.logged_at < key.last_activity_at - history.CLOCK_SLACK


class _DecisionReader:
    """Yields each decision once, and counts what the About sheet reports."""

    def __init__(self, user: BaseUser, *, include_rows: bool) -> None:
        self._reader = Reader(user)
        self._include_rows = include_rows
        self._names = decisions.UserNames()
        self._request_count = 0
        self._undecided_count = 0
        self._unreadable_entries = list[AnyLogEntry]()
        #: The decisions of tasks with several attempts, each of which the history may list.
        self._repeatable_entry_ids = set[int]()

    def iter_batches(self, filters: RequestFilters) -> Iterator[Iterator[Mapping[str, Any]]]:
        """Yield the rows of each batch. Read all of them before the next batch."""
        # A loop variable would keep a batch while the next is parsed, which causes full garbage collections.
        return map(self._iter_rows, history.iter_export_batches(self._reader, filters))

    def _iter_rows(self, batch: history.ExportBatch) -> Iterator[Mapping[str, Any]]:
        self._reader.authorize_dags({key.dag_id for key, _ in batch.requests})
        log_entries = {
            entry.id: entry
            for _, entries in batch.requests
            for entry in entries
            if entry.event in decisions.EVENTS
        }
        visible_entries = list(filter(self._reader.may_export, log_entries.values()))
        new_entries = [entry for entry in visible_entries if entry.id not in self._repeatable_entry_ids]
        repeated_tasks = _find_tasks_with_several_attempts(batch.task_entries)
        written_ids = {entry.id for entry in visible_entries if entry.id in self._repeatable_entry_ids}
        effects_by_id = effects.resolve_effects(batch.task_entries)
        rows = decisions.iter_decision_rows(
            new_entries,
            effects_by_id,
            self._reader.restricted_dags,
            self._names,
            include_rows=self._include_rows,
        )
        for entry, row in rows:
            if row is not None:
                yield row
                written_ids.add(entry.id)
                if row["decision"] == "unreadable":
                    self._unreadable_entries.append(entry)
        self._repeatable_entry_ids |= {
            entry.id for entry in new_entries if entry.id in written_ids and entry.task in repeated_tasks
        }
        self._request_count += len(batch.requests)
        decision_ids = written_ids | effects_by_id.keys()  # Those that are withheld are decisions too.
        unlogged_keys = [
            key
            for key, request_entries in batch.requests
            if decision_ids.isdisjoint(entry.id for entry in request_entries)
            or _has_later_answer_in_row(key, request_entries)
        ]
        self._undecided_count += sum(key.source is Source.ENTRIES for key in unlogged_keys)
        yield from self._iter_unlogged_rows([str(key.ti_id) for key in unlogged_keys if key.has_row])

    def _iter_unlogged_rows(self, ti_ids: Sequence[str]) -> Iterator[Mapping[str, Any]]:
        """Yield the decisions that only Airflow has stored, such as those of standard operators."""
        task_records = other_providers.load_any_tries(ti_ids)
        rows = decisions.build_rows_from_records(task_records.values(), self._names)
        self._undecided_count += len(task_records) - len(rows)
        return (
            rows[ti_id]
            for ti_id in ti_ids
            if ti_id in rows and self._reader.may_export_row(task_records[ti_id])
        )

    def add_about_sheet(self, book: _workbook.AuditWorkbook, filters: RequestFilters) -> None:
        about = {
            **vars(filters),
            "search": filters.text,
            "dag_id_contains": filters.dag,
            "user": self._reader.username,
            "oldest": read_oldest_entry_time(),
            "requests": self._request_count,
            "undecided": self._undecided_count,
        }
        warnings = [
            reading.describe_restricted_dags(self._reader.restricted_dags),
            *reading.describe_unreadable_entries(self._unreadable_entries),
            *gaps.describe_bypassed_answers(self._reader, filters),
        ]
        book.add_about_sheet(about, [text for text in warnings if text])
