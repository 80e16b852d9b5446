"""Describe what a vote has corrected, for the tally and for Airflow's tab."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Collection, Iterable
from typing import NamedTuple

from airflow_handoff.hitl import PATCH_FIELDS
from airflow_handoff.hitl.approvers import join_with_and
from airflow_handoff.hitl.fields import resolve_field_type
from airflow_handoff.hitl.presentation.result import get_correction_field_names, is_hidden_from_messages
from airflow_handoff.hitl.question import Vote
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.tables.correction import Form, list_patch_corrections

#: The maximum number of corrected fields listed individually.
_MAX_CHANGES = 5
_PLAIN_CONTROLS = ("number", "date", "time", "boolean", "choice")


class CorrectedFields(NamedTuple):
    """The labels of the fields that one user has corrected."""

    user_name: str
    labels: tuple[str, ...]


def list_corrected_fields(
    form: Form, changes: Iterable[tuple[str, Iterable[str]]]
) -> tuple[CorrectedFields, ...]:
    """Group corrections by their author.

    :param changes: For each answer, the name of its user and those of the fields that it has changed.
    """
    labels_by_user: dict[str, list[str]] = {}
    for user_name, names in changes:
        labels_by_user.setdefault(user_name, []).extend(_format_field_label(form, name) for name in names)
    return tuple(
        CorrectedFields(user_name, tuple(dict.fromkeys(labels)))
        for user_name, labels in labels_by_user.items()
        if labels
    )


def _format_field_label(form: Form, name: str) -> str:
    if name in PATCH_FIELDS:
        return "the table"
    return resolve_field_type(form[name]).format_label(name) if name in form else name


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
