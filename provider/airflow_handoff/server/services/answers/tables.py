"""Check the corrections of a table. These functions block on the database."""

from __future__ import annotations

from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl.question import REJECT, Answer
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.validation import Refused
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.services import request_files


def validate_corrections(record: RequestRecord, state: RequestState, answer: Answer) -> Answer | Refused:
    """Validate an answer's patch, and drop the cells that equal the proposal.

    :raises ApiError: If a file of the request is missing, unless the answer is a rejection.
    """
    if not state.files or (state.kind == "approval" and REJECT in answer.chosen_options):
        return answer
    review = request_files.load_table_review(record, state.table) if state.table else None
    missing_files = [
        repr(file.name) for file in state.attachments if request_files.read_file(record, file) is None
    ]
    if missing_files or (state.table and review is None):
        raise ApiError(
            409,
            f"The stored copy of {', '.join(missing_files) or 'the table'} was deleted or changed, so this "
            "answer cannot be accepted. Reject the request, or clear its task to ask again.",
            code="file_missing",
        )
    if review is None:
        return answer
    return review.normalize_answer(state.question.form, answer)
