"""Read, keep and serve the files of requests. These functions block on the database, and on the store.

Callers must check that the user may see the request, and that the request lists the file.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterator, Mapping
from urllib.parse import quote

from starlette.responses import Response

from airflow_handoff._airflow.plugin_calls import FileCheck
from airflow_handoff._schema import entries, formats
from airflow_handoff._store import audit_log, file_contents
from airflow_handoff._store.records import RequestRecord, TaskKey
from airflow_handoff.compat import settings
from airflow_handoff.hitl.files import File, pack_content, unpack_content
from airflow_handoff.hitl.state import ShownTable
from airflow_handoff.hitl.tables.review import TableReview
from airflow_handoff.hitl.uploads import Upload
from airflow_handoff.server.services import object_reads
from airflow_handoff.server.services.object_reads import StoreOutage

#: Attachments that compress to more than 256 KB would slow down Airflow's audit log page.
_MAX_ARCHIVED_CHARS = 256 * 1024 * 4 // 3
_MAX_NAME_CHARS = 200
#: An uploaded file is always an object, and the database has no record of its beginning.
_UPLOADED_COPY = file_contents.StoredCopy(data="")


def read_file(source: RequestRecord | TaskKey, file: File) -> bytes | None:
    """Return the verified content of a file, or ``None`` if no copy is left.

    :param source: The attempt, or the key of a task instance whose run may have been deleted.
    :raises StoreOutage: If it is in ``[handoff] files_path``, which does not work.
    """
    return FileReader().read_file(source, file)


class FileReader:
    """Reads the files for one page or answer, which must not wait for a failed store once for each file.

    :param has_outage: Whether the store has already failed.
    """

    def __init__(self, *, has_outage: bool = False) -> None:
        self._has_outage = has_outage

    def read_file(
        self, source: RequestRecord | TaskKey, file: File, *, needs_only_head: bool = False
    ) -> bytes | None:
        """See :func:`read_file`.

        :param needs_only_head: Whether the first ``HEAD_BYTES`` suffice, if they have a hash of their own.
        """
        copy = _UPLOADED_COPY if isinstance(file, Upload) else _find_copy(source, file.sha256)
        if not isinstance(copy, file_contents.StoredCopy):
            return copy
        if self._has_outage:
            raise StoreOutage
        head_sha256 = copy.head_sha256 if needs_only_head else None
        try:
            return object_reads.read_object(_get_task_key(source), file, head_sha256)
        except StoreOutage:
            self._has_outage = True
            raise


def check_file(record: RequestRecord, sha256: str, size: int, timeout: float) -> FileCheck:
    """Return whether approvers can open a file of a request."""
    copy = _find_copy(record, sha256)
    if isinstance(copy, file_contents.StoredCopy):
        return object_reads.read_back(record, sha256, size, timeout)
    if copy is None:
        return FileCheck(problem="The database has no intact copy of it.", is_final=True)
    return FileCheck(problem=None)


def _find_copy(source: RequestRecord | TaskKey, sha256: str) -> bytes | file_contents.StoredCopy | None:
    """Return the verified content from the database, or else the record of an object."""
    object_record = None
    for copy in _iter_copies(source, sha256):
        content = unpack_content(copy.data, sha256) if copy.data else None
        if content is not None:
            return content
        if object_record is None and copy.stored_object is not None:
            object_record = copy
    return object_record


def _iter_copies(source: RequestRecord | TaskKey, sha256: str) -> Iterator[file_contents.StoredCopy]:
    if isinstance(source, RequestRecord):
        yield file_contents.read_from_xcom(source, sha256)
    yield file_contents.read_from_audit_log(_get_task_key(source), sha256)


def _get_task_key(source: RequestRecord | TaskKey) -> TaskKey:
    return source.task_key if isinstance(source, RequestRecord) else source


def load_table_review(source: RequestRecord | TaskKey, table: ShownTable) -> TableReview | None:
    """Return a table with its rows, or ``None`` if no copy of them is left."""
    return TableReview.load(table, lambda file: read_file(source, file))


def archive_file(record: RequestRecord, name: str, content: bytes) -> File:
    """Store a file in the audit log."""
    file = File.from_content(name, content)
    _archive_if_missing(record, file.sha256, pack_content(content))
    return file


def archive_pushed_file(record: RequestRecord, sha256: str, xcom_value: object) -> None:
    """Copy a file that a task has pushed to the audit log, if it is a table or a small attachment."""
    if not settings.get_boolean("audit_snapshots") or not isinstance(xcom_value, Mapping):
        return
    # The task pushes the first part, which has this key, after the others.
    if "is_table" not in xcom_value:
        return
    if not xcom_value["is_table"] and "name" in xcom_value:
        # Without this entry, a backup could not tell that it lacks the attachment of an unanswered request.
        name = str(xcom_value["name"])[:_MAX_NAME_CHARS]
        audit_log.append_entry(
            entries.FilePart(sha256=sha256, name=name, part=-1, data=""), record, "handoff"
        )
    data = str(xcom_value.get("data"))
    if "parts" in xcom_value:
        data = file_contents.read_from_xcom(record, sha256).data
    should_archive = xcom_value["is_table"] or len(data) <= _MAX_ARCHIVED_CHARS
    if should_archive and unpack_content(data, sha256) is not None:
        _archive_if_missing(record, sha256, data)


def record_object(record: RequestRecord, sha256: str, xcom_value: object) -> None:
    """Note in the audit log that an attachment is in ``[handoff] files_path``, for when its run is gone."""
    file = file_contents.parse_object_xcom(sha256, xcom_value)
    if file is None or not settings.get_boolean("audit_snapshots"):
        return
    details = entries.FilePart(
        sha256=sha256,
        name=file.name[:_MAX_NAME_CHARS],
        part=-1,
        data="",
        stored_object=entries.StoredObject(version=formats.OBJECT.version, size=file.size),
    )
    audit_log.append_entry(details, record, "handoff")


def _archive_if_missing(record: RequestRecord, sha256: str, data: str) -> None:
    if unpack_content(file_contents.read_from_audit_log(record.task_key, sha256).data, sha256) is None:
        file_contents.copy_to_audit_log(record, sha256, data)


def format_disposition(disposition: str, name: str) -> str:
    """Return a ``Content-Disposition`` header that is safe for any file name."""
    name = "".join(char if _is_part_of_name(char) else "_" for char in name)
    name = re.sub(r"[/\\]", "_", name)
    encoded_name = quote(name, safe="")
    ascii_name = re.sub(r"[^\w. -]", "_", name, flags=re.ASCII)
    return f"{disposition}; filename=\"{ascii_name}\"; filename*=UTF-8''{encoded_name}"


def _is_part_of_name(char: str) -> bool:
    """Persian, Indic scripts and emoji need the joiners, and macOS names screenshots with a narrow space."""
    is_joiner = char in "\N{ZERO WIDTH NON-JOINER}\N{ZERO WIDTH JOINER}"
    return char.isprintable() or is_joiner or unicodedata.category(char) == "Zs"


def build_download_response(name: str, content: bytes, *, is_attachment: bool = False) -> Response:
    """Return a response that browsers save, and never display or run.

    :param is_attachment: Whether to keep Airflow from compressing it, which can block its event loop.
    """
    headers = {
        "content-disposition": format_disposition("attachment", name),
        "x-content-type-options": "nosniff",
        "cache-control": "no-store",
    }
    if is_attachment:
        headers["content-encoding"] = "identity"
    return Response(content, media_type="application/octet-stream", headers=headers)
