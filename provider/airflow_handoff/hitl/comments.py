"""Where a user enters the reason for an answer."""

from __future__ import annotations

from collections.abc import Collection
from typing import Literal

from airflow_handoff.hitl.fields import resolve_field_type
from airflow_handoff.hitl.presentation.result import get_correction_field_names
from airflow_handoff.hitl.question import COMMENT, FormField, Question
from airflow_handoff.hitl.state import RequestState

CommentBox = Literal["declared", "secondary", "shown"]


def choose_comment_box(
    question: Question, state: RequestState | None, row_fields: Collection[str]
) -> CommentBox:
    """Return whether the comment is a field of the form, ranks below its text field, or gets its own box.

    :param row_fields: The fields of the HITL row, which include the comment if the Dag asks for one.
    """
    if COMMENT in question.form:
        return "declared"
    rules = state.policy if state else None
    policy_uses_comment = rules and (rules.comment or rules.max_rounds > 1)  # `revise` reads it.
    if COMMENT in row_fields or policy_uses_comment:
        return "shown"
    result_fields = get_correction_field_names(state) if state else ()
    has_text = any(_is_text(field) for name, field in question.form.items() if name not in result_fields)
    return "secondary" if has_text else "shown"


def _is_text(field: FormField) -> bool:
    return resolve_field_type(field).control == "text" and field.schema.get("format") in (None, "multiline")
