"""Check the requests that releases before 0.4 opened. They did not compare a result with its XCom.

This module can go when pending requests of 0.3 no longer need to be supported.
"""

from __future__ import annotations

import json

from airflow_handoff._results import display, keys, masking
from airflow_handoff._results.comparison import find_first_mismatch
from airflow_handoff._results.pending import PendingResult
from airflow_handoff._results.values import is_frame, to_jsonable
from airflow_handoff.hitl.fields.numbers import DecimalNumber
from airflow_handoff.hitl.state import RequestState


def matches_shown_result(state: RequestState, pending: PendingResult) -> bool:
    """Return whether the stored result has the values that the request shows, under the same names."""
    if any(keys.resolve_key(pending.result, name) != name for name in pending.fields):
        # Before 0.4, the form showed the model's default for an aliased field, and not the result's value.
        return False
    if pending.table and pending.review:
        rows = pending.table.rows
        if any(rows.resolve_column_name(name) != name for name in pending.review.table.editable):
            return False
        stored_json = to_jsonable(rows.value, round_trip=True)
        if not _values_agree(list(pending.review.proposed.values()), stored_json):
            return False
    shown_result = state.result
    is_corrected = any(vote.changed for vote in (*state.earlier, *state.votes))
    if shown_result is None or shown_result.value is None or is_corrected:
        return True  # The request has no copy of the original result to compare.
    if shown_result.table and shown_result.table.field is None:
        return True  # The result consists of the rows that were compared above.
    parts = (pending.result, *keys.get_field_values(pending.result).values())
    if any(map(is_frame, parts)):
        return True  # Before 0.4, a DataFrame was shown by column, so its JSON cannot be compared.
    table_field = shown_result.table.field if shown_result.table else None
    stored_json = display.to_jsonable_without(pending.result, table_field, round_trip=True)
    is_edited_as_whole = pending.fields and not display.has_form_field_per_key(pending.result, pending.fields)
    if is_edited_as_whole and not shown_result.markdown:
        stored_json = {display.VALUE_FIELD: stored_json}
    return _values_agree(json.loads(shown_result.value), stored_json)


def _values_agree(shown_json: object, stored_json: object) -> bool:
    """Compare JSON values. *shown_json* also has computed fields and masks."""
    if shown_json == stored_json:
        return True
    if isinstance(shown_json, dict) and isinstance(stored_json, dict):
        return all(
            key in shown_json and _values_agree(shown_json[key], value) for key, value in stored_json.items()
        )
    if isinstance(shown_json, list) and isinstance(stored_json, list):
        if len(shown_json) != len(stored_json):
            return False
        # A set becomes a list whose order differs between processes.
        is_same_set = sorted(map(str, shown_json)) == sorted(map(str, stored_json))
        return is_same_set or all(map(_values_agree, shown_json, stored_json))
    is_same_number = DecimalNumber(schema={}).are_equal(shown_json, stored_json)
    if masking.is_masked(shown_json) or is_same_number:
        return True
    return find_first_mismatch(shown_json, stored_json) is None
