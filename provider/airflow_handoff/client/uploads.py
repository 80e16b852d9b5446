"""Upload a file for a field of a request."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

from airflow_handoff.client.calls import Call, Operation, build_request_path, send_call
from airflow_handoff.client.errors import InvalidUse
from airflow_handoff.client.reference import RequestRef


def upload_file(ref: RequestRef, field: str, path: str | os.PathLike[str]) -> Operation[dict[str, Any]]:
    """Send a file, and return the value for its field.

    :raises InvalidUse: If it cannot be read, or no field could take it.
    """
    # Other commands start without Pydantic.
    from airflow_handoff.hitl.files import MB, OBJECT_LIMITS
    from airflow_handoff.hitl.uploads import clean_name

    try:
        with Path(path).expanduser().open("rb") as file:
            content = file.read(OBJECT_LIMITS.file_bytes + 1)
    except OSError as error:
        raise InvalidUse(f"Cannot read {path}: {error.strerror}.") from None
    if len(content) > OBJECT_LIMITS.file_bytes:
        raise InvalidUse(f"{path} exceeds the limit of {OBJECT_LIMITS.file_bytes // MB} MB.")
    params = {**ref.instance, "field": field, "name": clean_name(Path(path).name)}
    headers = {"Content-Type": "application/octet-stream"}
    call = Call("POST", f"{build_request_path(ref)}/uploads", params, headers=headers, content=content)
    return (yield from send_call(call))
