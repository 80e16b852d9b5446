"""Store the files that a browser without JavaScript sends together with the form of a request."""

from __future__ import annotations

import re
from collections.abc import Mapping
from urllib.parse import unquote

from starlette.concurrency import run_in_threadpool
from starlette.datastructures import UploadFile
from starlette.requests import Request

from airflow_handoff._store.records import TaskKey
from airflow_handoff.hitl.fields.base import dump_sorted_json
from airflow_handoff.hitl.fields.files import FileType
from airflow_handoff.hitl.fields.schema import list_file_fields
from airflow_handoff.hitl.uploads import Upload
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.limits import (
    MAX_BODY_BYTES,
    MAX_UPLOAD_BODY_BYTES,
    TOO_LARGE_UPLOAD_MESSAGE,
    set_body_limit,
)
from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.unsent.form_input import build_displayed_form
from airflow_handoff.server.services import uploads
from airflow_handoff.server.services.answers.validation import build_outdated_error
from airflow_handoff.server.services.users.identity import AnyUser


def allow_files(request: Request, user: AnyUser, task_key: TaskKey) -> None:
    """Raise the limit for the body if the user may upload a file. Blocks on the database."""
    try:
        access = uploads.authorize_upload(user, task_key)
    except ApiError as error:
        explain_denial(request, error)
        return
    if list_file_fields(access.request.question.form):
        # The limit of a field is checked afterwards, so that the page can keep the other input.
        set_body_limit(request.scope, MAX_UPLOAD_BODY_BYTES, TOO_LARGE_UPLOAD_MESSAGE)


def explain_denial(request: Request, error: ApiError) -> None:
    """Keep the ordinary limit, within which a page can give the input back, and say why it applies."""
    set_body_limit(request.scope, MAX_BODY_BYTES, f"Nothing was saved. {error.detail}")


async def store_files(
    user: AnyUser,
    task_key: TaskKey,
    form_data: forms.FormData,
    files: Mapping[str, UploadFile],
) -> tuple[forms.FormData, ApiError | None]:
    """Return the form with the value of each file that was stored, and why another one was not."""
    if not files:
        return form_data, None
    try:
        access = await run_in_threadpool(uploads.authorize_upload, user, task_key)
    except ApiError as error:
        return form_data, error
    request = access.request
    form = await run_in_threadpool(build_displayed_form, request, form_data)
    if form is None:
        return form_data, build_outdated_error(request)
    fields = form_data.multi_items()
    first_error = None
    is_answering = {"add", "go", "download"}.isdisjoint(form_data)
    for control_id, field_name in form.file_fields.items():
        if file := files.get(f"{control_id}-file"):
            try:
                upload = await _store_file(user, task_key, field_name, file, is_answering=is_answering)
            except ApiError as error:
                first_error = first_error or error
                continue
            fields = [field for field in fields if field[0] not in (control_id, f"{control_id}-remove")]
            fields.append((control_id, dump_sorted_json(upload.model_dump())))
    if first_error and request.state and request.state.kind == "approval":
        # Otherwise the next page would ask to confirm the answer, with the earlier file.
        fields = [field for field in fields if field[0] != "option"]
    return forms.FormData(fields), first_error


async def _store_file(
    user: AnyUser, task_key: TaskKey, field_name: str, file: UploadFile, *, is_answering: bool
) -> Upload:
    async def read_content(kind: FileType) -> bytes:
        return await file.read(kind.max_bytes + 1)

    # Browsers escape only these characters, and not the percent sign itself.
    name = re.sub("%22|%0D|%0A", lambda match: unquote(match[0]), file.filename or "")
    return await uploads.receive_upload(
        user, task_key, field_name, name, read_content, is_answering=is_answering
    )
