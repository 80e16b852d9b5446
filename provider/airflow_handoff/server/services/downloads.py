"""List and serve the files of a request, also after its run is deleted. Blocks on the database."""

from __future__ import annotations

from typing import TYPE_CHECKING

from starlette.responses import Response

from airflow_handoff import _workbook
from airflow_handoff._airflow import apiserver
from airflow_handoff._schema.entries import Snapshot
from airflow_handoff._store import file_contents, records
from airflow_handoff._store.records import TaskKey
from airflow_handoff.hitl.files import File
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.services import request_files
from airflow_handoff.server.services.audit import history, snapshots
from airflow_handoff.server.services.audit.readers import Reader
from airflow_handoff.server.services.audit.requests import RecordedRequest
from airflow_handoff.server.services.request import StoredRequest

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser


def list_request_files(user: BaseUser, task_key: TaskKey, try_number: int | None) -> list[File]:
    """Return the files of an attempt, by default the latest."""
    record, requests = _authorize_and_read(user, task_key)
    if record and try_number in (None, record.try_number):
        stored_request = StoredRequest.from_record(record)
        if stored_request.state:
            return [*stored_request.state.files, *stored_request.list_uploads()]
    for request in requests:
        attempt = RecordedRequest(
            [entry for entry in request.entries if try_number in (None, entry.try_number)]
        )
        if attempt.entries:
            return snapshots.list_files(attempt.question, is_released=attempt.is_released)
    suffix = f" in attempt {try_number}" if try_number else ""
    raise ApiError(404, f"There is no record of {task_key}{suffix}.")


def serve_file(user: BaseUser, task_key: TaskKey, sha256: str, table: str | None) -> Response:
    """Return a file that the request lists or has listed.

    :param table: The field whose rows to return as CSV.
    """
    record, requests = _authorize_and_read(user, task_key)
    all_snapshots = []
    if record and (current := StoredRequest.from_record(record)).state:
        files = [*current.state.attachments, *current.list_uploads(), *current.list_replaced_uploads()]
        all_snapshots.append(snapshots.build_file_snapshot(current.state.table, files))
    for request in requests:
        all_snapshots += [*request.snapshots, snapshots.build_file_snapshot(None, request.sent_uploads)]
    matches = [
        (snapshot, file)
        for snapshot in all_snapshots
        for file in snapshots.list_files(snapshot)
        if file.sha256 == sha256
    ]
    snapshot, file = matches[0] if matches else _find_unlisted_object(user, task_key, sha256)
    if (content := request_files.read_file(record or task_key, file)) is None:
        raise ApiError(404, f"{file.name!r} cannot be read. Have its store checked.")
    if table is None:
        is_attachment = snapshot is None or any(other.sha256 == sha256 for other in snapshot.attachments)
        return request_files.build_download_response(file.name, content, is_attachment=is_attachment)
    tables = snapshots.parse_file_tables(snapshot, file, content)
    for audit_table in tables:
        if audit_table.field == table:
            return request_files.build_download_response(
                f"{table}-{file.name[:-5]}.csv", _workbook.render_csv(audit_table.columns, audit_table.rows)
            )
    raise ApiError(400, f"{file.name!r} has no table {table!r}.")


def _find_unlisted_object(user: BaseUser, task_key: TaskKey, sha256: str) -> tuple[Snapshot, File]:
    """Return an object that only its own audit log entry names, as of a deleted Dag, for a backup."""
    if apiserver.may_access(user, "GET", "AUDIT_LOG", task_key.dag_id):
        conditions = Reader(user).entry_conditions
        stored_object = file_contents.read_from_audit_log(task_key, sha256, conditions).stored_object
        if stored_object is not None:
            file = snapshots.from_stored_file(stored_object)
            return snapshots.build_file_snapshot(None, [file]), file
    raise ApiError(404, f"The request {task_key} has no file with this SHA-256.")


def _authorize_and_read(
    user: BaseUser, task_key: TaskKey
) -> tuple[records.RequestRecord | None, list[RecordedRequest]]:
    if not apiserver.may_access(user, "GET", "HITL_DETAIL", task_key.dag_id):
        raise ApiError(403, f"You may not read requests of the Dag {task_key.dag_id}.")
    return records.read_request(*task_key), history.read_recorded_requests(Reader(user), task_key)
