"""Upload the files that a scripted answer names by their path."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from airflow_handoff._store import objects, records
from airflow_handoff.hitl.fields import FieldType
from airflow_handoff.hitl.fields.containers import Record
from airflow_handoff.hitl.fields.files import FileType
from airflow_handoff.hitl.request_uploads import list_request_uploads
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.tables.correction import build_form_type
from airflow_handoff.hitl.uploads import Upload, clean_name


def upload_paths(ti_id: str, state: RequestState, values: Mapping[str, Any]) -> dict[str, Any]:
    """Return JSON form values in which each path for a file field is an uploaded file.

    :raises OSError: If a file cannot be read.
    """

    def convert_value(kind: FieldType, value: Any) -> Any:
        if isinstance(kind, FileType) and isinstance(value, str):
            return _store_file(ti_id, Path(value.removeprefix("@"))).model_dump()
        if isinstance(kind, Record) and isinstance(value, Mapping):
            return {name: convert_value(kind.get_member_type(name), item) for name, item in value.items()}
        return value

    return dict(convert_value(build_form_type(state.question.form), values))


def _store_file(ti_id: str, path: Path) -> Upload:
    record = records.read_attempt(ti_id)
    if record is None:
        raise LookupError(f"The task instance {ti_id} does not exist.")
    content = path.expanduser().read_bytes()
    upload = Upload.from_upload(record.dag_id, record.run_id, clean_name(path.name), content)
    objects.write_if_missing(objects.ObjectKey(*upload.run, upload.sha256), content)
    return upload


def read_uploads(state: RequestState) -> dict[str, bytes]:
    """Return the content of the uploaded files that a request shows, by name."""
    return {
        upload.name: objects.read_object(objects.ObjectKey(*upload.run, upload.sha256), upload.size) or b""
        for upload in list_request_uploads(state)
    }
