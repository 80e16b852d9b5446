"""Check the requests that releases before 0.4 opened. They did not compare a result with its XCom.

This module can go when pending requests of 0.3 no longer need to be supported.
"""

from __future__ import annotations

import json

from airflow_handoff._results import display, keys, masking
from airflow_handoff._results.comparison import first_difference
from airflow_handoff._results.pending import PendingResult
from airflow_handoff._results.values import is_frame
from airflow_handoff.hitl.fields.numbers import DecimalNumber
from airflow_handoff.hitl.state import RequestState


def is_as_shown(state: RequestState, pending: PendingResult) -> bool:
    """Return whether the stored result has the values that the request shows, under the same names."""
    if any(keys.key_of(pending.result, name) != name for name in pending.fields):
        return False  # Such a field started with the model's default instead of the result's value.
    if pending.table and pending.review:
        rows = pending.table.rows
        if any(rows.key_of(name) != name for name in pending.review.table.editable):
            return False
        stored_json = display.json_without(rows.value, None, round_trip=True)
        if not _agrees(list(pending.review.proposed.values()), stored_json):
            return False
    shown_result = state.result
    is_corrected = any(vote.changed for vote in (*state.earlier, *state.votes))
    if (
        shown_result is None
        or shown_result.value is None
        or is_corrected
        or (shown_result.table and shown_result.table.field is None)
    ):
        return True
    if any(map(is_frame, (pending.result, *keys.fields_of(pending.result).values()))):
        return True  # It was shown by column.
    table_field = shown_result.table.field if shown_result.table else None
    stored_json = display.json_without(pending.result, table_field, round_trip=True)
    if (
        pending.fields
        and not shown_result.markdown
        and not display.is_edited_by_field(pending.result, pending.fields)
    ):
        stored_json = {display.VALUE_FIELD: stored_json}
    return _agrees(json.loads(shown_result.value), stored_json)


def _agrees(shown_json: object, stored_json: object) -> bool:
    """Compare JSON values. *shown_json* also has computed fields and masks."""
    if shown_json == stored_json:
        return True
    if isinstance(shown_json, dict) and isinstance(stored_json, dict):
        return all(
            key in shown_json and _agrees(shown_json[key], value) for key, value in stored_json.items()
        )
    if isinstance(shown_json, list) and isinstance(stored_json, list):
        if len(shown_json) != len(stored_json):
            return False
        is_same_set = sorted(map(str, shown_json)) == sorted(map(str, stored_json))
        return is_same_set or all(map(_agrees, shown_json, stored_json))
    if masking.is_masked(shown_json) or DecimalNumber({}).same(shown_json, stored_json):
        return True
    return first_difference(shown_json, stored_json) is None
