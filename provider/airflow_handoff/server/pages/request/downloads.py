"""Answer the download buttons of the request page. This blocks on the database."""

from __future__ import annotations

from starlette.responses import Response

from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.localization import read_submitted_formats
from airflow_handoff.server.pages.request import content
from airflow_handoff.server.pages.table import download, index
from airflow_handoff.server.pages.table.selection import RowSelection
from airflow_handoff.server.pages.unsent.form_input import FormInput
from airflow_handoff.server.services import request_files
from airflow_handoff.server.services.request import StoredRequest

_GONE_MESSAGE = "This file is no longer available. Reload the request."


def serve_download(request: StoredRequest, form_data: forms.FormData) -> Response | None:
    """Return an attachment by its position and hash, or the table's matches.

    Return ``None`` if a filter is invalid, which the page must show instead.
    """
    request = request.copy_with_vote_counted()
    download_id = form_data["download"]
    files = content.read_request_files(request)
    if download_id in download.FILE_EXTENSIONS:
        rows, unsent_keys = _load_displayed_rows(request, files, form_data)
        selection = RowSelection(rows, read_submitted_formats(form_data), form_data)
        if selection.errors:
            return None
        return download.build_response(selection, request.record.task_id, download_id, unsent_keys)
    attachments = {f"{number}:{file.sha256}": file for number, file in enumerate(files.attachments)}
    attachment = attachments.get(download_id)
    if attachment is None:
        raise ApiError(404, _GONE_MESSAGE)
    data = request_files.read_file(request.record, attachment)
    if data is None:
        raise ApiError(404, _GONE_MESSAGE)
    return request_files.build_download_response(attachment.name, data, is_attachment=True)


def _load_displayed_rows(
    request: StoredRequest, files: content.RequestFiles, form_data: forms.FormData
) -> tuple[index.PatchedRows, set[str]]:
    """Return the rows as the page shows them, and the keys of those with unsent changes."""
    if files.table and request.is_open:
        user_input = FormInput.from_form_data(request, form_data, shows_typed_secrets=False)
        if user_input.table:
            return index.PatchedRows(user_input.table, user_input.draft_result.patch), user_input.draft.keys
    elif files.table and (table := index.load_table(request.record, files.table)):
        return index.PatchedRows(table, files.patch or table.review.patch), set()
    raise ApiError(404, _GONE_MESSAGE)
