"""Describe the changes to a table. Rows that one user has changed in the same way form a group."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from airflow_handoff.hitl.fields import Formats, rendering
from airflow_handoff.hitl.fields.numbers import format_row_count
from airflow_handoff.hitl.presentation.text import reveal_invisible, truncate_at_word
from airflow_handoff.hitl.tables.correction import Action, Correction, CorrectionText
from airflow_handoff.hitl.tables.review import Row
from airflow_handoff.server.pages.table import common_values, sums, values
from airflow_handoff.server.pages.table.index import PatchedRows, TableIndex


class Step(NamedTuple):
    """What a user has done to a row.

    :param text: The new value of *column*, or the reason for an exclusion.
    :param undoes: Another approver, whose change this takes back.
    """

    by: str | None
    action: Action
    column: str | None
    text: str
    undoes: str | None


class ChangedRow(NamedTuple):
    """A row of a group.

    :param about: The cells by which users recognize it.
    """

    key: str
    name: str
    about: str
    amount: str
    cell: CorrectionText | None


@dataclass
class ChangeGroup:
    """One line of the description. It reads as its author, *verb*, and *subject* or its only row.

    :param earlier_totals: The sums before the change, if they differ from *totals*.
    :param undo: In the summary, the value of the button that undoes the change.
    :param input: In the summary, the name of the input for the reason.
    """

    step: Step
    verb: str
    rows: list[ChangedRow]
    subject: str = ""
    totals: Sequence[sums.FormattedSum] = ()
    earlier_totals: Sequence[sums.FormattedSum] = ()
    undo: str = ""
    input: str = ""

    @property
    def reason(self) -> str:
        """Why the rows are excluded, or were before they were included again."""
        return reveal_invisible(self.step.text) if self.step.column is None else ""


def group_changes(
    corrections: Iterable[Correction], table: PatchedRows, formats: Formats
) -> list[ChangeGroup]:
    """Describe the corrections that have led to *table*, starting with the largest group."""
    steps = defaultdict[Step, list[Correction]](list)
    for correction in corrections:
        if correction.column is None:
            text = correction.reason or ""
        else:
            text = table.review.format_cell(correction.column, correction.after, formats)
        step = Step(correction.by, correction.action, correction.column, text, correction.undoes)
        steps[step].append(correction)
    groups: list[ChangeGroup] = []
    for step, members in steps.items():
        if step.action == "excluded" and not step.text:  # Each of these rows still needs its own reason.
            groups += [_build_group(step, [member], table, formats) for member in members]
        else:
            groups.append(_build_group(step, members, table, formats))
    return sorted(groups, key=lambda group: (-len(group.rows), table.index.positions[group.rows[0].key]))


def _build_group(
    step: Step, members: Sequence[Correction], table: PatchedRows, formats: Formats
) -> ChangeGroup:
    review = table.review
    verb: str = "included" if step.action == "restored" else step.action
    # With ``before``, an exclusion keeps the old row instead of removing an amount.
    excludes_differences = step.column is None and review.before is not None
    if excludes_differences:
        verb += " the change to" if len(members) == 1 else " the changes to"
    group = ChangeGroup(step, verb, [_describe_row(member, table, formats) for member in members])
    if len(members) == 1:
        return group

    rows = [review.get_shown_row(member.key, table.patch) for member in members]
    group.subject = _name_group(group, table.index, rows, formats)
    if excludes_differences:
        _set_difference_totals(group, table, formats)
        return group
    group.totals = _format_row_totals(table, rows, formats)
    if step.column is not None:
        old_rows = [{**row, step.column: member.before} for row, member in zip(rows, members, strict=True)]
        earlier_totals = _format_row_totals(table, old_rows, formats)
        if earlier_totals != group.totals:
            group.earlier_totals = earlier_totals
    return group


def _name_group(group: ChangeGroup, index: TableIndex, rows: Sequence[Row], formats: Formats) -> str:
    column = group.step.column
    omitted_columns = [] if column is None else [column]
    name = common_values.name_rows(index, rows, omitted_columns, formats)
    subject = f"{format_row_count(len(rows), formats)} {name}".strip()
    if column is None:
        return subject
    old_values = {row.cell.before for row in group.rows if row.cell}
    origin = f" from {old_values.pop()}" if len(old_values) == 1 else ""
    return f"{index.review.labels[column]}{origin} to {group.step.text} in {subject}"


def _format_row_totals(table: PatchedRows, rows: Sequence[Row], formats: Formats) -> list[sums.FormattedSum]:
    return sums.format_sums(table, sums.sum_rows(table, [], rows), formats)


def _set_difference_totals(group: ChangeGroup, table: PatchedRows, formats: Formats) -> None:
    """Set the sums of a group that has switched between the proposed rows and those of ``before``."""
    review = table.review
    before = review.before or {}
    keys = [row.key for row in group.rows]
    old_rows = [before[key] for key in keys if key in before]
    new_rows = [review.get_shown_row(key, table.patch) for key in keys if key in review.proposed]
    dropped_rows, kept_rows = old_rows, new_rows
    if group.step.action == "excluded":
        dropped_rows, kept_rows = new_rows, old_rows
    group.earlier_totals = _format_row_totals(table, dropped_rows, formats)
    group.totals = _format_row_totals(table, kept_rows, formats)


def _describe_row(correction: Correction, table: PatchedRows, formats: Formats) -> ChangedRow:
    review = table.review
    key = correction.key
    row = review.get_shown_row(key, table.patch)
    cell = None
    if correction.column is not None:
        cell = correction.format_change(formats)._replace(label=review.labels[correction.column])
    amount = sums.format_row_amounts(table.index, row, formats)
    if correction.action == "excluded" and review.before and key in review.before:
        old_amount = sums.format_row_amounts(table.index, review.before[key], formats)
        amount = f"keeps {old_amount}" if old_amount else ""
    return ChangedRow(
        key, review.format_row_name(key, formats), _summarize_row(table.index, row, formats), amount, cell
    )


def _summarize_row(index: TableIndex, row: Row, formats: Formats) -> str:
    """Return the first two cells of a row apart from its key and its amounts, by which users recognize it."""
    review = index.review
    omitted_columns = {*review.table.key_columns, *review.table.hidden, *sums.list_amount_columns(index)}
    texts: list[str] = []
    for name in review.columns:
        if len(texts) < 2 and name not in omitted_columns and not values.is_empty(row.get(name)):
            texts.append(
                truncate_at_word(rendering.format_in_line(review.columns[name], row[name], formats), 40)
            )
    return " · ".join(texts)
