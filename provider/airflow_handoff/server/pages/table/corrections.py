"""The corrections that approvers have made to a request."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import NamedTuple

from airflow_handoff.compat.masking import CHANGED_SUFFIX, MASK
from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.masking import mask_correction
from airflow_handoff.hitl.presentation.result import has_lone_text
from airflow_handoff.hitl.presentation.text import reveal_invisible
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.tables import authors
from airflow_handoff.hitl.tables.correction import CorrectionText
from airflow_handoff.hitl.tables.earlier_rounds import list_earlier_corrections, list_earlier_exclusions
from airflow_handoff.hitl.tables.review import Patch, TableReview
from airflow_handoff.server.pages.table.change_groups import ChangeGroup, group_changes
from airflow_handoff.server.pages.table.index import PatchedRows
from airflow_handoff.server.pages.unsent.form_input import FormInput
from airflow_handoff.server.presentation.timeline import TimelineEntry


class EarlierChange(NamedTuple):
    """A line of ``_earlier_changes.html``."""

    by: str | None
    verb: str
    name: str
    round: int
    reason: str = ""


class FormCorrection(NamedTuple):
    """A corrected field.

    :param undoes: The approver whose correction it takes back.
    """

    by: str | None
    change: CorrectionText
    undoes: str | None


class PendingCorrections(NamedTuple):
    """The corrections of a pending request.

    :param marked: The IDs of the form's rows that were corrected.
    """

    fields: Sequence[FormCorrection] = ()
    rows: Sequence[ChangeGroup] = ()
    earlier: Sequence[EarlierChange] = ()
    marked: Collection[str | None] = ()


def describe_pending_corrections(user_input: FormInput, user: Respondent) -> PendingCorrections:
    """Return the corrections for the page. An approver who is asked again sees those of others first."""
    state = user_input.request.state
    formats = user_input.form.formats
    if state is None:
        return PendingCorrections()
    mask_values = user_input.request.build_masker()
    form_corrections = [
        *authors.list_form_reversals(state, mask_values),
        *authors.list_form_corrections(state, mask_values),
    ]
    groups = []
    if user_input.table:
        review = user_input.table.review
        table_corrections = [
            *authors.list_table_reversals(state, review),
            *authors.list_table_steps(state, review),
        ]
        if not user_input.shows_typed_secrets:
            table_corrections = [mask_correction(correction, mask_values) for correction in table_corrections]
        groups = group_changes(
            table_corrections, PatchedRows(user_input.table, user_input.current_patch), formats
        )
    voters = (vote.respondent for vote in state.earlier if vote.respondent)
    own_names = {voter.name for voter in voters if voter.is_same_as(user)}
    # The steps of one value stay in their order.
    others_places = {correction.place for correction in form_corrections if correction.by not in own_names}
    form_corrections.sort(key=lambda correction: correction.place not in others_places)
    groups.sort(key=lambda group: group.step.by in own_names)
    return PendingCorrections(
        [
            FormCorrection(correction.by, correction.format_change(formats), correction.undoes)
            for correction in form_corrections
        ],
        groups,
        _describe_earlier_rounds(state, user_input.review, formats),
        {user_input.form.find_row_id(correction.path) for correction in form_corrections},
    )


def _describe_earlier_rounds(
    state: RequestState, review: TableReview | None, formats: Formats
) -> list[EarlierChange]:
    """Describe the changes of earlier rounds that the next task gets too."""

    def name_row(key: str) -> str:
        return review.format_row_name(key, formats) if review else reveal_invisible(key)

    changes = [
        EarlierChange(row.by, "excluded", name_row(row.key), row.round, reveal_invisible(row.reason))
        for row in list_earlier_exclusions(state, review)
    ]
    for correction in list_earlier_corrections(state, review):
        name = correction.label
        if correction.key is not None:
            name = f"{name_row(correction.key)}, {name}"
        elif state.result and has_lone_text(state.result):
            name = "the text"
        changes.append(EarlierChange(correction.by, "corrected", name, correction.round))
    return changes


def name_timeline_rows(
    timeline: Sequence[TimelineEntry], review: TableReview, formats: Formats
) -> list[TimelineEntry]:
    """Write the key of each changed row as the table shows it."""

    def name_row(change: CorrectionText) -> CorrectionText:
        if change.row_key is None:
            return change
        column = change.label.removeprefix(reveal_invisible(change.row_key))
        return change._replace(label=review.format_row_name(change.row_key, formats) + column)

    return [replace(entry, changes=list(map(name_row, entry.changes))) for entry in timeline]


def describe_final_corrections(
    rows: PatchedRows, timeline: Sequence[TimelineEntry], formats: Formats
) -> list[ChangeGroup]:
    """Describe the patch of a request that is not pending. Each change is by the last user who made it."""
    authors_by_change = {
        (change.label, change.after.removesuffix(CHANGED_SUFFIX)): entry.user
        for entry in timeline
        for change in entry.changes
    }
    corrections = []
    for correction in rows.review.compare_outcomes(Patch(), rows.patch):
        change = correction.format_change(formats)
        entered = change.after.removesuffix(CHANGED_SUFFIX)
        # For a masked cell, the timeline has only the mask.
        author = authors_by_change.get((change.label, entered)) or authors_by_change.get((change.label, MASK))
        corrections.append(replace(correction, by=author))
    return group_changes(corrections, rows, formats)
