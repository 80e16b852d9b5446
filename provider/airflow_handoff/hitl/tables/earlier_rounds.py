"""The exclusions and corrections of earlier rounds that still apply to the current draft."""

from __future__ import annotations

from typing import Any, NamedTuple

from airflow_handoff.hitl import PATCH_FIELDS
from airflow_handoff.hitl.fields.display import recover_original_values
from airflow_handoff.hitl.presentation.result import get_correction_field_names
from airflow_handoff.hitl.state import RequestState
from airflow_handoff.hitl.tables.correction import Correction, build_form_type, list_patch_corrections
from airflow_handoff.hitl.tables.review import TableReview
from airflow_handoff.hitl.vote_rounds import group_votes_by_round, list_current_votes


class EarlierExclusion(NamedTuple):
    """A row that was still excluded when its round ended.

    :param by: The name of the approver, if it is known.
    """

    key: str
    reason: str
    by: str | None
    round: int


def list_earlier_exclusions(state: RequestState, review: TableReview | None) -> list[EarlierExclusion]:
    """Return the latest exclusion of each row that the current draft does not propose again."""
    exclusions = {}
    for number, votes in enumerate(group_votes_by_round(state)[:-1], 1):
        last_by_key: dict[str, Correction] = {}
        for vote in votes:
            last_by_key |= {step.key: step for step in list_patch_corrections(vote) if step.column is None}
        for key, step in last_by_key.items():
            if step.action == "excluded":
                exclusions[key] = EarlierExclusion(key, step.reason or "", step.by, number)
    return [exclusion for key, exclusion in exclusions.items() if not (review and review.can_exclude(key))]


class EarlierCorrection(NamedTuple):
    """A field or a cell that the current draft has with the value that an approver entered.

    :param key: The row, if it is a cell.
    :param label: The label of the field or the column.
    """

    key: str | None
    label: str
    by: str | None
    round: int


def list_earlier_corrections(state: RequestState, review: TableReview | None) -> list[EarlierCorrection]:
    """Return the latest correction of each field and cell of the result, if the draft has kept it."""
    entered: dict[tuple[str | None, str], tuple[Any, str | None, int]] = {}
    for number, votes in enumerate(group_votes_by_round(state)[:-1], 1):
        for vote in votes:
            by = vote.respondent.name if vote.respondent else None
            entered |= {(None, name): (new, by, number) for name, (_, new) in vote.changed.items()}
            cells = (step for step in list_patch_corrections(vote) if step.column is not None)
            entered |= {(step.key, step.column or ""): (step.after, by, number) for step in cells}
    form = state.question.form
    result_fields = get_correction_field_names(state).difference(PATCH_FIELDS)
    proposed_fields = recover_original_values(form, list_current_votes(state))
    corrections = []
    for (key, name), (value, by, number) in entered.items():
        if key is None and name in result_fields:
            kind, proposed = build_form_type(form).get_member_type(name), proposed_fields.get(name)
        elif review and key is not None and key in review.proposed and name in review.columns:
            kind, proposed = review.columns[name], review.proposed[key].get(name)
        else:
            continue
        if kind.are_equal(proposed, value):
            corrections.append(EarlierCorrection(key, kind.format_label(name), by, number))
    return corrections
