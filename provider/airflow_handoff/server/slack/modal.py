"""The modal for comments and simple forms. It parses input with the controls of the request page."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from starlette.datastructures import QueryParams

from airflow_handoff.hitl.delivery.slack import (
    FORMATS,
    MAX_LABEL_CHARS,
    OPEN_MODAL_ACTION,
    build_plain_text,
    build_section,
)
from airflow_handoff.hitl.fields.base import Choice
from airflow_handoff.hitl.question import COMMENT, Question
from airflow_handoff.server.pages.request.controls import Control, Form

#: The block ID of the answer, and the action ID of every input.
OPTION_BLOCK_ID = "option"
_INPUT_ACTION_ID = "value"
_MAX_HINT_CHARS = 2_000
_FILE_ADVICE = "To see or upload a file, use “Review request” in the message."


def build_message_modal(text: str) -> dict[str, Any]:
    """Return a modal that only shows a message."""
    return {
        "type": "modal",
        "title": build_plain_text("Answer request"),
        "close": build_plain_text("Close"),
        "blocks": [build_section(text)],
    }


def build_question_modal(
    question: Question,
    option: int | None,
    metadata: str,
    *,
    needs_comment: bool = False,
    has_comment: bool = True,
) -> dict[str, Any]:
    """Return the modal for a question, with *option* preselected.

    :param has_comment: Whether to add a box for the comment. A modal cannot collapse one.
    """
    view = build_message_modal(question.subject)
    controls = Form(question.form, FORMATS).controls
    view["blocks"] += [
        *(_build_field_block(name, control) for name, control in controls.items()),
        _build_input_block(
            OPTION_BLOCK_ID, "Your answer", _build_select_element(question.options, option), optional=False
        ),
    ]
    if has_comment:
        box = {"type": "plain_text_input", "multiline": True}
        view["blocks"].append(_build_input_block(COMMENT, "Comment", box, optional=not needs_comment))
    return {
        **view,
        "submit": build_plain_text("Submit"),
        "callback_id": OPEN_MODAL_ACTION,
        "private_metadata": metadata,
    }


def _build_field_block(name: str, control: Control) -> dict[str, Any]:
    field_type = control.kind
    text = control.kind.format_for_input(control.current, FORMATS)
    if control.widget == "fixed":
        return build_section(
            f"{control.label}: {field_type.format_for_display(field_type.schema['const'], FORMATS)}"
        )
    if control.widget == "file":
        label = field_type.format_for_display(control.current, FORMATS) if control.current else "No file"
        return build_section(f"{control.label}: {label}. {_FILE_ADVICE}")
    if isinstance(field_type, Choice):
        values, labels = zip(*field_type.list_choices(), strict=True)
        selected_index = values.index(text) if text in values else None
        element = _build_select_element(labels, selected_index)
    else:
        widget = control.lone_text_widget if name == "value" else control.widget
        element = {"type": "plain_text_input", "multiline": widget == "long"}
        if text:
            element["initial_value"] = text
        if field_type.checks_type:
            element["placeholder"] = build_plain_text(field_type.format_example(FORMATS))
    hint = " ".join(filter(None, (control.description, control.hint)))
    block = _build_input_block(control.id, control.label, element)
    if hint:
        block["hint"] = build_plain_text(hint, _MAX_HINT_CHARS)
    return block


def _build_select_element(labels: Sequence[str], selected_index: int | None) -> dict[str, Any]:
    options = [
        {"text": build_plain_text(label, MAX_LABEL_CHARS), "value": str(index)}
        for index, label in enumerate(labels)
    ]
    element: dict[str, Any] = {"type": "static_select", "options": options}
    if selected_index is not None:
        element["initial_option"] = options[selected_index]
    return element


def _build_input_block(
    block_id: str, label: str, element: dict[str, Any], *, optional: bool = True
) -> dict[str, Any]:
    # Fields are optional for Slack, because whether they are required depends on the answer.
    block = {
        "type": "input",
        "block_id": block_id,
        "label": build_plain_text(label, _MAX_HINT_CHARS),
        "optional": optional,
    }
    return {**block, "element": {**element, "action_id": _INPUT_ACTION_ID}}


def extract_inputs(view: Mapping[str, Any]) -> dict[str, str]:
    """Return the text or selected index of each block in a submitted modal."""
    inputs = {}
    for block_id, actions in view["state"]["values"].items():
        state = actions[_INPUT_ACTION_ID]
        source = state.get("selected_option") or state
        inputs[block_id] = source.get("value") or ""
    return inputs


def parse_inputs(question: Question, inputs: Mapping[str, str]) -> tuple[dict[str, Any], dict[str, str]]:
    """Return the valid form values, and the error of each invalid block."""
    texts = dict(inputs)
    for control in Form(question.form, FORMATS).controls.values():
        if isinstance(control.kind, Choice):
            choices = {str(index): value for index, (value, _) in enumerate(control.kind.list_choices())}
            texts[control.id] = choices.get(inputs.get(control.id, ""), "")
    form = Form(question.form, FORMATS, QueryParams(texts))
    values = form.parse_values()
    errors = {}
    for control in form.controls.values():
        if control.errors and control.widget == "file":  # Slack shows an error only below an input.
            errors[OPTION_BLOCK_ID] = f"{control.label}: {control.errors[0]}. {_FILE_ADVICE}"
        elif control.errors:
            errors[control.id] = control.errors[0]
    return values, errors
