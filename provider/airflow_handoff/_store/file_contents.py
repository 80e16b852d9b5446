"""Read the files of requests from XComs, and keep lasting copies in the audit log.

The content is compressed and in Base64. Callers must verify its hash.
"""

from __future__ import annotations

from airflow.models.log import Log
from airflow.utils.session import create_session

from airflow_handoff._schema import entries, keys
from airflow_handoff._schema.file_parts import join_file_parts
from airflow_handoff._store import audit_log, xcoms
from airflow_handoff._store.records import RequestRecord, TaskKey

#: The Base64 characters in one entry, which must fit MySQL's ``TEXT`` column.
_PART_CHARS = 60_000


def read_from_xcom(record: RequestRecord, sha256: str) -> str:
    """Return a file that an attempt has pushed, or an empty string."""
    parts_by_key = xcoms.read_by_prefix(record, keys.build_file_part_key(sha256, 0))
    return join_file_parts(lambda number: parts_by_key.get(keys.build_file_part_key(sha256, number)))


def read_from_audit_log(task_key: TaskKey, sha256: str) -> str:
    """Return the lasting copy of a task's file, or an empty string."""
    log_entries = audit_log.read_entries(
        [keys.Event.FILE],
        dag_ids=[task_key.dag_id],
        run_id=task_key.run_id,
        task_id=task_key.task_id,
        map_index=task_key.map_index,
        where=[Log.extra.contains(f'"sha256": "{sha256}"', autoescape=True)],
        limit=5_000,
    )
    parts = {
        entry.details.part: entry.details.data
        for entry in audit_log.filter_by_kind(log_entries, entries.FilePart)
    }
    return "".join(parts[number] for number in sorted(parts))


def copy_to_audit_log(record: RequestRecord, sha256: str, data: str) -> None:
    """Add a file in as many entries as it needs."""
    with create_session(scoped=False) as session:
        for number, start in enumerate(range(0, len(data), _PART_CHARS)):
            part = entries.FilePart(sha256=sha256, part=number, data=data[start : start + _PART_CHARS])
            session.add(audit_log.build_entry(part, record, "handoff"))
