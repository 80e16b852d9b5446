"""The body, the result and the submitted values on the request page. May block on the database."""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from airflow_handoff._schema import entries
from airflow_handoff.hitl import KEEP_TOTALS_KEY, PATCH_FIELDS
from airflow_handoff.hitl.fields import Formats, display, rendering, resolve_schema_type
from airflow_handoff.hitl.fields.containers import ListType, Record
from airflow_handoff.hitl.fields.rendering import Layout
from airflow_handoff.hitl.files import File
from airflow_handoff.hitl.presentation import result
from airflow_handoff.hitl.presentation.field_changes import BEFORE_FILE_NAME, FieldChange, format_difference
from airflow_handoff.hitl.presentation.markdown import MAX_CHARS
from airflow_handoff.hitl.presentation.prose import Prose
from airflow_handoff.hitl.presentation.status import Status
from airflow_handoff.hitl.question import APPROVE, COMMENT, FINAL_KEY, FormField, to_field_name
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.state import RequestState, ShownResult, ShownTable
from airflow_handoff.hitl.tables.review import Patch
from airflow_handoff.server.pages.html import render_markdown
from airflow_handoff.server.pages.request.controls import Form, TableControl
from airflow_handoff.server.services.audit import reading, snapshots
from airflow_handoff.server.services.audit.outcomes import read_outcomes
from airflow_handoff.server.services.final_corrections import parse_recorded_result
from airflow_handoff.server.services.request import RequestStatus, StoredRequest

#: The HITL row of a closed request has a body and a result.
_MAX_ROW_CHARS = 3 * MAX_CHARS


class RequestFiles(NamedTuple):
    """The files of a request, and the patch of its table unless that is the one in the table's own file.

    :param attachments: The files that the Dag has attached, followed by those that users have uploaded.
    """

    table: ShownTable | None = None
    attachments: Sequence[File] = ()
    patch: Patch | None = None


class Comparison(NamedTuple):
    """How a result differs from its ``before``."""

    changes: Sequence[FieldChange]
    omission: str


@dataclass(frozen=True, kw_only=True)
class Content:
    """The parts of a request, apart from a table under review.

    :param body: The description, as HTML.
    :param released: The parts of the result that the form lacks, as HTML.
    :param submitted: The values of an answered form, as HTML.
    :param is_current: Whether no correction can have outdated the description.
    :param repeats_inputs: Whether a text is shown beside its input.
    :param too_long: The fields that are too large to correct.
    :param calculated: The calculated cells of each editable list, by field and label.
    :param recalculated: Whether a correction changes other values.
    :param totals: The calculated fields beside a table, which a change to its rows outdates.
    """

    body: str = ""
    released: str = ""
    submitted: str = ""
    comparison: Comparison | None = None
    is_current: bool = False
    truncated: bool = False
    has_lone_text: bool = False
    repeats_inputs: bool = False
    too_long: Collection[str] = ()
    calculated: Mapping[str, Mapping[str, Sequence[str]]] = field(default_factory=dict)
    recalculated: bool = False
    totals: str = ""


def read_request_files(request: StoredRequest) -> RequestFiles:
    """Return the files of a pending request from its state, and those of a closed one from the audit log."""
    state = request.state
    row = request.record.row
    if state is None:
        snapshot = _read_outcome_snapshot(request)
        if snapshot is None:
            return RequestFiles(table=None, attachments=request.list_uploads())
        table = snapshots.to_shown_table(snapshot.table) if snapshot.table else None
        return RequestFiles(table, [snapshots.from_stored_file(file) for file in snapshot.attachments])
    values = get_default_values(state.question.form)
    if row and row.responded_at and APPROVE in row.chosen_options:
        values = dict(request.build_masker()(values | row.params_input))
    return RequestFiles(
        state.table, [*state.attachments, *request.list_uploads()], Patch.from_form_values(values)
    )


def build_content(request: StoredRequest, status: Status, formats: Formats, *, has_table: bool) -> Content:
    """Return the HTML of each part, apart from a table under review."""
    state = request.state
    row = request.record.row
    form = request.question.form
    if row is None:
        return Content()
    is_pending = status.kind == "pending"
    values = dict(get_default_values(form))
    if status.kind != "closed":
        values.update(row.params_input)
    values.pop(COMMENT, None)
    values.pop(FINAL_KEY, None)
    values.pop(KEEP_TOTALS_KEY, None)
    listed_values = {
        name: value for name, value in values.items() if not (has_table and name in PATCH_FIELDS)
    }
    submitted = ""
    if not is_pending:
        masked_values = request.build_masker()(listed_values)
        submitted = render_markdown(
            display.format_as_markdown(form, masked_values, formats, layout=Layout.PAGE)
        )
    if state is not None and state.result is not None:
        shown_result = state.result
        if not is_pending and values != get_default_values(form):
            shown_result = shown_result.model_copy(update={"is_outdated": True})
        return replace(
            _build_result_content(state, shown_result, formats, is_pending=is_pending), submitted=submitted
        )
    if snapshot_content := _build_snapshot_content(request, formats):
        return snapshot_content
    return replace(_build_body_content(request, row.body, is_pending=is_pending), submitted=submitted)


def list_secret_fields(request: StoredRequest) -> list[str]:
    """Return the form fields whose current value has a secret."""
    values = get_default_values(request.question.form)
    masked_values = request.build_masker()(values)
    return [name for name, value in values.items() if value and masked_values[name] != value]


def _build_result_content(
    state: RequestState, shown_result: ShownResult, formats: Formats, *, is_pending: bool
) -> Content:
    calculated_columns = {}
    oversized_fields = set()
    if is_pending:
        calculated_columns = _format_calculated_columns(shown_result, state.question.form, formats)
        oversized_fields = result.list_oversized_fields(state)
    keys_in_form = (
        *shown_result.in_form,
        *(key for key in shown_result.edited if to_field_name(key) in calculated_columns),
    )
    keys_in_form = tuple(key for key in keys_in_form if to_field_name(key) not in oversized_fields)
    totals = ""
    if is_pending and shown_result.table and (computed_keys := result.list_computed_fields(shown_result)):
        other_keys = json.loads(shown_result.value or "{}").keys() - computed_keys
        totals = result.render_result(shown_result, formats, other_keys, layout=Layout.PAGE)
        keys_in_form += tuple(computed_keys)
    return Content(
        totals=render_markdown(totals, limit=None),
        comparison=_build_comparison(shown_result, formats),
        has_lone_text=result.has_lone_text(shown_result),
        repeats_inputs=is_pending and _has_concealed_text(shown_result, state.question.form),
        too_long=oversized_fields,
        calculated=calculated_columns,
        body=render_markdown(result.get_description(state)),
        released=render_markdown(
            result.render_result(shown_result, formats, keys_in_form, layout=Layout.PAGE), limit=None
        ),
        recalculated=is_pending and shown_result.is_correctable and '"readOnly"' in shown_result.types,
        is_current=True,
    )


def _has_concealed_text(shown_result: ShownResult, form: Mapping[str, FormField]) -> bool:
    """Return whether a text is shown beside its input because the input does not show all of it."""
    if shown_result.markdown or shown_result.is_outdated:
        return False
    names = (to_field_name(key) for key in shown_result.edited if key not in shown_result.in_form)
    return any(isinstance(text := form[name].value, str) and Prose(text).has_hidden_chars for name in names)


def _build_comparison(shown_result: ShownResult | None, formats: Formats) -> Comparison | None:
    comparison = result.read_comparison(shown_result)
    if comparison is None:
        return None
    changes = [format_difference(difference, formats) for difference in comparison.differences]
    return Comparison(changes, comparison.describe_omission())


def _build_snapshot_content(request: StoredRequest, formats: Formats) -> Content | None:
    """Return the content of a finished task's request, if the audit log has all of it."""
    snapshot = _read_outcome_snapshot(request)
    if snapshot is None:
        return None
    snapshot = snapshots.load_full_snapshot(request.record, snapshot)
    if snapshot.types is None or snapshot.truncated:
        return None
    submitted = render_markdown(snapshots.render_values_as_markdown(snapshot, formats), limit=None)
    compared_result = None
    if any(file.name == BEFORE_FILE_NAME and not file.uploaded_to for file in snapshot.attachments):
        compared_result = parse_recorded_result(read_outcomes([request]).get(request.record.ti_id))
    return Content(
        body=render_markdown(snapshots.get_description(snapshot)),
        submitted=submitted,
        has_lone_text=snapshots.get_lone_text(snapshot) is not None,
        comparison=_build_comparison(compared_result, formats),
        is_current=True,
    )


def _build_body_content(request: StoredRequest, row_body: str | None, *, is_pending: bool) -> Content:
    state = request.state
    body = request.question.body or ""
    if state and state.callback:
        body = row_body or ""  # It includes the latest progress update.
    limit = MAX_CHARS if is_pending else _MAX_ROW_CHARS
    is_truncated = len(body) > limit
    if state is None and not is_pending:
        body = result.upgrade_row_body(body)
    return Content(body=render_markdown(body, limit), truncated=is_truncated)


def _format_calculated_columns(
    shown_result: ShownResult, form: Mapping[str, FormField], formats: Formats
) -> dict[str, dict[str, list[str]]]:
    """Return the calculated cells of each editable list, by field and label, so that it is shown once."""
    if (
        shown_result.value is None
        or shown_result.is_outdated
        or set(shown_result.edited) <= set(shown_result.in_form)
    ):
        return {}
    value = json.loads(shown_result.value)
    types = json.loads(shown_result.types).get("properties", {})
    cells_by_field = {}
    for key in shown_result.edited:
        name = to_field_name(key)
        kind = resolve_schema_type(types.get(key))
        if not (isinstance(kind, ListType) and isinstance(kind.item_type, Record) and None not in value[key]):
            continue
        columns = {
            column: column_type
            for column, column_type in kind.item_type.members.items()
            if column_type.schema.get("readOnly")
        }
        rows = [{column: cell for column, cell in row.items() if column not in columns} for row in value[key]]
        if _shows_rows(form[name], rows, formats):
            cells_by_field[name] = {
                label: [
                    rendering.format_cell(columns[column], row.get(column), formats) for row in value[key]
                ]
                for column, label in rendering.build_labels(columns).items()
            }
    return cells_by_field


def _shows_rows(form_field: FormField, rows: list[dict[str, Any]], formats: Formats) -> bool:
    """Return whether a field's controls are a table that shows exactly these rows."""
    is_table = isinstance(
        Form({form_field.name: form_field}, formats).controls[form_field.name], TableControl
    )
    nested_cells = [cell for row in rows for cell in row.values() if isinstance(cell, dict | list)]
    return is_table and rows == form_field.value and rendering.fits_control(nested_cells)


def _read_outcome_snapshot(request: StoredRequest) -> entries.Snapshot | None:
    """Return the snapshot of a finished task's request, which includes the last correction."""
    if request.status is not RequestStatus.OVER:
        return None
    for entry in reversed(reading.read_entries_by_kind(request.task_key, entries.Outcome, limit=1000)):
        if entry.details.ti_id == request.record.ti_id:
            return entry.details.question
    return None
