"""Accept an answer only if its attachments can be seen. This blocks on the database and on the store."""

from __future__ import annotations

from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl.files import File
from airflow_handoff.hitl.question import REJECT, Answer
from airflow_handoff.hitl.request_uploads import list_request_uploads
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.uploads import Upload
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.services.request_files import FileReader

_REMEDY = "reject the request, or clear its task to ask again"
_UPLOAD_REMEDY = (
    "upload the file again. If this request has no field for it, clear the task that received it, with its "
    "downstream tasks"
)


class AttachmentCheck:
    """Reads each attachment once for an answer, which is validated again at every poll of its delay."""

    def __init__(self) -> None:
        self._reader = FileReader()
        self._is_stored_by_file: dict[File, bool] = {}

    def require_attachments(self, record: RequestRecord, state: RequestState, answer: Answer) -> None:
        """Raise an :class:`ApiError` if an attachment cannot be read, unless the answer is a rejection."""
        if not needs_files(answer):
            return
        files = [*state.attachments, *list_request_uploads(state, answer.params_input)]
        missing_files = [file for file in files if not self._is_stored(record, file)]
        if missing_files:
            names = ", ".join(repr(file.name) for file in missing_files)
            has_upload = any(isinstance(file, Upload) for file in missing_files)
            raise build_missing_file_error(names, _UPLOAD_REMEDY if has_upload else _REMEDY)

    def _is_stored(self, record: RequestRecord, file: File) -> bool:
        if file not in self._is_stored_by_file:
            self._is_stored_by_file[file] = self._reader.read_file(record, file) is not None
        return self._is_stored_by_file[file]


def needs_files(answer: Answer) -> bool:
    """Return whether an answer depends on the files of its request. A rejection does not."""
    return tuple(answer.chosen_options) != (REJECT,)


def build_missing_file_error(names: str, remedy: str = _REMEDY) -> ApiError:
    """Return the error for an answer to a request that cannot show these files."""
    return ApiError(
        409,
        f"The stored copy of {names} cannot be read, so this answer cannot be accepted. Have the store "
        f"checked, and try again. If the copy is lost, {remedy}.",
        code="file_missing",
    )
