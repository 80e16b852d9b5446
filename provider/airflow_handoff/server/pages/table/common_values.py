"""Name a set of rows by what they have in common, such as their supplier."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence
from typing import NamedTuple

from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.fields.base import to_text
from airflow_handoff.hitl.fields.numbers import format_count
from airflow_handoff.hitl.presentation.text import truncate_at_word
from airflow_handoff.hitl.tables.review import Row
from airflow_handoff.server.pages.table import sums, values
from airflow_handoff.server.pages.table.index import PatchedRows, TableIndex

_MAX_NAMING_VALUES = 3
_MAX_LISTED_VALUES = 5


class MatchedValues(NamedTuple):
    """The values that a text filter or the search has found in one column.

    :param counts: The most frequent values, each with its number of rows.
    :param total: The number of different values.
    """

    label: str
    counts: list[tuple[str, int]]
    total: int


def count_matched_values(
    rows: PatchedRows, positions: Sequence[int], column: str, formats: Formats
) -> MatchedValues:
    """Count the values of a text column in some rows."""
    cells = rows.map_column(column, _read_text)
    counts = Counter(cells[position] for position in positions)
    frequent_values = [
        (truncate_at_word(rows.review.format_cell(column, text, formats), 100), count)
        for text, count in counts.most_common(_MAX_LISTED_VALUES)
    ]
    return MatchedValues(rows.review.labels[column], frequent_values, len(counts))


def _read_text(value: object) -> str | None:
    return None if value is None else to_text(value)


def name_rows(
    index: TableIndex, rows: Sequence[Row], omitted_columns: Collection[str], formats: Formats
) -> str:
    """Return a phrase such as ``of Holm AG`` or ``with Currency CHF``, or an empty string if none fits.

    Several values are counted, as in ``(40 of Holm AG, 1 of Nordwind KG)``.

    :param omitted_columns: The columns that must not name the rows.
    """
    review = index.review
    columns = [name for name in review.columns if name not in (*omitted_columns, *review.table.hidden)]
    ratings = {name: _rate_column(index, rows, name) for name in columns}
    if not any(ratings.values()):
        return ""
    column = max(columns, key=ratings.__getitem__)
    prefix = "of" if column == _find_name_column(index) else f"with {review.labels[column]}"
    counts_by_name = [
        (f"{prefix} {truncate_at_word(review.format_cell(column, cell, formats), 100)}", count)
        for cell, count in Counter(row[column] for row in rows).most_common()
    ]
    if len(counts_by_name) == 1:
        return counts_by_name[0][0]
    return f"({', '.join(f'{format_count(count, formats)} {name}' for name, count in counts_by_name)})"


def _find_name_column(index: TableIndex) -> str | None:
    """Return the first text column, whose values need no label."""
    omitted_columns = {*index.review.table.key_columns, *sums.list_amount_columns(index)}
    return next(
        (name for name, kind in index.contents.items() if kind == "text" and name not in omitted_columns),
        None,
    )


def _rate_column(index: TableIndex, rows: Sequence[Row], column: str) -> float:
    """Return the share of *rows* among all rows with their values, or 0 if those values do not name them."""
    cells = [row.get(column) for row in rows]
    if any(values.is_empty(cell) or values.is_nested(cell) for cell in cells):
        return 0
    distinct_values = list(set(cells))
    if len(distinct_values) > _MAX_NAMING_VALUES or len(distinct_values) == len(rows):
        return 0
    matching_count = sum(row.get(column) in distinct_values for row in index.rows)
    if matching_count == len(index.rows) and len(distinct_values) == 1:
        return 0
    share = len(rows) / max(matching_count, len(rows))
    if column == _find_name_column(index):
        return share
    # Rows share values such as a currency by chance, unless they are most of the rows that have them.
    return share if share > 0.5 else 0
