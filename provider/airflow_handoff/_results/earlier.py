"""Check the requests that releases before 0.4 opened. They did not compare a result with its XCom.

This module can go when pending requests of 0.3 no longer need to be supported.
"""

from __future__ import annotations

import json
from typing import Any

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
        stored = display.json_without(rows.value, None, round_trip=True)
        if not _agrees(list(pending.review.proposed.values()), stored):
            return False
    known = state.result
    is_corrected = any(vote.changed for vote in (*state.earlier, *state.votes))
    if known is None or known.value is None or is_corrected or (known.table and known.table.field is None):
        return True
    if any(map(is_frame, (pending.result, *keys.fields_of(pending.result).values()))):
        return True  # It was shown by column.
    stored = display.json_without(pending.result, known.table.field if known.table else None, round_trip=True)
    if (
        pending.fields
        and not known.markdown
        and not display.is_edited_by_field(pending.result, pending.fields)
    ):
        stored = {display.VALUE_FIELD: stored}
    return _agrees(json.loads(known.value), stored)


def _agrees(shown: Any, stored: Any) -> bool:
    """Compare JSON values. *shown* also has computed fields and masks."""
    if shown == stored:
        return True
    if isinstance(shown, dict) and isinstance(stored, dict):
        return all(key in shown and _agrees(shown[key], value) for key, value in stored.items())
    if isinstance(shown, list) and isinstance(stored, list):
        if len(shown) != len(stored):
            return False
        is_same_set = sorted(map(str, shown)) == sorted(map(str, stored))
        return is_same_set or all(map(_agrees, shown, stored))
    if masking.is_masked(shown) or DecimalNumber({}).same(shown, stored):
        return True
    return first_difference(shown, stored) is None
