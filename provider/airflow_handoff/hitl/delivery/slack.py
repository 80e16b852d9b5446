"""What the Slack notifier and the API server agree on: button values, and which forms fit in a modal."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any
from uuid import UUID

from pydantic import BaseModel, ConfigDict

from airflow_handoff.hitl.fields import Formats, resolve_field_type
from airflow_handoff.hitl.presentation.text import truncate_at_word
from airflow_handoff.hitl.question import REJECT, FormField, Question
from airflow_handoff.hitl.request_uploads import list_result_uploads
from airflow_handoff.hitl.state import RequestState

#: Action ID prefixes of the buttons that answer directly and that open a modal.
ANSWER_ACTION = "handoff-answer"
OPEN_MODAL_ACTION = "handoff-modal"
#: Slack sends no locale or time zone with a click.
FORMATS = Formats("en")
#: Slack's limits, with room for the blocks and buttons that Handoff adds.
MAX_TEXT_CHARS = 2_900
MAX_LABEL_CHARS = 75
MAX_CHOICES = 100
MAX_OPTIONS = 23
MAX_FIELDS = 20


class Button(BaseModel):
    """The value of a button. It grants nothing, because the user is identified by Slack.

    :param option: The index of the option, or ``None`` if it is chosen in the modal.
    """

    model_config = ConfigDict(defer_build=True, frozen=True)

    ti_id: UUID
    digest: str
    round: int
    option: int | None = None


def can_answer(state: RequestState) -> bool:
    """Return whether Slack can show all options, fields and files of a request."""
    question = state.question
    if state.ti_id is None or state.callback is not None or question.multiple or state.files:
        return False
    if list_result_uploads(state.result):
        return False
    options_fit = len(question.options) <= MAX_OPTIONS and max(map(len, question.options)) <= MAX_LABEL_CHARS
    return (
        options_fit and len(question.form) <= MAX_FIELDS and all(map(_fits_in_modal, question.form.values()))
    )


def shows_secret(question: Question, redact: Callable[[Any], Any]) -> bool:
    """Return whether a modal would send a secret to or through Slack.

    :param redact: The form's masker.
    """
    values = {name: str(field.value or "-") for name, field in question.form.items()}
    return bool(redact(dict(values)) != values)


def _fits_in_modal(field: FormField) -> bool:
    value_type = resolve_field_type(field)
    labels = [value_type.format_for_display(value, FORMATS) for value in value_type.schema.get("enum", ())]
    is_blank = field.value is None and "type" not in value_type.schema
    if (value_type.control in ("json", "group", "table") and not is_blank) or len(labels) > MAX_CHOICES:
        return False
    text = value_type.format_for_input(field.value, FORMATS)
    return (
        len(text) <= MAX_TEXT_CHARS
        and text == text.strip()
        and all(len(label) <= MAX_LABEL_CHARS for label in labels)
    )


def needs_modal(state: RequestState, option: str) -> bool:
    """Return whether choosing *option* requires form values or a comment."""
    comment_mode = state.policy.comment if state.policy else None
    if comment_mode == "required" or (comment_mode == "required_on_reject" and option == REJECT):
        return True
    return bool(state.question.form) and not (state.kind == "approval" and option == REJECT)


def build_plain_text(text: str, limit: int = MAX_TEXT_CHARS) -> dict[str, Any]:
    """Return a text object, which Slack never parses as markup or mentions."""
    return {"type": "plain_text", "text": truncate_at_word(text, limit) or "-", "emoji": False}


def build_section(text: str) -> dict[str, Any]:
    """Return a block of plain text."""
    return {"type": "section", "text": build_plain_text(text)}


def escaped(text: str) -> str:
    """Escape Slack's control characters."""
    return text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")


def is_thread_id(thread: str) -> bool:
    """Return whether one of a request's threads is a Slack message: ``connection|channel timestamp``."""
    return re.fullmatch(r".+\|\S+ \S+", thread) is not None
