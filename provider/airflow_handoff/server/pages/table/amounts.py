"""Decide which columns of a table are amounts, and which column says what their currency is."""

from __future__ import annotations

import functools
import re
from dataclasses import dataclass

from babel.numbers import list_currencies

from airflow_handoff.hitl.fields.numbers import DecimalNumber, decimal_places
from airflow_handoff.server.pages.table import values
from airflow_handoff.server.pages.table.index import TableIndex

_AMOUNTS = frozenset({"amount", "total", "subtotal", "net", "gross", "cost", "fee", "tax", "vat"})
#: Words in the names of numbers whose sum means nothing.
_NOT_AMOUNTS = frozenset(
    {"id", "key", "no", "nr", "num", "number", "code", "account", "ref", "center", "centre", "type", "class"}
    | {"year", "month", "day", "days", "terms", "version", "lat", "latitude", "lon", "lng", "longitude"}
    | {"rate", "ratio", "percent", "percentage", "pct", "per", "unit", "price", "fx", "score"}
    | {"average", "avg", "mean", "min", "max", "running", "cumulative", "balance"}
)
_CURRENCIES = frozenset(
    {"currency", "ccy", "curr", "cur", "wahrung", "waehrung", "devise", "moneda", "valuta"}
)
_UNITS = frozenset({"unit", "uom"})


@dataclass(frozen=True)
class Amounts:
    """The amounts of a table.

    :param columns: The columns that describe a single row's amount.
    :param groups: The columns whose values must not be added together, such as a currency.
    :param is_summed: Whether pages show sums.
    """

    columns: tuple[str, ...]
    groups: tuple[str, ...]
    is_summed: bool


def of(index: TableIndex) -> Amounts:
    """Return the choice of the Dag's author, or else a cautious one."""
    return index.fact("amounts", lambda: _choose(index))


def calculated(index: TableIndex) -> list[str]:
    """Return the labels of the summed columns whose values the task calculates from other columns."""
    review = index.review
    chosen = of(index)
    columns = chosen.columns if chosen.is_summed else ()
    return [review.labels[name] for name in columns if review.columns[name].schema.get("readOnly")]


def _choose(index: TableIndex) -> Amounts:
    table = index.review.table
    names = index.review.columns
    groups = (table.sum_by,) if table.sum_by in names else _unit_columns(index)
    if table.sum_columns:
        return Amounts(tuple(name for name in table.sum_columns if name in names), groups, is_summed=True)
    columns = tuple(name for name in names if _is_amount(index, name, groups))
    # With two currency columns, only the author knows which amount is in which currency.
    return Amounts(columns, groups, is_summed=bool(columns) and table.sum_columns is None and len(groups) < 2)


def _words(column: str) -> set[str]:
    spaced = re.sub(r"(?<=[a-z0-9])(?=[A-Z])", " ", column).replace("%", " percent ")
    return set(re.findall(r"[^\W\d_]+", values.folded(spaced)))


@functools.cache
def _currency_codes() -> frozenset[str]:
    return frozenset({code.lower() for code in list_currencies()} | set("€$£¥₹"))


def _unit_columns(index: TableIndex) -> tuple[str, ...]:
    """Return the currency columns, or if there are none, the columns with a unit of measure."""
    labels = [name for name, content in index.contents.items() if content != "date"]
    currencies = tuple(name for name in labels if _is_currency(index, name))
    return currencies or tuple(
        name for name in labels if index.contents[name] != "number" and _words(name) & _UNITS
    )


def _is_currency(index: TableIndex, column: str) -> bool:
    words = _words(column)
    if index.contents[column] == "number":
        return bool(words & _CURRENCIES) and words <= _CURRENCIES | {"id", "code"}
    if words & _CURRENCIES:
        return True
    cells = index.filled_cells(column)
    codes = sum(isinstance(one, str) and one.strip().lower() in _currency_codes() for one in cells)
    return codes > len(cells) / 2


def _is_amount(index: TableIndex, column: str, groups: tuple[str, ...]) -> bool:
    table = index.review.table
    kind = index.review.columns[column]
    words = _words(column)
    if index.contents[column] != "number" or column in (*table.key_columns, *table.hidden, *groups):
        return False
    # A calculated column would not follow a user's changes.
    if words & _NOT_AMOUNTS or (kind.schema.get("readOnly") and table.editable):
        return False
    if groups and words & (_currency_codes() - _AMOUNTS):
        return False  # A column such as "amount_eur" is not in the currency of its row.
    if words & _AMOUNTS:
        return True
    return (
        isinstance(kind, DecimalNumber)
        and max(map(decimal_places, index.filled_cells(column)), default=0) == 2
    )
