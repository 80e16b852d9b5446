"""Delete the uploads that no answer has used, once their request has closed. In doubt, a file is kept."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from functools import partial

from airflow_handoff._schema import entries
from airflow_handoff._schema.keys import Event
from airflow_handoff._store import audit_log, mentions, objects, records
from airflow_handoff._store.audit_log import LogEntry
from airflow_handoff._store.read_pool import ReadPool
from airflow_handoff._store.records import TaskKey
from airflow_handoff.compat import settings
from airflow_handoff.hitl.uploads import find_uploads
from airflow_handoff.server.services.audit import submitted_values
from airflow_handoff.server.services.request import FINISHED_STATES
from airflow_handoff.server.services.tasks.past_events import find_unanswered_tickets

log = logging.getLogger(__name__)

_POOL = ReadPool()
#: The removal goes on after this time, but a worker must not wait for it.
_WAIT_SECONDS = 2.0
_MAX_ENTRIES = 5_000
_Uploads = list[LogEntry[entries.Uploaded]]


def remove_unused_uploads(dag_id: str, run_id: str, closing: TaskKey | None = None) -> None:
    """Delete those of a run's finished tasks. This blocks, and only logs errors.

    :param closing: Look only at this task instead, which is still running, but has closed its request.
    """
    if not settings.get_text("files_path"):
        return
    try:
        if uploads := _read_uploads(dag_id, run_id, closing):
            _POOL.run_read(partial(_delete_unused, uploads, closing), _WAIT_SECONDS)
    except Exception as error:
        log.warning("Unused uploads of Dag %s, run %s may remain: %s", dag_id, run_id, error)


def _read_uploads(dag_id: str, run_id: str, task_key: TaskKey | None) -> _Uploads:
    log_entries = audit_log.read_entries(
        [Event.UPLOAD],
        dag_ids=[dag_id],
        run_id=run_id,
        task_id=task_key and task_key.task_id,
        map_index=task_key and task_key.map_index,
        limit=_MAX_ENTRIES,
    )
    return audit_log.filter_by_kind(log_entries, entries.Uploaded)


def _delete_unused(uploads: _Uploads, closing: TaskKey | None) -> None:
    dag_id, run_id, *_ = uploads[0].task_key
    for sha256 in {upload.details.file.sha256 for upload in uploads}:
        key = objects.ObjectKey(dag_id, run_id, sha256)
        if _is_unused(key, closing):
            objects.delete_object(key)


def _is_unused(key: objects.ObjectKey, closing: TaskKey | None) -> bool:
    """``airflow db clean`` deletes the oldest entries, so all that follow the first upload are left."""
    log_entries = mentions.read_entries(*key)
    uploads = audit_log.filter_by_kind(log_entries, entries.Uploaded)
    if len(uploads) < len(log_entries) or not any(upload.details.is_first for upload in uploads):
        return False
    if any(any(_iter_doubts(upload, closing)) for upload in uploads):
        return False
    return not mentions.is_mentioned(*key)


def _iter_doubts(upload: LogEntry[entries.Uploaded], closing: TaskKey | None) -> Iterator[bool]:
    """Yield whether each kind of answer that does not show its files may name the upload."""
    if closing is None or upload.task_key[:4] != closing[:4]:
        record = records.read_request(*upload.task_key)
        yield record is None or record.state not in FINISHED_STATES
    log_entries = audit_log.read_task_entries([upload.task], [Event.ANSWER, Event.TICKET])
    yield bool(audit_log.filter_by_kind(log_entries, entries.Unreadable))
    yield any(ticket.owner == upload.owner for ticket in find_unanswered_tickets(log_entries))
    for answer in audit_log.filter_by_kind(log_entries, entries.Answer):
        values, is_complete = submitted_values.read_values(answer.details)
        yield not is_complete or upload.details.file.sha256 in {file.sha256 for file in find_uploads(values)}
