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


def file_for(request: OpenRequest, sent: forms.Sent) -> Response | None:
    """Return an attachment by its position and hash, or the table's matches.

    Return ``None`` if a filter is invalid, which the page must show instead.
    """
    request = request.once_counted()
    wanted = sent["download"]
    stored = content.stored(request)
    if wanted in download.FORMATS:
        rows, unsent = _rows(request, stored, sent)
        selection = Selection(rows, submitted_formats(sent), sent)
        return (
            None
            if selection.errors
            else download.build_response(selection, request.record.task_id, wanted, unsent)
        )
    listed = {f"{number}:{file.sha256}": file for number, file in enumerate(stored.attachments)}
    if wanted not in listed or (data := request_files.read(request.record, listed[wanted])) is None:
        raise ApiError(404, _GONE)
    return request_files.download(listed[wanted].name, data)


def _rows(request: OpenRequest, stored: content.Stored, sent: forms.Sent) -> tuple[index.Rows, set[str]]:
    """Return the rows as the page shows them, and the keys of those with unsent changes."""
    if stored.table and status_of(request).kind == "pending":
        entered = Entered.of(request, sent)
        if entered.table:
            return index.Rows(entered.table, entered.applied[0]), entered.draft.keys
    elif stored.table and (table := index.load(request.record, stored.table)):
        return index.Rows(table, stored.patch or table.review.patch), set()
    raise ApiError(404, _GONE)
