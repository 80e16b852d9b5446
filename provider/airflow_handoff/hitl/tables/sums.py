"""Add up the amounts of a table exactly. Pages, summaries and exports all use these functions.

``amounts.py`` decides which columns may be added up.
"""

from __future__ import annotations

import decimal
import re
from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from decimal import Decimal
from typing import NamedTuple

from airflow_handoff.hitl.fields.base import to_text
from airflow_handoff.hitl.fields.numbers import to_decimal
from airflow_handoff.hitl.presentation.text import reveal_invisible
from airflow_handoff.hitl.tables.review import Row

#: Addition in this context never rounds.
EXACT = decimal.Context(prec=decimal.MAX_PREC, Emax=decimal.MAX_EMAX, Emin=decimal.MIN_EMIN)
_AMBIGUOUS = re.compile(r"[-+]?[1-9]\d{0,2}[.,]\d{3}")


class SumGroup(NamedTuple):
    """Rows whose amounts can be added together.

    :param currency: The unit of their amounts, or empty if that is unknown.
    :param cells: The other columns that separate sums, each with the value that these rows have.
    """

    currency: str = ""
    cells: tuple[tuple[str, str], ...] = ()

    def describe(self, labels: Mapping[str, str]) -> str:
        """Return the text that follows a sum, such as ``EUR where Supplier is Holm``."""
        currency = reveal_invisible(self.currency)
        if not self.cells:
            return currency
        conditions = [f"{labels[name]} is {reveal_invisible(value) or 'empty'}" for name, value in self.cells]
        return f"{currency} where {' and '.join(conditions)}".lstrip()


@dataclass(frozen=True)
class AmountColumn:
    """How to read a column of amounts.

    :param currency_column: The column that is known to have their unit.
    :param group_columns: The other columns whose values get separate sums.
    :param has_decimal_point: Whether the point in a cell such as ``1.250`` is known to be a decimal point.
    """

    name: str
    currency_column: str | None = None
    group_columns: tuple[str, ...] = ()
    has_decimal_point: bool = True

    def read_amount(self, row: Row) -> Decimal | None:
        """Return the amount of a row: 0 if its cell is empty, and ``None`` if it is not clearly a number."""
        value = row.get(self.name)
        if is_blank(value):
            return Decimal(0)
        if not self.has_decimal_point and is_ambiguous(value):
            return None
        if isinstance(value, float):
            # Further digits are noise from binary arithmetic, as in 0.30000000000000004.
            value = float(f"{value:.15g}")
        try:
            return to_decimal(value)
        except ValueError:
            return None

    def read_group(self, row: Row) -> SumGroup:
        """Return the group to whose sum a row belongs."""
        cells = tuple((name, _read_text(row, name)) for name in self.group_columns)
        if self.currency_column is None:
            return SumGroup(cells=cells)
        if currency := _read_text(row, self.currency_column):
            return SumGroup(currency, cells)
        return SumGroup(cells=((self.currency_column, ""), *cells))


class Sum(NamedTuple):
    """The sums of one column.

    :param skipped: The number of cells that are neither empty nor a number.
    """

    column: str
    by_group: dict[SumGroup, Decimal]
    skipped: int


def sum_column(column: AmountColumn, rows: Iterable[Row]) -> Sum:
    """Sum a column of *rows*."""
    return add_amounts(column, ((column.read_group(row), column.read_amount(row)) for row in rows))


def add_amounts(column: AmountColumn, amounts: Iterable[tuple[SumGroup, Decimal | None]]) -> Sum:
    """Like :func:`sum_column`, for a caller that has cached the group and the amount of each row."""
    by_group = defaultdict[SumGroup, Decimal](Decimal)
    skipped = 0
    for group, amount in amounts:
        if amount is None:
            skipped += 1
        else:
            by_group[group] = EXACT.add(by_group[group], amount)
    return Sum(column.name, dict(by_group), skipped)


def describe_skipped(count: int) -> str:
    """Return the note for a sum that omits *count* cells. It is empty for a complete sum."""
    if count == 0:
        return ""
    if count == 1:
        return "without 1 value that is not a number"
    return f"without {count:,} values that are not numbers"


def is_blank(value: object) -> bool:
    """Return whether a cell is null or has only white space."""
    return value is None or (isinstance(value, str) and not value.strip())


def is_ambiguous(value: object) -> bool:
    """Return whether a cell is text that means thousands in some locales, and a fraction in others."""
    return isinstance(value, str) and _AMBIGUOUS.fullmatch(value) is not None


def _read_text(row: Row, column: str) -> str:
    value = row.get(column)
    return "" if is_blank(value) else to_text(value)
