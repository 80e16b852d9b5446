"""Which part of a request's body and result each channel shows."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Mapping, Sequence
from typing import Any

from airflow_handoff.compat.masking import MASK
from airflow_handoff.hitl import PATCH_FIELDS
from airflow_handoff.hitl.fields import MESSAGE_FORMATS, Formats, rendering, resolve_schema_type
from airflow_handoff.hitl.fields.numbers import format_count, format_row_count
from airflow_handoff.hitl.fields.rendering import Layout
from airflow_handoff.hitl.files import File
from airflow_handoff.hitl.presentation.field_changes import FieldComparison, render_comparison
from airflow_handoff.hitl.presentation.hidden_words import hides_words, is_unsafe_in_airflow
from airflow_handoff.hitl.presentation.markdown import MAX_CHARS
from airflow_handoff.hitl.presentation.table_sums import describe_sums, parse_sums
from airflow_handoff.hitl.presentation.text import escape_markdown, reveal_invisible
from airflow_handoff.hitl.question import MAX_INPUT_BYTES, to_field_name
from airflow_handoff.hitl.state import RequestState, ShownResult, ShownTable

#: For readers whose locale is unknown.
ENGLISH = Formats("en", is_stored=True)
TOO_LARGE_NOTICE = (
    f"**The result is not shown, because it has more than {MAX_CHARS:,} characters.** Review it in the "
    "task's XCom `handoff_result` before you approve."
)
_RESULT_HEADING = "\n\n### Result\n\n"
_DESCRIPTION_HEADING = "\n\n### Description\n\n"
ROWS_ADVICE = "Handoff's request page has all of them."
#: Up to 0.7, the task put this into the HITL row instead.
_EARLIER_ROWS_ADVICE = (
    "Open the request from the Requests menu to review all of them. If there is no such menu, Handoff's "
    "plugin is missing, and the other rows cannot be shown."
)
#: Up to 0.7, the task also appended the votes, which the deciding vote leaves outdated.
_EARLIER_TALLY = re.compile(r"(\A|\n\n)\*\*\d+ \w+ \d+\\?: .*\.\*\*\Z")


def _join_paragraphs(*paragraphs: str | None) -> str:
    return "\n\n".join(filter(None, paragraphs))


def render_result(
    result: ShownResult, formats: Formats, omit: Collection[str] = (), *, layout: Layout = Layout.MESSAGE
) -> str:
    """Return a result as Markdown, without the fields in *omit*."""
    if result.value is None:
        return TOO_LARGE_NOTICE
    value = json.loads(result.value)
    if result.markdown:
        text = str(value)
        return rendering.render_value(text, formats, layout=layout) if hides_words(text) else text
    if result.is_outdated and result.is_correctable:
        omit = {*omit, *result.edited, *list_computed_fields(result)}
    if omit or result.table:
        value = {key: item for key, item in value.items() if key not in omit}
        if not value:
            return ""
    if (layout is Layout.PAGE or not formats.is_stored) and has_lone_text(result):
        return rendering.render_value(value["value"], formats, layout=layout)
    return rendering.render_value(value, formats, json.loads(result.types), layout=layout)


def has_lone_text(result: ShownResult) -> bool:
    """Return whether the result is one editable text, whose field needs no label."""
    if result.edited != ("value",) or result.table:
        return False
    return result.markdown or find_lone_text(*split_into_fields(result, {})) is not None


def find_lone_text(values: Mapping[str, Any], schemas: Mapping[str, Any]) -> str | None:
    """Return the text that these fields of a result stand for, if it is all that they have.

    A snapshot has an editable text in Markdown under both names.
    """
    if not values or not values.keys() <= {"result", "value"}:
        return None
    text, *copies = values.values()
    is_formatted = any(resolve_schema_type(schemas.get(name)).checks_type for name in values)
    if isinstance(text, str) and not is_formatted and copies in ([], [text]):
        return text
    return None


def read_comparison(result: ShownResult | None) -> FieldComparison | None:
    """Return how a result differs from the fields of ``before``, unless a correction has outdated that."""
    if result is None or result.comparison is None or (result.is_outdated and result.is_correctable):
        return None
    return FieldComparison.from_json(result.comparison)


def _render_with_comparison(result: ShownResult, formats: Formats, omit: Collection[str] = ()) -> str:
    text = render_result(result, formats, omit)
    comparison = read_comparison(result)
    if comparison is None:
        return text
    return _join_paragraphs(render_comparison(comparison, formats), text and "**All fields**", text)


def _render_for_airflow(result: ShownResult, formats: Formats) -> str:
    """Return a result for the Airflow UI, which drops HTML and loads every image."""
    if result.markdown and result.value is not None:
        text = str(json.loads(result.value))
        if is_unsafe_in_airflow(text):
            return rendering.render_value(text, formats, layout=Layout.MESSAGE)
    return _render_with_comparison(result, formats)


def list_computed_fields(result: ShownResult) -> set[str]:
    """Return the top-level fields that the result's model calculates."""
    fields = json.loads(result.types).get("properties", {})
    return {key for key, schema in fields.items() if schema.get("readOnly")}


def get_description(state: RequestState) -> str:
    """Return the request's body, unless that is only its result."""
    result = state.result
    if result is None or result.is_private:
        return state.question.body or ""
    return result.notice


def mask_body(body: str | None, result: ShownResult | None) -> str | None:
    """Return a question's body with the masks of its result. A text result is its own body, unmasked."""
    if not body or result is None or result.is_private:
        return body
    proposed = json.loads(result.proposed_value or result.value or "null")
    if isinstance(proposed, dict) and proposed.keys() == {"value"}:  # A text that can be corrected.
        proposed = proposed["value"]
    if isinstance(proposed, str) and MASK in proposed:
        return _join_paragraphs(result.notice, proposed)
    return body


def describe_row_counts(table: ShownTable, formats: Formats = ENGLISH) -> str:
    """Summarize a table, as in ``1,998 rows (2,000 proposed)``."""
    rows = format_row_count(table.released_rows, formats)
    notes = []
    if table.rows != table.released_rows:
        notes.append(f"{format_count(table.rows, formats)} proposed")
    if table.before:
        kinds = ("changed", "added", "removed")
        notes += [f"{format_count(table.differences.get(kind, 0), formats)} {kind}" for kind in kinds]
    return f"{rows} ({', '.join(notes)})" if notes else rows


def _render_table_summary(table: ShownTable | None, *, with_rows: bool) -> str:
    if table is None:
        return ""
    changes = [escape_markdown(change) for change in table.changes]
    if omitted_count := table.change_count - len(table.changes):
        changes.append(f"and {omitted_count:,} more")
    heading = f"**{describe_row_counts(table)}**"
    if table.field:
        heading = f"**{escape_markdown(table.label)}:** {describe_row_counts(table)}"
    # The HITL row is not written again after the deciding vote, which can correct the sums.
    sum_lines = [] if with_rows else describe_sums(parse_sums(table.sums), ENGLISH)
    parts = [heading, *map(escape_markdown, sum_lines), "\n".join(f"- {line}" for line in changes)]
    if with_rows and table.preview_rows < table.released_rows:
        parts.append(f"**Only the first {table.preview_rows} rows are shown here.** {ROWS_ADVICE}")
    if with_rows:
        parts.append(table.preview)
    return _join_paragraphs(*parts)


def _render_file_list(files: Sequence[File], *, with_hashes: bool) -> str:
    if not files:
        return ""
    lines = ["**Files**\n"]
    for file in files:
        details = file.readable_size
        if with_hashes:
            details += f", SHA-256 `{file.sha256}`"
        lines.append(f"- {escape_markdown(reveal_invisible(file.name))} ({details})")
    return "\n".join(lines)


def render_full_body(state: RequestState, formats: Formats = ENGLISH) -> str | None:
    """Return the body, the result and the attachments, for the HITL row and the inbox."""
    files = _render_file_list(state.attachments, with_hashes=True)
    if state.result is None:
        if not files:
            return state.question.body
        return _join_paragraphs(state.question.body, files)
    parts = (
        _render_for_airflow(state.result, formats),
        _render_table_summary(state.table, with_rows=True),
        files,
    )
    return _join_body_and_result(get_description(state), _join_paragraphs(*parts))


def _join_body_and_result(body: str, result: str) -> str:
    if not body:
        return result
    if _may_swallow_result(body):
        return f"{_RESULT_HEADING.lstrip()}{result}{_DESCRIPTION_HEADING}{body}"
    return f"{body}{_RESULT_HEADING}{result}"


def _may_swallow_result(body: str) -> bool:
    """Return whether a body may have an unclosed comment or code block, which would hide what follows it."""
    return any(mark in body for mark in ("<", "```", "~~~"))


def extract_description(row_body: str, result: ShownResult, form_values: Mapping[str, Any]) -> str:
    """Return the body of a HITL row without its result.

    :param result: The result after the last correction.
    :param form_values: The row's form, which has the values before that correction.
    """
    if not result.is_private:
        return result.notice
    body = upgrade_row_body(row_body)
    # Both parts can have such headings of their own, so those of the result are skipped.
    result_text = f"\n\n{_render_uncorrected_result(result, form_values)}"
    if body.startswith(_RESULT_HEADING.lstrip()) and _DESCRIPTION_HEADING in body:
        description = body.split(_DESCRIPTION_HEADING, result_text.count(_DESCRIPTION_HEADING) + 1)[-1]
        if _may_swallow_result(description):
            return description
    heading = re.compile(f"(?={_RESULT_HEADING})")  # Two headings in a row share their blank line.
    starts = [match.start() for match in heading.finditer(body)]
    if not starts:
        return ""
    own_heading_count = max(len(starts) - len(heading.findall(result_text)) - 1, 0)
    return body[: starts[own_heading_count]]


def _render_uncorrected_result(result: ShownResult, form_values: Mapping[str, Any]) -> str:
    if result.markdown:
        value = form_values.get("value")
    else:
        value, _ = split_into_fields(result, {})
        value |= {key: form_values.get(to_field_name(key)) for key in result.edited}
    return _render_for_airflow(ShownResult(value=json.dumps(value), markdown=result.markdown), ENGLISH)


def upgrade_row_body(body: str) -> str:
    """Return the body of a Handoff task's HITL row as this release would have written it."""
    return _EARLIER_TALLY.sub("", body).replace(_EARLIER_ROWS_ADVICE, ROWS_ADVICE)


def render_corrected_body(description: str, result: ShownResult) -> str:
    """Return what replaces the body of a HITL row whose result the deciding answer has corrected."""
    if result.is_outdated:
        text = "The result was corrected. Handoff's request page has the released values."
    elif result.table:
        advice = "The result was corrected. Handoff's request page has the released rows."
        text = _join_paragraphs(advice, _render_with_comparison(result, ENGLISH))
    else:
        text = _render_for_airflow(result, ENGLISH)
    return _join_body_and_result(description, text)


def render_message_body(state: RequestState) -> str:
    """Return the body for emails and chat messages, which list the form's values separately."""
    result_text = ""
    if state.result is not None and not is_hidden_from_messages(state):
        form_keys = list_keys_shown_as_form_values(state)
        result_text = _render_with_comparison(state.result, MESSAGE_FORMATS, form_keys)
    return _join_paragraphs(get_description(state), result_text, render_table_and_files(state))


def render_shared_body(state: RequestState) -> str:
    """Return the body for a shared channel, which gets no value that approvers can correct."""
    result = state.result
    if result is None or is_hidden_from_messages(state):
        return render_message_body(state)
    if not result.is_correctable:
        result_text = _render_with_comparison(result, MESSAGE_FORMATS)
    else:
        result_text = "" if result.markdown else render_result(result, MESSAGE_FORMATS, result.edited)
    table = result.table
    if table and table.editable:
        table = table.model_copy(update={"changes": (), "change_count": 0})
    summary = _render_table_summary(table, with_rows=False)
    files = _render_file_list(state.attachments, with_hashes=False)
    return _join_paragraphs(get_description(state), result_text, summary, files)


def render_table_and_files(state: RequestState) -> str:
    """Return what messages show instead of the table and the attachments."""
    files = _render_file_list(state.attachments, with_hashes=False)
    if is_hidden_from_messages(state):
        return files
    return _join_paragraphs(_render_table_summary(state.table, with_rows=False), files)


def list_keys_shown_as_form_values(state: RequestState) -> tuple[str, ...]:
    """Return the keys of the result that messages show as form values, and not in the body."""
    result = state.result
    if result and result.in_form == result.edited and state.question.body is None:
        return result.edited
    return ()


def is_hidden_from_messages(state: RequestState) -> bool:
    """Return whether the request has a result that messages do not show."""
    return state.result is not None and (state.result.is_private or state.result.value is None)


def get_correction_field_names(state: RequestState) -> set[str]:
    """Return the names of the form fields that correct the result."""
    if state.result is None:
        return set()
    names = {to_field_name(key) for key in state.result.edited}
    if state.table:
        names.update(name for name in PATCH_FIELDS if name in state.question.form)
    return names


def list_oversized_fields(state: RequestState) -> set[str]:
    """Return the form fields whose list is too large for any answer, and which the result shows instead."""
    if state.result is None or state.result.value is None:
        return set()
    values = {name: state.question.form[name].value for name in map(to_field_name, state.result.edited)}
    lists = {
        name: json.dumps(value, ensure_ascii=False)
        for name, value in values.items()
        if isinstance(value, list)
    }
    return {name for name, text in lists.items() if len(text.encode(errors="replace")) > MAX_INPUT_BYTES}


def split_into_fields(
    result: ShownResult, corrections: Mapping[str, Any]
) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the value and the schema of each field. Any other result is one field named ``result``.

    :param corrections: Changed form values. Calculated fields are then omitted, because they are outdated.
    """
    if result.value is None:
        return {}, {}
    value = json.loads(result.value)
    schema = json.loads(result.types)
    if not isinstance(value, dict) or not (value or result.table):
        return {"result": value}, {"result": schema}
    changed = {
        key: corrections[to_field_name(key)] for key in result.edited if to_field_name(key) in corrections
    }
    is_patched = result.table is not None and not corrections.keys().isdisjoint(PATCH_FIELDS)
    outdated = list_computed_fields(result) if changed or is_patched else ()
    values = {key: item for key, item in (value | changed).items() if key not in outdated}
    return values, schema.get("properties", {})
