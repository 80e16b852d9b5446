"""Check the corrections of a table. These functions block on the database."""

from __future__ import annotations

from airflow_handoff._store.records import RequestRecord
from airflow_handoff.hitl.question import Answer
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.validation import Refused
from airflow_handoff.server.services import request_files
from airflow_handoff.server.services.answers import attachments


def validate_corrections(record: RequestRecord, state: RequestState, answer: Answer) -> Answer | Refused:
    """Validate an answer's patch, and drop the cells that equal the proposal.

    :raises ApiError: If a file of the table is missing, unless the answer is a rejection.
    """
    if state.table is None or not attachments.needs_files(answer):
        return answer
    review = request_files.load_table_review(record, state.table)
    if review is None:
        raise attachments.build_missing_file_error("the table")
    return review.normalize_answer(state.question.form, answer)
