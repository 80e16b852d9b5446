"""Store attachments in ``[handoff] files_path``. Only a request that has such a file imports this."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from airflow.configuration import conf

from airflow_handoff._airflow import plugin_calls
from airflow_handoff._schema import formats, keys
from airflow_handoff._store import objects
from airflow_handoff.compat import comms
from airflow_handoff.hitl.files import File

if TYPE_CHECKING:
    from airflow_handoff.compat.structure import RuntimeTaskInstanceProtocol

#: The first read of an API server process also imports the store's client, which can exceed one call.
_READ_BACK_ATTEMPTS = 4
_READ_BACK_PAUSE_SECONDS = 1.0


def push_object(ti: RuntimeTaskInstanceProtocol, name: str, content: bytes) -> File:
    """Store an attachment, and record that in an XCom.

    :raises StoreUnavailable: If it cannot be written, or the API server cannot read it.
    """
    file = File.from_content(name, content)
    xcom_key = keys.build_object_key(file.sha256)
    # A resumed task can build its request again, and must be able to process a rejection during an outage.
    if comms.pull_from_database(ti, xcom_key) is not None:
        return file
    objects.write_if_missing(objects.ObjectKey(ti.dag_id, ti.run_id, file.sha256), content)
    if problem := find_read_back_problem(ti, file):
        raise objects.StoreUnavailable(
            f"The attachment {name!r} was written to {objects.Location.from_settings()}, but approvers could "
            f"not see it. The API server reports: {problem}"
        )
    comms.push_to_database(ti, xcom_key, {"version": formats.OBJECT.version, "name": name, "size": file.size})
    return file


def find_read_back_problem(ti: RuntimeTaskInstanceProtocol, file: File) -> str | None:
    """Return why the plugin cannot read an object of this run. Without the plugin, that is unknown."""
    # The plugin must give up before the worker does, which could not tell the cause.
    timeout = 0.8 * conf.getfloat("workers", "execution_api_timeout", fallback=5.0)
    for attempt in range(_READ_BACK_ATTEMPTS):
        if attempt:
            time.sleep(_READ_BACK_PAUSE_SECONDS)
        problem = plugin_calls.read_back_object(ti, file.sha256, file.size, timeout)
        if problem is None:
            break
    return problem
