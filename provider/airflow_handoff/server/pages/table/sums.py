"""Add up the amounts of a table exactly, and separately for each currency."""

from __future__ import annotations

import decimal
from collections import defaultdict
from collections.abc import Iterable, Sequence
from decimal import Decimal
from typing import Any, NamedTuple

from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.fields.base import to_json
from airflow_handoff.hitl.fields.numbers import format_number
from airflow_handoff.hitl.review import Row
from airflow_handoff.server.pages.table import amounts, values
from airflow_handoff.server.pages.table.index import Rows, TableIndex

#: Addition in this context never rounds.
_EXACT = decimal.Context(prec=decimal.MAX_PREC, Emax=decimal.MAX_EMAX, Emin=decimal.MIN_EMIN)


class Sum(NamedTuple):
    """The sums of one column.

    :param by_group: The sum for each currency or other group. Without groups, its only key is empty.
    :param skipped: The number of cells that are neither empty nor a number.
    """

    column: str
    by_group: dict[str, Decimal]
    skipped: int


class Shown(NamedTuple):
    """A :class:`Sum` to render."""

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


def released(rows: Rows, positions: Iterable[int]) -> list[Sum]:
    """Sum what an approval releases of these rows. An excluded row counts as it is in ``before``."""
    keys = rows.index.keys
    review = rows.review
    excluded = rows.patch.excluded
    before = review.before or {}
    kept: list[int] = []
    restored: list[Row] = []
    for position in positions:
        key = keys[position]
        if key not in excluded and key in review.proposed:
            kept.append(position)
        elif key in excluded and key in before:
            restored.append(before[key])
    return of(rows, kept, restored)


def of(rows: Rows, positions: Sequence[int], more: Sequence[Row] = ()) -> list[Sum]:
    """Sum the rows at these positions, and *more*."""
    chosen = amounts.of(rows.index)
    if not chosen.is_summed:
        return []
    labels: dict[str, str] = {}

    def group_of(row: Row) -> str:
        identity = to_json([row.get(name) for name in chosen.groups])
        if identity not in labels:
            labels[identity] = _group(rows.index, row)
        return labels[identity]

    groups = rows.derived("group", group_of)
    found = []
    for column in chosen.columns:
        cells = rows.column(column, _addend)
        pairs = [(groups[position], cells[position]) for position in positions]
        pairs += [(group_of(row), _addend(row.get(column))) for row in more]
        by_group = defaultdict[str, Decimal](Decimal)
        skipped = 0
        for group, number in pairs:
            if number is None:
                skipped += 1
            else:
                by_group[group] = _EXACT.add(by_group[group], number)
        found.append(Sum(column, dict(by_group), skipped))
    return found


def _addend(value: Any) -> Decimal | None:
    if isinstance(value, float):
        # Further digits are noise from binary arithmetic, as in 0.30000000000000004.
        value = float(f"{value:.15g}")
    return Decimal(0) if values.is_empty(value) else values.number(value)


def _group(index: TableIndex, row: Row) -> str:
    """Name the group of a row. The name is the same for all users, because it is cached."""
    review = index.review
    return " / ".join(
        f"No {review.labels[name].lower()}"
        if values.is_empty(row.get(name))
        else review.text(name, row[name], Formats())
        for name in amounts.of(index).groups
    )


def _text(index: TableIndex, column: str, number: Decimal, formats: Formats) -> str:
    """Format a sum with as many decimal places as the longest value of its column."""

    def longest() -> int:
        numbers = (one for one in map(_addend, index.filled_cells(column)) if one is not None)
        return max((-int(one.as_tuple().exponent) for one in numbers), default=0)

    return format_number(number, formats, places=max(index.fact(("places", column), longest), 0))


def shown(index: TableIndex, sums: Iterable[Sum], formats: Formats) -> list[Shown]:
    """Format sums for reading."""
    found = []
    for column, by_group, skipped in sums:
        groups = sorted(by_group, key=values.text_rank)
        texts = [(group, _text(index, column, by_group[group], formats)) for group in groups]
        if texts or skipped:
            found.append(Shown(index.review.labels[column], texts, skipped_note(skipped)))
    return found


def skipped_note(count: int) -> str:
    """Return the note for an incomplete sum."""
    if count == 1:
        return "without 1 value that is not a number"
    return f"without {count:,} values that are not numbers" if count else ""


def compared(requested: Rows, before: Rows, after: Rows, formats: Formats) -> list[Comparison]:
    """Return the sums of all released rows in three versions of a table."""
    index = after.index
    lines = []
    versions = [released(rows, range(len(index.keys))) for rows in (requested, before, after)]
    for sums in zip(*versions, strict=True):
        column = sums[0].column
        for group in sorted({name for one in sums for name in one.by_group}, key=values.text_rank):
            numbers = [one.by_group.get(group, Decimal(0)) for one in sums]
            change = _EXACT.subtract(numbers[2], numbers[1])
            difference = _text(index, column, change, formats)
            label = ", ".join(filter(None, (index.review.labels[column], group)))
            first, second, third = (_text(index, column, number, formats) for number in numbers)
            lines.append(
                Comparison(label, first, second, third, f"+{difference}" if change > 0 else difference)
            )
    return lines


def amount_of(index: TableIndex, row: Row, formats: Formats) -> str:
    """Describe the amounts of one row, such as ``1,250.50 EUR``."""
    review = index.review
    chosen = amounts.of(index)
    texts = {
        name: review.text(name, row[name], formats)
        for name in chosen.columns
        if not values.is_empty(row.get(name))
    }
    if not texts:
        return ""
    if len(chosen.columns) > 1:
        texts = {name: f"{review.labels[name]} {text}" for name, text in texts.items()}
    return f"{', '.join(texts.values())} {_group(index, row)}".strip()
