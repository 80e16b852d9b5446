"""The files of a pending request as its user would send them. This blocks on the database and the store."""

from __future__ import annotations

import json

from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.request_uploads import list_result_uploads
from airflow_handoff.hitl.uploads import RUN_KEY, Upload, find_uploads, list_withheld_fields
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.pages.request import attachments
from airflow_handoff.server.pages.request.controls import FileControl
from airflow_handoff.server.pages.request.page import PendingPage
from airflow_handoff.server.services.answers import own_uploads
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users.identity import AnyUser


def add_files(page: PendingPage, user: AnyUser, error: ApiError | None) -> None:
    """Show the files in the user's form in place of those that they replace, and what keeps them unread."""
    request = page.request
    controls = [control for control in page.form.walk() if isinstance(control, FileControl)]
    held = [control.upload for control in controls if control.upload]
    in_result = list_result_uploads(request.state.result if request.state else None)
    originals = find_uploads([control.original for control in controls])
    dropped = set(originals).difference(held, in_result)
    previews = [preview for preview in page.attachments if preview.file not in dropped]
    unsent: list[Upload] = [upload for upload in dict.fromkeys(held) if upload not in originals]
    if unsent:  # The form can name any file.
        own = own_uploads.read_openable_uploads(request, user)
        unsent = [upload for upload in unsent if upload in own]
    for preview in attachments.build_previews(request.record, unsent, error):
        previews.append(preview._replace(position=len(page.attachments) + preview.position, is_unsent=True))
    # A user can replace the lost file of a field, so that one does not disable the buttons.
    replaceable = [*find_uploads(get_default_values(request.question.form)), *unsent]
    needed = [preview for preview in previews if preview.is_unavailable or preview.file not in replaceable]
    page.attachments = previews
    options = request.question.options
    page.file_problem = attachments.find_file_problem(needed, options, lacks_rows=page.lacks_rows)
    page.withheld_files = _list_withheld_fields(request)


def _list_withheld_fields(request: StoredRequest) -> list[str]:
    values = get_default_values(request.question.form)
    names = list_withheld_fields(dict(request.build_masker()(values))) if find_uploads(values) else []
    result = request.state.result if request.state else None
    if result and result.value and RUN_KEY in result.value:
        names += list_withheld_fields(json.loads(result.value))
    return list(dict.fromkeys(names))
