"""Check ``[handoff] files_path``."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from airflow_handoff._airflow import connections
from airflow_handoff._request.files import file_checks
from airflow_handoff._store import directories, objects, variables
from airflow_handoff._store.read_pool import ReadPool
from airflow_handoff.compat import settings
from airflow_handoff.doctor import database
from airflow_handoff.doctor.finding import DoctorFinding, Level
from airflow_handoff.hitl.files import File

_SUBJECT = "[handoff] files_path"
#: Always the same object, so that they do not add up.
_PROBE = b"Written by handoff doctor. You can delete this file.\n"
_PROBE_KEY = objects.ObjectKey("handoff_doctor", "probe", hashlib.sha256(_PROBE).hexdigest())
#: Another object, which a doctor on a second machine is not about to read.
_DELETED_KEY = _PROBE_KEY._replace(run_id="deleted")
#: This includes importing the store's client.
_TIMEOUT_SECONDS = 30.0
_ACCESS_ADVICE = (
    "check the connection and the provider's installation; workers must write there, and API servers must "
    "read and list, and write and delete if a form takes a file"
)
_DELETION_ADVICE = (
    "if a form takes a file, let the API servers delete there, or unused uploads remain; workers need not"
)


def check_setting() -> Iterator[DoctorFinding]:
    """Report an invalid value, without using the store."""
    if not settings.get_text("files_path"):
        return
    try:
        objects.Location.from_settings()
    except objects.StoreUnavailable as error:
        advice = "fix the value; tasks with attachments fail until then"
        yield DoctorFinding("files-path", "error", _SUBJECT, str(error), advice)


def check_store() -> list[DoctorFinding]:
    """Write a small object and read it back, and delete another."""
    location = _find_valid_location()
    if location is None:
        return []
    if location.is_local and database.is_readable():
        try:
            directories.require_mounted(variables.read_from_database)
        except objects.StoreUnavailable as error:
            return [DoctorFinding("files-path", "error", _SUBJECT, str(error))]
    if location.is_local and not Path(location.root or "/").is_dir():
        return [_report_missing_directory(Path(location.root))]
    with connections.use_metadata_database():
        conn_id = location.conn_id
        if conn_id and not connections.can_find_connection(conn_id) and not database.is_readable():
            message = f"this process cannot find the connection {conn_id!r}, which may be in the database"
            return [DoctorFinding("not-checked", "warning", _SUBJECT, message, "run the doctor's Dag")]
        return [_probe_store(location)]


def _report_missing_directory(root: Path) -> DoctorFinding:
    """A worker would create it, but it may also be a share that is not mounted."""
    can_be_created = not root.exists() and root.parent.is_dir() and os.access(root.parent, os.W_OK)
    level: Level = "warning" if can_be_created else "error"
    message = f"{root} is not a directory here"
    return DoctorFinding("files-path", level, _SUBJECT, message, "mount the share, or create the directory")


def _probe_store(location: objects.Location) -> DoctorFinding:
    try:
        content = ReadPool().run_read(_write_and_read_probe, _TIMEOUT_SECONDS)
    except objects.StoreUnavailable as error:
        return DoctorFinding("files-path", "error", _SUBJECT, str(error), _ACCESS_ADVICE)
    if content is None:
        message = f"an object that was written to {location} is missing"
        return DoctorFinding("files-path", "error", _SUBJECT, message, _ACCESS_ADVICE)
    try:
        ReadPool().run_read(_write_and_delete_probe, _TIMEOUT_SECONDS)
    except objects.StoreUnavailable as error:
        return DoctorFinding("files-path", "warning", _SUBJECT, str(error), _DELETION_ADVICE)
    message = f"objects in {location} can be written, read and deleted here"
    return DoctorFinding("files-path", "ok", _SUBJECT, message)


def check_read_back(ti: Any) -> Iterator[DoctorFinding]:
    """In a task, check that the API server reads what this worker writes."""
    if _find_valid_location() is None:
        return
    try:
        directories.require_mounted(variables.read_in_task, will_write=True)
        objects.write_object(_PROBE_KEY._replace(dag_id=ti.dag_id, run_id=ti.run_id), _PROBE)
    except objects.StoreUnavailable as error:
        yield DoctorFinding("files-path", "error", _SUBJECT, str(error), _ACCESS_ADVICE)
        return
    if problem := file_checks.find_read_back_problem(ti, File.from_content("probe", _PROBE)):
        message = f"the API server cannot read what this worker writes: {problem}"
        yield DoctorFinding("files-path", "error", _SUBJECT, message)


def _find_valid_location() -> objects.Location | None:
    try:
        return objects.Location.from_settings()
    except objects.StoreUnavailable:
        return None


def _write_and_read_probe() -> bytes | None:
    objects.write_object(_PROBE_KEY, _PROBE)
    return objects.read_object(_PROBE_KEY, len(_PROBE))


def _write_and_delete_probe() -> None:
    objects.write_object(_DELETED_KEY, _PROBE)
    objects.delete_object(_DELETED_KEY)
