"""Describe what a vote has corrected, for the tally."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Collection

from airflow_handoff.hitl import PATCH_FIELDS
from airflow_handoff.hitl.approvers import join_with_and
from airflow_handoff.hitl.fields import resolve_field_type
from airflow_handoff.hitl.presentation.result import get_correction_field_names, is_hidden_from_messages
from airflow_handoff.hitl.question import Vote
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.tables.correction import list_patch_corrections

#: The maximum number of corrected fields listed individually.
_MAX_CHANGES = 5
_PLAIN_CONTROLS = ("number", "date", "time", "boolean", "choice")


def describe_changes(state: RequestState, vote: Vote, secret_fields: Collection[str]) -> str:
    """Describe a vote's corrections: `` with amount 300 instead of 500``."""
    # The sentence is also sent in messages, and text could be a secret.
    hidden = get_correction_field_names(state) if is_hidden_from_messages(state) else ()
    form = state.question.form
    printable_fields = {
        name
        for name in form
        if name not in hidden and resolve_field_type(form[name]).control in _PLAIN_CONTROLS
    }
    changes = []
    for name, (old_value, new_value) in vote.changed.items():
        if state.table and name in PATCH_FIELDS:
            continue
        if name in printable_fields and name not in secret_fields:
            changes.append(f"{name} {_describe_new_value(new_value, old_value)}")
        else:
            changes.append(f"{name} corrected")
    if state.table:
        changes += _describe_row_changes(vote)
    if not changes:
        return ""
    if len(changes) > _MAX_CHANGES:
        changes = [*changes[:_MAX_CHANGES], f"{len(changes) - _MAX_CHANGES} more fields"]
    return f" with {join_with_and(changes)}"


def _describe_row_changes(vote: Vote) -> list[str]:
    """Return phrases such as ``2 rows excluded``."""
    row_actions = dict.fromkeys(
        (correction.action, correction.row) for correction in list_patch_corrections(vote)
    )
    phrases = []
    for action, row_count in Counter(action for action, _ in row_actions).items():
        verb = "corrected" if action == "changed" else action
        noun = "row" if row_count == 1 else "rows"
        phrases.append(f"{row_count:,} {noun} {verb}")
    return phrases


def _describe_new_value(new_value: object, old_value: object) -> str:
    text = json.dumps(new_value, ensure_ascii=False)
    if old_value is not None:
        text += f" instead of {json.dumps(old_value, ensure_ascii=False)}"
    return text
