"""Which part of a request's body and result each channel shows."""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from typing import Any

from airflow_handoff.hitl.fields import Formats, tables
from airflow_handoff.hitl.markdown import MAX_CHARS
from airflow_handoff.hitl.question import field_name
from airflow_handoff.hitl.state import RequestState, ShownResult

#: For readers whose locale is unknown.
ENGLISH = Formats("en")
TOO_LARGE = (
    f"**The result is not shown, because it has more than {MAX_CHARS:,} characters.** Review it in the "
    "task's XCom `handoff_result` before you approve."
)


def rendered(result: ShownResult, formats: Formats, omit: Collection[str] = ()) -> str:
    """Return a result as Markdown, without the fields in *omit*."""
    if result.value is None:
        return TOO_LARGE
    value = json.loads(result.value)
    if result.markdown:
        return str(value)
    if result.is_outdated and result.edited:
        omit = {*omit, *result.edited, *computed(result)}
    if omit and not (value := {key: item for key, item in value.items() if key not in omit}):
        return ""
    return tables.of_value(value, formats, json.loads(result.types))


def computed(result: ShownResult) -> set[str]:
    """Return the top-level fields that the result's model calculates."""
    fields = json.loads(result.types).get("properties", {})
    return {key for key, schema in fields.items() if schema.get("readOnly")}


def description(state: RequestState) -> str:
    """Return the request's body, unless that is only its result."""
    result = state.result
    return (state.question.body or "") if result is None or result.is_private else result.notice


def in_full(state: RequestState, formats: Formats = ENGLISH) -> str | None:
    """Return the body and the whole result, for the HITL row and the inbox."""
    if state.result is None:
        return state.question.body
    body, result = description(state), rendered(state.result, formats)
    if not body:
        return result
    # An unclosed comment or code block in the body would swallow what follows it.
    if any(mark in body for mark in ("<", "```", "~~~")):
        return f"### Result\n\n{result}\n\n### Description\n\n{body}"
    return f"{body}\n\n### Result\n\n{result}"


def in_messages(state: RequestState) -> str:
    """Return the body for emails and chat messages, which list the form's values separately."""
    result = state.result
    if result is None or is_withheld(state):
        return description(state)
    return "\n\n".join(filter(None, (result.notice, rendered(result, ENGLISH, only_in_form(state)))))


def only_in_form(state: RequestState) -> tuple[str, ...]:
    """Return the keys of the result that messages show as form values, and not in the body."""
    result = state.result
    return result.edited if result and result.in_form == result.edited and state.question.body is None else ()


def is_withheld(state: RequestState) -> bool:
    """Return whether the request has a result that messages do not show."""
    return state.result is not None and (state.result.is_private or state.result.value is None)


def editing_fields(state: RequestState) -> set[str]:
    """Return the names of the form fields that correct the result."""
    return set(map(field_name, state.result.edited if state.result else ()))


def by_field(result: ShownResult, corrections: Mapping[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the value and the schema of each field. Any other result is one field named ``result``.

    :param corrections: Changed form values. Calculated fields are then omitted, because they are outdated.
    """
    if result.value is None:
        return {}, {}
    value, schema = json.loads(result.value), json.loads(result.types)
    if not isinstance(value, dict) or not value:
        return {"result": value}, {"result": schema}
    changed = {key: corrections[field_name(key)] for key in result.edited if field_name(key) in corrections}
    outdated = computed(result) if changed else ()
    values = {key: item for key, item in (value | changed).items() if key not in outdated}
    return values, schema.get("properties", {})
