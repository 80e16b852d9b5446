"""The modal for comments and simple forms. It parses input with the controls of the request page."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from starlette.datastructures import QueryParams

from airflow_handoff.hitl.delivery.slack import FORMATS, MAX_LABEL, OPEN_MODAL, plain, section
from airflow_handoff.hitl.fields.base import Choice
from airflow_handoff.hitl.question import COMMENT, Question
from airflow_handoff.server.pages.request.controls import Control, Form

#: The block ID of the answer, and the action ID of every input.
OPTION = "option"
_INPUT = "value"
_MAX_HINT = 2_000


def message(text: str) -> dict[str, Any]:
    """Return a modal that only shows a message."""
    return {
        "type": "modal",
        "title": plain("Answer request"),
        "close": plain("Close"),
        "blocks": [section(text)],
    }


def build(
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
    view = message(question.subject)
    view["blocks"] += [
        *map(_field, Form(question.form, FORMATS).controls.values()),
        _input(OPTION, "Your answer", _select(question.options, option), optional=False),
    ]
    if has_comment:
        box = {"type": "plain_text_input", "multiline": True}
        view["blocks"].append(_input(COMMENT, "Comment", box, optional=not needs_comment))
    return {**view, "submit": plain("Submit"), "callback_id": OPEN_MODAL, "private_metadata": metadata}


def _field(control: Control) -> dict[str, Any]:
    field_type = control.kind
    text = control.kind.edit(control.current, FORMATS)
    if control.widget == "fixed":
        return section(f"{control.label}: {field_type.display(field_type.schema['const'], FORMATS)}")
    if isinstance(field_type, Choice):
        values, labels = zip(*field_type.choices(), strict=True)
        selected_index = values.index(text) if text in values else None
        element = _select(labels, selected_index)
    else:
        element = {"type": "plain_text_input", "multiline": control.widget == "long"}
        if text:
            element["initial_value"] = text
        if field_type.checked:
            element["placeholder"] = plain(field_type.example(FORMATS))
    hint = " ".join(filter(None, (control.description, control.hint)))
    block = _input(control.id, control.label, element)
    if hint:
        block["hint"] = plain(hint, _MAX_HINT)
    return block


def _select(labels: Sequence[str], selected_index: int | None) -> dict[str, Any]:
    options = [{"text": plain(label, MAX_LABEL), "value": str(index)} for index, label in enumerate(labels)]
    element: dict[str, Any] = {"type": "static_select", "options": options}
    if selected_index is not None:
        element["initial_option"] = options[selected_index]
    return element


def _input(block_id: str, label: str, element: dict[str, Any], *, optional: bool = True) -> dict[str, Any]:
    # Fields are optional for Slack, because whether they are required depends on the answer.
    block = {"type": "input", "block_id": block_id, "label": plain(label, _MAX_HINT), "optional": optional}
    return {**block, "element": {**element, "action_id": _INPUT}}


def inputs_of(view: Mapping[str, Any]) -> dict[str, str]:
    """Return the text or selected index of each block in a submitted modal."""
    inputs = {}
    for block_id, actions in view["state"]["values"].items():
        state = actions[_INPUT]
        source = state.get("selected_option") or state
        inputs[block_id] = source.get("value") or ""
    return inputs


def read(question: Question, inputs: Mapping[str, str]) -> tuple[dict[str, Any], dict[str, str]]:
    """Return the valid form values, and the error of each invalid block."""
    texts = dict(inputs)
    for control in Form(question.form, FORMATS).controls.values():
        if isinstance(control.kind, Choice):
            values = {str(index): value for index, (value, _) in enumerate(control.kind.choices())}
            texts[control.id] = values.get(inputs.get(control.id, ""), "")
    form = Form(question.form, FORMATS, QueryParams(texts))
    return form.values(), {
        control.id: control.errors[0] for control in form.controls.values() if control.errors
    }
