"""The sums of a whole table, with the order and the decimal places in which every channel shows them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from airflow_handoff.hitl.presentation.table_sums import MAX_DESCRIBED_GROUPS, MAX_GROUPS, TableSum
from airflow_handoff.hitl.presentation.text import build_natural_sort_key
from airflow_handoff.hitl.tables.amounts import plan_sums
from airflow_handoff.hitl.tables.review import Row, TableReview
from airflow_handoff.hitl.tables.sums import AmountColumn, SumGroup, describe_skipped, sum_column


def sum_released_table(review: TableReview) -> list[TableSum]:
    """Sum the rows that the table's own patch releases."""
    columns = plan_sums(review).summed
    places = choose_places(columns, count_table_places(columns, review), review.patch.changes.values())
    table_sums = []
    for column in columns:
        _, by_group, skipped = sum_column(column, review.released.values())
        amounts = [(by_group[group], text) for group, text in describe_groups(by_group, review.labels)]
        limit = MAX_DESCRIBED_GROUPS if any(group.cells for group in by_group) else MAX_GROUPS
        if amounts or skipped:
            table_sums.append(
                TableSum(
                    review.labels[column.name],
                    tuple(amounts[:limit]),
                    places[column.name],
                    omitted=len(amounts[limit:]),
                    note=describe_skipped(skipped),
                )
            )
    return table_sums


def describe_groups(groups: Iterable[SumGroup], labels: Mapping[str, str]) -> list[tuple[SumGroup, str]]:
    """Return each group with its description, in alphabetical order."""
    described_groups = [(group, group.describe(labels)) for group in groups]
    return sorted(described_groups, key=lambda pair: build_natural_sort_key(pair[1]))


def count_table_places(columns: Sequence[AmountColumn], review: TableReview) -> dict[str, int]:
    """Return the decimal places of the longest amount in each column, without any corrections."""
    rows = [*review.proposed.values(), *(review.before or {}).values()]
    return {column.name: _count_column_places(column, rows) for column in columns}


def choose_places(
    columns: Sequence[AmountColumn], table_places: Mapping[str, int], corrections: Iterable[Row]
) -> dict[str, int]:
    """Return the decimal places of each sum: those of the longest amount, or correction, in its currency."""
    corrected_cells = list(corrections)
    places = {
        column.name: max(table_places[column.name], _count_column_places(column, corrected_cells))
        for column in columns
    }

    def is_comparable(column: AmountColumn, other: AmountColumn) -> bool:
        # Without a currency, whole numbers may be quantities.
        return column.currency_column == other.currency_column and bool(
            column.currency_column or places[column.name]
        )

    return {
        column.name: max((places[other.name] for other in columns if is_comparable(column, other)), default=0)
        for column in columns
    }


def _count_column_places(column: AmountColumn, rows: Iterable[Row]) -> int:
    amounts = map(column.read_amount, rows)
    return max([0, *(-int(amount.as_tuple().exponent) for amount in amounts if amount is not None)])
