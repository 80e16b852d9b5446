"""The lines below the subject of a listed request."""

from __future__ import annotations

from typing import NamedTuple

from airflow_handoff._utils.text import format_count_with_noun, shorten_text
from airflow_handoff.hitl.fields import Formats, resolve_field_type
from airflow_handoff.hitl.fields.rendering import Layout
from airflow_handoff.hitl.presentation.description import MAX_BODY_CHARS, MAX_SOURCE_CHARS
from airflow_handoff.hitl.presentation.markdown import render_preview
from airflow_handoff.hitl.presentation.result import (
    describe_row_counts,
    get_correction_field_names,
    get_description,
    has_lone_text,
    render_result,
)
from airflow_handoff.hitl.presentation.table_sums import describe_sums, parse_sums
from airflow_handoff.hitl.state import ShownTable
from airflow_handoff.hitl.tables import authors
from airflow_handoff.server.services.request import StoredRequest


class TableLine(NamedTuple):
    """The sums of a table, and its number of rows."""

    sums: list[str]
    rows: str


def describe_table(table: ShownTable | None, formats: Formats) -> TableLine | None:
    """Describe a table without reading its files."""
    if table is None:
        return None
    return TableLine(describe_sums(parse_sums(table.sums), formats), describe_row_counts(table, formats))


def build_preview(request: StoredRequest, formats: Formats) -> str:
    """Return the start of a pending request's text and form values."""
    question = request.question
    state = request.state
    result = state.result if state else None
    # After a correction, a body still has the original values.
    is_outdated = state is not None and result is None and authors.describe_corrections(state)
    parts = []
    is_lone_text = result is not None and has_lone_text(result)
    if state is not None and (state.files or is_lone_text):
        if state.attachments:
            parts.append(format_count_with_noun(len(state.attachments), "attachment"))
        text = f"{get_description(state)}\n\n"
        if result:
            text += render_result(result, formats, layout=Layout.PAGE if is_lone_text else Layout.MESSAGE)
    else:
        text = request.render_body_and_result(formats)
    if not is_outdated:
        parts.append(render_preview(text[:MAX_SOURCE_CHARS]))
    result_fields = get_correction_field_names(state) if state and result and not result.is_outdated else ()
    mask_secrets = request.build_masker()
    for name, field in question.form.items():
        if name not in result_fields and isinstance(field.value, str | int | float) and field.value != "":
            kind = resolve_field_type(field)
            value = mask_secrets({name: field.value})[name]
            parts.append(f"{kind.format_label(name)}: {kind.format_for_display(value, formats)}")
    return shorten_text(" · ".join(filter(None, parts)), MAX_BODY_CHARS)
