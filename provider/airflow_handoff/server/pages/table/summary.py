"""The summary of a user's own changes before they count."""

from __future__ import annotations

import functools
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from airflow_handoff.hitl import KEEP_TOTALS_KEY
from airflow_handoff.hitl.fields import display
from airflow_handoff.hitl.question import FINAL_KEY, Respondent
from airflow_handoff.hitl.question_parts import get_default_values
from airflow_handoff.hitl.tables import stated_totals
from airflow_handoff.hitl.tables.correction import CorrectionText
from airflow_handoff.hitl.tables.review import Patch
from airflow_handoff.hitl.tables.sums import describe_skipped
from airflow_handoff.server.pages.table import bulk, change_groups, selection, sums, typos
from airflow_handoff.server.pages.table.index import PatchedRows, TableIndex
from airflow_handoff.server.pages.table.sums import Comparison
from airflow_handoff.server.pages.unsent.form_input import FormInput
from airflow_handoff.server.presentation.receipt import describe_released_rows
from airflow_handoff.server.services.answers import totals


@dataclass(kw_only=True)
class TableSummary:
    """A user's changes to the rows and the sums.

    :param released: How many rows an approval releases.
    :param typos: The key, the name and the suspicious text of each row.
    :param reasons: The keys of the rows that each input for a reason belongs to.
    """

    groups: Sequence[change_groups.ChangeGroup] = ()
    released: int = 0
    approved_rows: str = ""
    withheld_sums: Sequence[str] = ()
    sums: Sequence[Comparison] = ()
    skipped: str = ""
    outdated_sums: Sequence[str] = ()
    typos: Sequence[tuple[str, str, str]] = ()
    reasons: Mapping[str, Sequence[str]] = field(default_factory=dict)


class Summary(NamedTuple):
    """An answer before it counts.

    :param cancels: The approvers who are asked again.
    :param hidden: The fields of the form that confirms it.
    """

    option: str
    rejects: bool
    is_final: bool
    requests_changes: bool
    is_changed: bool
    fields: Sequence[CorrectionText]
    table: TableSummary
    totals: Sequence[TotalQuestion]
    cancels: Sequence[str]
    hidden: Sequence[tuple[str, str]]


def build_summary(user_input: FormInput, user: Respondent) -> Summary:
    """Return the content of the summary."""
    state = user_input.request.state
    form = user_input.form
    fields = _describe_field_changes(user_input)
    table = _build_table_summary(user_input, user_input.table) if user_input.table else TableSummary()
    is_changed = bool(fields or table.groups or user_input.draft_result.errors or form.list_errors())
    is_final = FINAL_KEY in user_input.form_data
    cancelled_approvers = []
    if state is not None and is_changed and not user_input.rejects:
        own_vote = state.find_vote(user)
        cancelled_approvers = [
            vote.counts_for.name for vote in state.votes if vote.approved and vote is not own_vote
        ]
    return Summary(
        option=user_input.options[0],
        rejects=user_input.rejects,
        is_final=is_final,
        requests_changes=user_input.rejects and bool(state and state.offers_final_rejection) and not is_final,
        is_changed=is_changed,
        fields=fields,
        table=table,
        totals=[] if user_input.rejects else _list_total_questions(user_input),
        cancels=cancelled_approvers,
        hidden=[*form.to_form_fields(), *selection.list_selection_fields(user_input.form_data)],
    )


class TotalQuestion(NamedTuple):
    """A total that the user must correct or confirm."""

    name: str
    label: str
    problem: str
    is_editable: bool
    is_confirmed: bool


def _list_total_questions(user_input: FormInput) -> list[TotalQuestion]:
    request = user_input.request
    state = request.state
    if state is None:
        return []
    values = user_input.values | user_input.draft_result.patch.to_form_values(state.question.form)
    outdated = totals.find_outdated_totals(request.record, state, values)
    problems = {
        outdated_total.total.name: outdated_total.describe(user_input.form.formats)
        for outdated_total in outdated
    }
    for name in totals.list_totals_from_task(state):
        label = stated_totals.format_total_name(name)
        problems.setdefault(name, f"{label} may no longer equal the sum of the rows")
    confirmed = user_input.form_data.getlist(KEEP_TOTALS_KEY)
    return [
        TotalQuestion(
            name,
            stated_totals.format_total_name(name),
            problem,
            stated_totals.is_editable(name, state),
            name in confirmed,
        )
        for name, problem in problems.items()
    ]


def _describe_field_changes(user_input: FormInput) -> list[CorrectionText]:
    """Describe the user's own corrections. A long text is masked before it is compared."""
    form = user_input.form
    changes = []
    for name, value in get_default_values(form.fields).items():
        describe = functools.partial(
            display.format_changes, form.fields, {name: value}, user_input.values, form.formats
        )
        field_changes = describe()
        if any(change.texts for change in field_changes):
            field_changes = describe(user_input.request.build_masker())
        changes += field_changes
    return changes


def _build_table_summary(user_input: FormInput, table: TableIndex) -> TableSummary:
    """Describe the user's changes to the rows and the sums, and add the inputs for reasons to the draft."""
    patch = user_input.draft_result.patch
    formats = user_input.form.formats
    requested = PatchedRows(table, Patch())
    before = PatchedRows(table, user_input.current_patch)
    after = PatchedRows(table, patch)
    groups = change_groups.group_changes(
        table.review.compare_outcomes(user_input.current_patch, patch), after, formats
    )
    for group in groups:
        if len(group.rows) > 1:
            group.undo = bulk.encode_undo_action(table, group.step.column, [row.key for row in group.rows])
    content = TableSummary(
        groups=groups,
        released=len(table.review.list_released_keys(patch)),
        approved_rows=describe_released_rows(table.review, patch, formats),
    )
    if user_input.rejects:
        return content
    for number, group in enumerate(groups, 1):
        if group.step.action == "excluded":
            group.input = f"why-{number}"
            user_input.draft.reasons[group.input] = [row.key for row in group.rows]
    return replace(
        content,
        withheld_sums=sums.explain_withheld_sums(table),
        sums=sums.compare_sums(requested, before, after, formats),
        skipped=describe_skipped(
            sum(total.skipped for total in sums.sum_released_rows(after, range(len(table.keys))))
        ),
        outdated_sums=sums.list_calculated_sums(table) if user_input.draft.cells else [],
        typos=[
            (key, table.review.format_row_name(key, formats), text)
            for key, text in typos.iter_typo_warnings(table, patch)
        ],
        reasons=user_input.draft.reasons,
    )
