"""Read the files of requests from XComs, and keep lasting copies in the audit log.

The content is compressed and in Base64. Callers must verify its hash.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from airflow.models.log import Log
from airflow.utils.session import create_session
from pydantic import ValidationError

from airflow_handoff._schema import entries, formats, keys
from airflow_handoff._schema.file_parts import join_file_parts
from airflow_handoff._store import audit_log, xcoms
from airflow_handoff._store.records import RequestRecord, TaskKey

#: The Base64 characters in one entry, which must fit MySQL's ``TEXT`` column.
_PART_CHARS = 60_000


class StoredCopy(NamedTuple):
    """What the database has of a file.

    :param data: The content, or an empty string.
    :param stored_object: The name and the size of the file, if it is in ``[handoff] files_path``.
    :param head_sha256: The hash of that object's first ``HEAD_BYTES``, if it is larger and has recorded one.
    """

    data: str
    stored_object: entries.StoredFile | None = None
    head_sha256: str | None = None


def read_from_xcom(record: RequestRecord, sha256: str) -> StoredCopy:
    """Return a file that an attempt has pushed."""
    values_by_key = xcoms.read_by_prefix(record, keys.build_file_part_key(sha256, 0))
    data = join_file_parts(lambda number: values_by_key.get(keys.build_file_part_key(sha256, number)))
    object_xcom = values_by_key.get(keys.build_object_key(sha256))
    head_sha256 = object_xcom.get("head_sha256") if isinstance(object_xcom, Mapping) else None
    return StoredCopy(data, parse_object_xcom(sha256, object_xcom), head_sha256)


def parse_object_xcom(sha256: str, value: object) -> entries.StoredFile | None:
    """Read the XCom of a file in ``[handoff] files_path``. Return ``None`` if it is missing or damaged."""
    if not isinstance(value, Mapping):
        return None
    formats.OBJECT.check_version(value)
    try:
        return entries.StoredFile.model_validate({**value, "sha256": sha256})
    except ValidationError:
        return None


def read_from_audit_log(task_key: TaskKey, sha256: str, where: Sequence[Any] = ()) -> StoredCopy:
    """Return the lasting copy of a task's file, from the entries that meet the SQL conditions."""
    log_entries = audit_log.read_entries(
        [keys.Event.FILE],
        dag_ids=[task_key.dag_id],
        run_id=task_key.run_id,
        task_id=task_key.task_id,
        map_index=task_key.map_index,
        where=[Log.extra.contains(f'"sha256": "{sha256}"', autoescape=True), *where],
        limit=5_000,
    )
    audit_log.require_supported_format(log_entries)
    data_by_number = {}
    stored_object = None
    for entry in audit_log.filter_by_kind(log_entries, entries.FilePart):
        part = entry.details
        data_by_number[part.part] = part.data
        if part.stored_object is not None:
            size = part.stored_object.size
            stored_object = entries.StoredFile(name=part.name or sha256, size=size, sha256=sha256)
    return StoredCopy("".join(data_by_number[number] for number in sorted(data_by_number)), stored_object)


def copy_to_audit_log(record: RequestRecord, sha256: str, data: str) -> None:
    """Add a file in as many entries as it needs."""
    with create_session(scoped=False) as session:
        for number, start in enumerate(range(0, len(data), _PART_CHARS)):
            part = entries.FilePart(sha256=sha256, part=number, data=data[start : start + _PART_CHARS])
            session.add(audit_log.build_entry(part, record, "handoff"))
