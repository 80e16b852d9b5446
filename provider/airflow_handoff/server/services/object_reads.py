"""Read and write ``[handoff] files_path`` in the API server, with a deadline."""

from __future__ import annotations

import logging
from functools import partial

from airflow_handoff._airflow.plugin_calls import FileCheck
from airflow_handoff._store import directories, objects, variables
from airflow_handoff._store.read_pool import DEADLINE_SECONDS, ReadPool
from airflow_handoff._store.records import RequestRecord, TaskKey
from airflow_handoff.hitl.files import HEAD_BYTES, OBJECT_LIMITS, File
from airflow_handoff.server.errors import ApiError

log = logging.getLogger(__name__)

_POOL = ReadPool()
#: Writes take longer, and must not use up the places of reads.
_WRITE_POOL = ReadPool()
_WRITE_DEADLINE_SECONDS = 30.0


class StoreOutage(ApiError):
    """Raised if the store cannot be used now. Only the log has the cause, which names the store."""

    def __init__(self) -> None:
        text = "The storage for attachments is unavailable. Try again later."
        super().__init__(503, text, retry_after=10, code="file_store")


def read_object(task_key: TaskKey, file: File, head_sha256: str | None = None) -> bytes | None:
    """Return the verified content of an object, or ``None`` if it is missing or was changed.

    :param head_sha256: The hash of its first ``HEAD_BYTES``, to read only those.
    :raises StoreOutage: If the store fails or is too slow.
    """
    key = objects.ObjectKey(task_key.dag_id, task_key.run_id, file.sha256)
    size = HEAD_BYTES if head_sha256 else _limit_size(file.size)
    try:
        return _POOL.run_read(partial(_read_if_mounted, key, size, head_sha256), DEADLINE_SECONDS)
    except objects.StoreUnavailable as error:
        log.error("Could not read an attachment of %s: %s", task_key, error)
        raise StoreOutage from error


def _read_if_mounted(key: objects.ObjectKey, size: int, head_sha256: str | None = None) -> bytes | None:
    content = objects.read_object(key, size, head_sha256)
    if content is None:
        directories.require_mounted(variables.read_from_database)
    else:
        directories.record_use()
    return content


def _write_if_mounted(key: objects.ObjectKey, content: bytes) -> bool:
    directories.require_mounted(variables.read_from_database, will_write=True)
    was_missing = objects.write_if_missing(key, content)
    directories.record_use()
    return was_missing


def write_object(task_key: TaskKey, file: File, content: bytes) -> bool:
    """Store an uploaded file, and return whether the store certainly did not have it.

    :raises StoreOutage: If the store fails or is too slow.
    """
    key = objects.ObjectKey(task_key.dag_id, task_key.run_id, file.sha256)
    try:
        return _WRITE_POOL.run_read(partial(_write_if_mounted, key, content), _WRITE_DEADLINE_SECONDS)
    except objects.StoreUnavailable as error:
        log.error("Could not store a file that was uploaded to %s: %s", task_key, error)
        raise StoreOutage from error


def read_back(record: RequestRecord, sha256: str, size: int, timeout: float) -> FileCheck:
    """Return the problem, if any, that keeps this server from reading an object that a task wrote."""
    key = objects.ObjectKey(record.dag_id, record.run_id, sha256)

    def is_intact() -> bool:  # A late result must not keep the content in memory.
        return _read_if_mounted(key, _limit_size(size)) is not None

    try:
        if _POOL.run_read(is_intact, min(timeout, DEADLINE_SECONDS), key=(record.ti_id, sha256)):
            return FileCheck(problem=None)
    except objects.StoreUnavailable as error:
        return FileCheck(problem=str(error), is_slow=isinstance(error, objects.StoreTooSlow))
    return FileCheck(
        problem=f"It is missing in {objects.Location.from_settings()}, or was changed there. Workers and API "
        "servers need the same [handoff] files_path, and a directory must be shared between them."
    )


def _limit_size(size: int) -> int:
    """The size comes from a task, and must not make this process load more than the limit."""
    return max(0, min(size, OBJECT_LIMITS.file_bytes))
