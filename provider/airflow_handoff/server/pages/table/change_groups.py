"""List the changes to a table for the summary. Rows that were changed in the same way form one group."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.fields.display import Change
from airflow_handoff.hitl.review import Patch, Row
from airflow_handoff.hitl.text import cut
from airflow_handoff.server.pages.table import bulk, sums, values
from airflow_handoff.server.pages.table.index import Rows, TableIndex


class Step(NamedTuple):
    """What was done to a row.

    :param text: The new value of *column*, or the reason for an exclusion.
    """

    action: Literal["changed", "excluded", "included"]
    column: str | None = None
    text: str = ""


@dataclass
class ChangedRow:
    """A row in the summary.

    :param about: The cells by which users recognize it.
    :param step: Its exclusion or inclusion, unless a group has that.
    :param input: The name of the input for its reason.
    """

    key: str
    name: str
    about: str
    amount: str
    cells: list[Change] = field(default_factory=list)
    step: Step | None = None
    input: str = ""


@dataclass
class Group:
    """Several rows with the same change.

    :param label: The heading of the changed column.
    :param undo: The value of the button that undoes the change.
    """

    step: Step
    label: str
    rows: list[ChangedRow]
    totals: list[sums.FormattedSum]
    undo: str
    input: str = ""


def between(before: Patch, after: Rows, formats: Formats) -> tuple[list[Group], list[ChangedRow]]:
    """Return the groups, and the rows with other changes."""
    index = after.index
    review = after.review
    steps = defaultdict[Step, dict[str, Change | None]](dict)
    for change in review.changes(before, after.patch):
        key = change.key
        column = change.column
        if column is not None:
            old, new = (review.text(column, value, formats) for value in (change.before, change.after))
            steps[Step("changed", column, new)][key] = Change(review.labels[column], old, new)
        elif key in after.patch.excluded:
            steps[Step("excluded", text=after.patch.excluded[key])][key] = None
        else:
            steps[Step("included")][key] = None
    groups: list[Group] = []
    singles: dict[str, ChangedRow] = {}
    for step, cells in steps.items():
        # Rows that were excluded one by one each need their own reason.
        if len(cells) > 1 and step != Step("excluded"):
            groups.append(_group(after, step, cells, formats))
            continue
        for key, cell in cells.items():
            row = singles.setdefault(key, _row(after, key, formats))
            if cell is None:
                row.step = step
            else:
                row.cells.append(cell)
    return groups, sorted(singles.values(), key=lambda row: index.positions[row.key])


def _group(table: Rows, step: Step, cells: dict[str, Change | None], formats: Formats) -> Group:
    index = table.index
    rows = [_row(table, key, formats, cell) for key, cell in cells.items()]
    # With ``before``, excluding a row does not remove its amount.
    has_sums = step.column is None and table.review.before is None
    totals = sums.sum_rows(table, [index.positions[key] for key in cells]) if has_sums else []
    label = table.review.labels[step.column] if step.column else ""
    return Group(
        step,
        label,
        rows,
        sums.format_sums(index, totals, formats),
        bulk.undo_button(index, step.column, cells),
    )


def _row(table: Rows, key: str, formats: Formats, cell: Change | None = None) -> ChangedRow:
    row = table.review.row(key, table.patch)
    amount = sums.format_row_amounts(table.index, row, formats)
    return ChangedRow(
        key, table.review.name(key), about(table.index, row, formats, 2), amount, [cell] if cell else []
    )


def about(index: TableIndex, row: Row, formats: Formats, most: int) -> str:
    """Return the first cells of a row apart from its key and its amounts, by which users recognize it."""
    review = index.review
    omitted = {*review.table.key_columns, *sums.list_amount_columns(index)}
    texts: list[str] = []
    for name in review.columns:
        if len(texts) < most and name not in omitted and not values.is_empty(row.get(name)):
            texts.append(cut(review.text(name, row[name], formats), 40))
    return " · ".join(texts)
