"""Format the sums of ``hitl/tables/sums.py`` for pages, and cache what they need from each row."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from decimal import Decimal
from typing import NamedTuple

from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.fields.numbers import format_number
from airflow_handoff.hitl.tables import totals
from airflow_handoff.hitl.tables.amounts import SumPlan, plan_sums
from airflow_handoff.hitl.tables.review import Row
from airflow_handoff.hitl.tables.sums import EXACT, Sum, SumGroup, add_amounts, describe_skipped
from airflow_handoff.server.pages.table import values
from airflow_handoff.server.pages.table.index import PatchedRows, TableIndex


class FormattedSum(NamedTuple):
    """A :class:`Sum` to render.

    :param by_group: For each group, the text that follows its number, and that number.
    """

    label: str
    by_group: list[tuple[str, str]]
    note: str


class Comparison(NamedTuple):
    """A line of the summary: one sum as it was requested, before the user's changes, and after them."""

    label: str
    requested: str
    before: str
    after: str
    difference: str


def get_plan(index: TableIndex) -> SumPlan:
    """Return the amounts of a table."""
    return index.compute_once("sum plan", lambda: plan_sums(index.review))


def sum_released_rows(rows: PatchedRows, positions: Iterable[int]) -> list[Sum]:
    """Sum what an approval releases of these rows. An excluded row counts as it is in ``before``."""
    keys = rows.index.keys
    review = rows.review
    excluded = rows.patch.excluded
    before = review.before or {}
    kept_positions: list[int] = []
    restored_rows: list[Row] = []
    for position in positions:
        key = keys[position]
        if key not in excluded and key in review.proposed:
            kept_positions.append(position)
        elif key in excluded and key in before:
            restored_rows.append(before[key])
    return sum_rows(rows, kept_positions, restored_rows)


def sum_rows(rows: PatchedRows, positions: Sequence[int], extra_rows: Sequence[Row] = ()) -> list[Sum]:
    """Sum the rows at these positions, and *extra_rows*."""
    sums = []
    for column in get_plan(rows.index).summed:
        groups = rows.map_rows(("groups", column.currency_column, column.group_columns), column.read_group)
        amounts = rows.map_rows(("amounts", column.name), column.read_amount)
        pairs = [(groups[position], amounts[position]) for position in positions]
        pairs += [(column.read_group(row), column.read_amount(row)) for row in extra_rows]
        sums.append(add_amounts(column, pairs))
    return sums


def format_sums(rows: PatchedRows, sums: Iterable[Sum], formats: Formats) -> list[FormattedSum]:
    """Format sums of some of these rows for reading."""
    index = rows.index
    places = _count_places([rows])
    formatted_sums = []
    for column, by_group, skipped in sums:
        texts = [
            (description, format_number(by_group[group], formats, places=places[column]))
            for group, description in totals.describe_groups(by_group, index.review.labels)
        ]
        if texts or skipped:
            formatted_sums.append(FormattedSum(index.review.labels[column], texts, describe_skipped(skipped)))
    return formatted_sums


def compare_sums(
    requested: PatchedRows, before: PatchedRows, after: PatchedRows, formats: Formats
) -> list[Comparison]:
    """Return the sums of all released rows in three versions of a table."""
    index = after.index
    places = _count_places([before, after])
    lines = []
    versions = [sum_released_rows(rows, range(len(index.keys))) for rows in (requested, before, after)]
    for sums in zip(*versions, strict=True):
        column = sums[0].column
        groups = dict.fromkeys(group for version in sums for group in version.by_group)
        for group, description in totals.describe_groups(groups, index.review.labels):
            numbers = [version.by_group.get(group, Decimal(0)) for version in sums]
            change = EXACT.subtract(numbers[2], numbers[1])
            difference = format_number(change, formats, places=places[column])
            if change > 0:
                difference = f"+{difference}"
            label = ", ".join(filter(None, (index.review.labels[column], description)))
            requested_text, before_text, after_text = (
                format_number(number, formats, places=places[column]) for number in numbers
            )
            lines.append(Comparison(label, requested_text, before_text, after_text, difference))
    return lines


def explain_withheld_sums(index: TableIndex) -> list[str]:
    """Return a sentence for each sum that the Dag asks for, but that could be wrong."""
    labels = index.review.labels
    withheld = get_plan(index).withheld
    return [f"There is no sum for {labels[name]}, because {reason}." for name, reason in withheld.items()]


def list_calculated_sums(index: TableIndex) -> list[str]:
    """Return the labels of the summed columns whose values the task calculates from other columns."""
    review = index.review
    names = [column.name for column in get_plan(index).summed]
    return [review.labels[name] for name in names if review.columns[name].schema.get("readOnly")]


def list_amount_columns(index: TableIndex) -> list[str]:
    """Return the columns that :func:`format_row_amounts` shows."""
    amounts = get_plan(index).amounts
    return [name for column in amounts for name in (column.name, column.currency_column) if name is not None]


def format_row_amounts(index: TableIndex, row: Row, formats: Formats) -> str:
    """Describe the amounts of one row, such as ``1,250.50 EUR``."""
    review = index.review
    amounts = get_plan(index).amounts
    texts = []
    for column in amounts:
        if values.is_empty(row.get(column.name)):
            continue
        text = review.format_cell(column.name, row[column.name], formats)
        if len(amounts) > 1:
            text = f"{review.labels[column.name]} {text}"
        currency = SumGroup(column.read_group(row).currency).describe(review.labels)
        texts.append(f"{text} {currency}".strip())
    return ", ".join(texts)


def _count_places(versions: Sequence[PatchedRows]) -> dict[str, int]:
    """Return the decimal places of each sum."""
    index = versions[0].index
    columns = get_plan(index).summed
    table_places = index.compute_once("places", lambda: totals.count_table_places(columns, index.review))
    corrections = [cells for version in versions for cells in version.patch.changes.values()]
    return totals.choose_places(columns, table_places, corrections)
