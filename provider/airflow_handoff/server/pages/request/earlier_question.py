"""The question that an answer in a timeline was given to, if the page shows another one."""

from __future__ import annotations

from typing import NamedTuple

from airflow_handoff._schema import entries
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.server.services.audit import snapshots


class EarlierQuestion(NamedTuple):
    """A question as the audit log has it. *body* and *shown_values* are Markdown."""

    subject: str
    body: str
    shown_values: str
    is_truncated: bool


def describe_question(
    answer: entries.Decision, formats: Formats, *, shows_input: bool
) -> EarlierQuestion | None:
    """Describe the question of an answer.

    :param shows_input: Whether the reader may see what that user has entered, which the values include.
    """
    snapshot = snapshots.get_entry_snapshot(answer)
    if snapshot is None:
        return None
    values = snapshots.render_values_as_markdown(snapshot, formats) if shows_input else ""
    return EarlierQuestion(snapshot.subject, snapshots.get_description(snapshot), values, snapshot.truncated)
