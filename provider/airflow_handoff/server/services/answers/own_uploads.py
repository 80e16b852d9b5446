"""The files that a user has uploaded to a request, and so may name in an answer. Blocks on the database."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from airflow_handoff._schema import entries
from airflow_handoff._store import attempts, audit_log
from airflow_handoff._store.audit_log import D
from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.request_uploads import list_request_uploads
from airflow_handoff.hitl.uploads import Upload, describe_excess, find_uploads
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.services.audit import reading, snapshots, submitted_values
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users.access import Access, Viewer
from airflow_handoff.server.services.users.identity import AnyUser

_MAX_ENTRIES = 5_000


def record_upload(access: Access, upload: Upload, username: str, *, is_first: bool) -> None:
    """Note that a user has stored a file."""
    user = entries.User(id=access.respondent.id, name=access.respondent.name)
    details = entries.Uploaded(respondent=user, file=snapshots.to_stored_file(upload), is_first=is_first)
    audit_log.append_entry(details, access.request.record, username)


def read_own_uploads(access: Access) -> set[Upload]:
    """Return what the user has uploaded since the task was last cleared."""
    return set(find_uploads([dict(details.file) for details in _read_own_entries(access, entries.Uploaded)]))


def read_openable_uploads(request: StoredRequest, user: AnyUser) -> set[Upload]:
    """Return what the user has uploaded, for as long as they may answer."""
    if not request.is_pending:
        return set()
    access = Viewer(user).check_access(request)
    return read_own_uploads(access) if access.denial is None else set()


def read_uploaders(record: RequestRecord) -> dict[Upload, str]:
    """Return who was the first to upload each file to any request of a run."""
    log_entries = audit_log.read_entries(
        [entries.Uploaded.event],
        dag_ids=[record.dag_id],
        run_id=record.run_id,
        since=attempts.read_run_creation_time(record.dag_id, record.run_id),
        limit=_MAX_ENTRIES,
    )
    return {
        upload: reading.get_respondent(entry).name
        for entry in reversed(audit_log.filter_by_kind(log_entries, entries.Uploaded))
        for upload in find_uploads(dict(entry.details.file))
    }


def read_sent_uploads(access: Access) -> set[Upload]:
    """Return the files in the user's answers since the task was last cleared."""
    answers = _read_own_entries(access, entries.Answer)
    return set(find_uploads([submitted_values.read_values(details).values for details in answers]))


def _read_own_entries(access: Access, kind: type[D]) -> list[D]:
    record = access.request.record
    current_attempts = attempts.read_attempts(record).current
    attempt_ids = {attempt.id for attempt in current_attempts}
    first_try = min(attempt.try_number for attempt in current_attempts)
    log_entries = reading.read_entries_by_kind(
        record.task_key, kind, limit=_MAX_ENTRIES, after_try=first_try - 1
    )
    return [
        entry.details
        for entry in log_entries
        if entry.details.ti_id in attempt_ids and access.respondent.is_same_as(reading.get_respondent(entry))
    ]


def require_own_uploads(access: Access, values: Mapping[str, Any]) -> None:
    """Raise an :class:`ApiError` unless each file is the user's own, or the one that its field has.

    This includes rejections and untyped fields, because the record of any answer makes its files readable.
    """
    request = access.request
    if not find_uploads(dict(values)):
        return
    current_values = get_default_values(request.question.form)
    own_uploads = read_own_uploads(access)
    reasons = [
        f"field {name!r}: you have not uploaded {upload.label} to this request. Upload it again."
        for name, value in values.items()
        for upload in find_uploads(value)
        if upload not in own_uploads and upload not in find_uploads(current_values.get(name))
    ]
    if request.state and (excess := describe_excess(list_request_uploads(request.state, values))):
        reasons.append(f"{excess}.")
    if reasons:
        raise ApiError(400, " ".join(reasons), reasons=reasons)
