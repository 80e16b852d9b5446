"""Answer the download buttons of the request page. This blocks on the database."""

from __future__ import annotations

from starlette.responses import Response

from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.drafts.form_input import Entered
from airflow_handoff.server.pages.localization import submitted_formats
from airflow_handoff.server.pages.request import content
from airflow_handoff.server.pages.status import status_of
from airflow_handoff.server.pages.table import download, index
from airflow_handoff.server.pages.table.selection import Selection
from airflow_handoff.server.services import request_files
from airflow_handoff.server.services.request import OpenRequest

_GONE = "This file is no longer available. Reload the request."


def file_for(request: OpenRequest, form_data: forms.Sent) -> Response | None:
    """Return an attachment by its position and hash, or the table's matches.

    Return ``None`` if a filter is invalid, which the page must show instead.
    """
    request = request.once_counted()
    download_id = form_data["download"]
    files = content.stored(request)
    if download_id in download.FORMATS:
        rows, unsent_keys = _rows(request, files, form_data)
        selection = Selection(rows, submitted_formats(form_data), form_data)
        if selection.errors:
            return None
        return download.build_response(selection, request.record.task_id, download_id, unsent_keys)
    attachments = {f"{number}:{file.sha256}": file for number, file in enumerate(files.attachments)}
    attachment = attachments.get(download_id)
    if attachment is None:
        raise ApiError(404, _GONE)
    data = request_files.read(request.record, attachment)
    if data is None:
        raise ApiError(404, _GONE)
    return request_files.download(attachment.name, data)


def _rows(request: OpenRequest, files: content.Stored, form_data: forms.Sent) -> tuple[index.Rows, set[str]]:
    """Return the rows as the page shows them, and the keys of those with unsent changes."""
    if files.table and status_of(request).kind == "pending":
        user_input = Entered.of(request, form_data)
        if user_input.table:
            return index.Rows(user_input.table, user_input.applied.patch), user_input.draft.keys
    elif files.table and (table := index.load(request.record, files.table)):
        return index.Rows(table, files.patch or table.review.patch), set()
    raise ApiError(404, _GONE)
