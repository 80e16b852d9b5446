"""Read attachments from ``[handoff] files_path`` in the API server, with a deadline."""

from __future__ import annotations

import logging
from functools import partial

from airflow_handoff._store import objects
from airflow_handoff._store.read_pool import DEADLINE_SECONDS, ReadPool
from airflow_handoff._store.records import RequestRecord, TaskKey
from airflow_handoff.hitl.files import OBJECT_LIMITS, File
from airflow_handoff.server.errors import ApiError

log = logging.getLogger(__name__)

_POOL = ReadPool()


class StoreOutage(ApiError):
    """Raised if an attachment cannot be read now. Only the log has the cause, which names the store."""

    def __init__(self) -> None:
        text = "The storage for attachments is unavailable. Try again later."
        super().__init__(503, text, retry_after=10, code="file_store")


def read_object(task_key: TaskKey, file: File) -> bytes | None:
    """Return the verified content of an object, or ``None`` if it is missing or was changed.

    :raises StoreOutage: If the store fails or is too slow.
    """
    try:
        return _read_in_pool(task_key, file.sha256, file.size, DEADLINE_SECONDS)
    except objects.StoreUnavailable as error:
        log.error("Could not read an attachment of %s: %s", task_key, error)
        raise StoreOutage from error


def read_back(record: RequestRecord, sha256: str, size: int, timeout: float) -> dict[str, str | None]:
    """Return the problem, if any, that keeps this server from reading an object that a task wrote."""
    try:
        content = _read_in_pool(record.task_key, sha256, size, min(timeout, DEADLINE_SECONDS))
    except objects.StoreUnavailable as error:
        return {"problem": str(error)}
    if content is not None:
        return {"problem": None}
    return {
        "problem": f"It is missing in {objects.Location.from_settings()}. Give workers and API servers the "
        "same [handoff] files_path, and check that a directory is shared between them."
    }


def _read_in_pool(task_key: TaskKey, sha256: str, size: int, timeout: float) -> bytes | None:
    key = objects.ObjectKey(task_key.dag_id, task_key.run_id, sha256)
    # The size comes from a task, and must not make this process load more than the limit.
    bounded_size = max(0, min(size, OBJECT_LIMITS.file_bytes))
    return _POOL.run_read(partial(objects.read_object, key, bounded_size), timeout)
