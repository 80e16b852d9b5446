"""Store attachments in ``[handoff] files_path``. Only a request that has such a file imports this."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING

from airflow_handoff._request.files.file_checks import find_read_back_problem
from airflow_handoff._schema import formats, keys
from airflow_handoff._store import directories, objects, variables
from airflow_handoff.compat import comms
from airflow_handoff.hitl.files import HEAD_BYTES, File

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import RuntimeTaskInstanceProtocol


def push_object(ti: RuntimeTaskInstanceProtocol, name: str, content: bytes) -> File:
    """Store an attachment, and record that in an XCom.

    :raises StoreUnavailable: If it cannot be written, or the API server cannot read it.
    """
    file = File.from_content(name, content)
    xcom_key = keys.build_object_key(file.sha256)
    # A resumed task can build its request again, and must be able to process a rejection during an outage.
    if comms.pull_from_database(ti, xcom_key) is not None:
        return file
    directories.require_mounted(variables.read_in_task, will_write=True)
    objects.write_if_missing(objects.ObjectKey(ti.dag_id, ti.run_id, file.sha256), content)
    if problem := find_read_back_problem(ti, file):
        raise objects.StoreUnavailable(
            f"The attachment {name!r} was written to {objects.Location.from_settings()}, but approvers could "
            f"not see it. The API server reports: {problem}"
        )
    record = {"version": formats.OBJECT.version, "name": name, "size": file.size}
    if file.size > HEAD_BYTES:
        record["head_sha256"] = hashlib.sha256(content[:HEAD_BYTES]).hexdigest()
    comms.push_to_database(ti, xcom_key, record)
    return file
