"""Decide which columns of a table are summed, and what separates their sums.

If in doubt, sums are split further or withheld. The decision does not depend on any correction.
"""

from __future__ import annotations

import functools
import math
import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal
from itertools import pairwise
from typing import Any

from babel.numbers import get_currency_symbol, list_currencies

from airflow_handoff.hitl.fields.base import to_text
from airflow_handoff.hitl.fields.numbers import DecimalNumber, Number, count_decimal_places
from airflow_handoff.hitl.tables.review import Row, TableReview
from airflow_handoff.hitl.tables.sums import AmountColumn, is_ambiguous, is_blank

_AMOUNT_WORDS = frozenset({"amount", "total", "subtotal", "net", "gross", "cost", "fee", "tax", "vat"})
#: Words in the names of numbers whose sum means nothing.
_NON_AMOUNT_WORDS = frozenset(
    {"id", "key", "no", "nr", "num", "number", "code", "account", "ref", "center", "centre", "type", "class"}
    | {"year", "month", "day", "days", "terms", "version", "lat", "latitude", "lon", "lng", "longitude"}
    | {"rate", "ratio", "percent", "percentage", "pct", "per", "unit", "price", "fx", "score"}
    | {"average", "avg", "mean", "min", "max", "running", "cumulative", "balance"}
)
_CURRENCY_WORDS = frozenset(
    {"currency", "ccy", "curr", "cur", "währung", "wahrung", "waehrung", "devise", "moneda", "valuta"}
    | {"monnaie", "divisa", "moeda", "munteenheid", "waluta", "pénznem", "penznem", "deviza", "devizanem"}
    | {"döviz", "doviz", "νόμισμα", "νομισμα", "валюта", "валюты", "waluty"}
)
#: The term in the other languages of the Airflow UI, in which it is not one separate word of letters.
_CURRENCY_TERMS = re.compile(
    "币种|币别|货币|幣種|幣別|貨幣|通貨|통화|화폐|สกุลเงิน|मुद्रा|מטבע|العملة|عملة|para[ _]?birimi", re.IGNORECASE
)
_UNIT_WORDS = frozenset({"unit", "uom"})
#: Text such as a postal code, which would lose its leading zero as a number.
_LEADING_ZERO = re.compile(r"0\d")
_CLEAR_TOTAL = re.compile(r"sub-?total|\btotals?\W*$", re.IGNORECASE)


@dataclass(frozen=True)
class SumPlan:
    """The amounts of a table.

    :param amounts: The columns that describe the amount of a single row.
    :param summed: Those of them whose sums are shown and exported.
    :param withheld: Why a sum that the Dag asks for is missing, by the column that the Dag names.
    """

    amounts: tuple[AmountColumn, ...]
    summed: tuple[AmountColumn, ...]
    withheld: Mapping[str, str]


def plan_sums(review: TableReview) -> SumPlan:
    """Return the choice of the Dag's author, or else a cautious one."""
    return _Planner(review).build_plan()


class _Planner:
    def __init__(self, review: TableReview) -> None:
        self._review = review
        self._table = review.table
        # An exclusion can release a row of ``before``.
        self._rows = [*review.proposed.values(), *(review.before or {}).values()]
        self._currency_columns = [name for name in review.columns if self._may_be_currency(name)]

    def build_plan(self) -> SumPlan:
        table = self._table
        names = self._list_amount_names()
        currency_columns = self._select_currency_columns(names)
        amounts = tuple(self._describe_column(name, currency_columns) for name in names)

        is_requested = bool(table.sum_columns or table.sum_by)
        is_automatic = bool(table.key_columns) and len(currency_columns) < 2
        if table.sum_columns == () or not (is_requested or is_automatic):
            return SumPlan(amounts, summed=(), withheld={})
        problems = self._collect_problems(amounts)
        summed = tuple(column for column in amounts if column.name not in problems)
        withheld = problems if is_requested else {}
        return SumPlan(amounts, summed, withheld)

    def _list_amount_names(self) -> list[str]:
        if self._table.sum_columns:
            return [name for name in self._table.sum_columns if name in self._review.columns]
        return [name for name in self._review.columns if self._is_amount(name)]

    def _select_currency_columns(self, amount_names: Sequence[str]) -> list[str]:
        """Return the columns that may be currencies. For a single amount, ``sum_by`` can choose one."""
        sum_by = self._table.sum_by
        if sum_by in self._currency_columns and len(amount_names) == 1:
            return [sum_by]
        return self._currency_columns

    def _collect_problems(self, amounts: Sequence[AmountColumn]) -> dict[str, str]:
        """Return why sums cannot be shown, by column."""
        problems = {column.name: problem for column in amounts if (problem := self._find_problem(column))}
        if self._rows and not amounts and self._table.sum_by:
            problems[self._table.sum_by] = 'no column is clearly an amount, and the Dag sets no "sum_columns"'
        return problems

    def _list_cells(self, name: str) -> list[Any]:
        return [value for row in self._rows if not is_blank(value := row.get(name))]

    def _list_texts(self, name: str) -> set[str]:
        texts = {value.strip() for row in self._rows if isinstance(value := row.get(name), str)}
        return texts - {""}

    def _has_only_numbers(self, name: str) -> bool:
        if isinstance(self._review.columns[name], Number):
            return True
        column = AmountColumn(name)
        if any(column.read_amount(row) is None for row in self._rows):
            return False
        return bool(self._list_cells(name))

    def _may_be_currency(self, name: str) -> bool:
        words = _split_words(name)
        if words & _CURRENCY_WORDS:
            return words <= _CURRENCY_WORDS | {"id", "code"} or not self._has_only_numbers(name)
        texts = self._list_texts(name)
        codes = texts & _list_currency_codes()
        if codes:
            cells = self._list_cells(name)
            cells_with_code = sum(to_text(cell).strip() in codes for cell in cells)
            if cells_with_code > len(cells) / 2:
                return True
        # A single word in lower case, such as "bob" or "all", is no evidence.
        codes |= {text for text in texts if text.islower() and text.upper() in _list_currency_codes()}
        return len(codes) > 1 and 2 * len(codes) >= len(texts)

    def _has_currency_names(self, name: str) -> bool:
        if _split_words(name) <= _CURRENCY_WORDS:
            return not self._has_only_numbers(name)
        return all(to_text(cell).upper() in _list_currency_codes() for cell in self._list_cells(name))

    def _is_amount(self, name: str) -> bool:
        table = self._table
        column_type = self._review.columns[name]
        words = _split_words(name)
        if words & _NON_AMOUNT_WORDS or name in (*table.key_columns, *table.hidden, table.sum_by):
            return False
        if column_type.schema.get("readOnly") and table.editable:
            return False  # A calculated column would not follow a user's changes.
        if self._currency_columns and _find_currency_codes(name):
            return False
        if words & _AMOUNT_WORDS:
            return self._has_only_numbers(name) and not any(map(_LEADING_ZERO.match, self._list_texts(name)))
        if isinstance(column_type, DecimalNumber):
            return max(map(count_decimal_places, self._list_cells(name)), default=0) == 2
        return False

    def _describe_column(self, name: str, currency_columns: Sequence[str]) -> AmountColumn:
        # Only a plain name is surely in the currency of its row. "base_amount" and "net_weight" are not.
        words = _split_words(name)
        is_money = bool(words) and words <= _AMOUNT_WORDS
        currency_column = None
        if is_money and len(currency_columns) == 1 and self._has_currency_names(currency_columns[0]):
            currency_column = currency_columns[0]

        separators = []
        if self._table.sum_by in self._review.columns:
            separators.append(self._table.sum_by)
        if not _mentions_major_currency(name):
            separators += currency_columns
            if currency_column is None:
                separators += self._list_unit_columns()
        group_columns = tuple(column for column in dict.fromkeys(separators) if column != currency_column)
        return AmountColumn(name, currency_column, group_columns, self._has_decimal_point(name))

    def _list_unit_columns(self) -> list[str]:
        names = [name for name in self._review.columns if _split_words(name) & _UNIT_WORDS]
        return [name for name in names if not self._has_only_numbers(name)]

    def _has_decimal_point(self, name: str) -> bool:
        if isinstance(self._review.columns[name], Number):
            return True
        return any(
            count_decimal_places(text) >= 3 and not is_ambiguous(text) for text in self._list_texts(name)
        )

    def _find_problem(self, column: AmountColumn) -> str | None:
        """Return why the sum of a column could be wrong."""
        for name in (column.name, column.currency_column, *column.group_columns):
            if name in self._table.hidden:
                return f"{self._review.labels[name]} has masked values"
        for cell in self._list_cells(column.name):
            if cell in ("Infinity", "-Infinity"):
                return "a value is infinite"
            if not column.has_decimal_point and is_ambiguous(cell):
                return f'the text "{cell}" can mean thousands or a fraction'
        if key := self._find_total_row(column) or self._find_subtotal_row(column):
            return f"{self._review.format_row_label(key)} appears to be a total of other rows"
        return None

    def _find_total_row(self, column: AmountColumn) -> str | None:
        """Return the key of a row such as the margin of a pivot table, which would be counted twice.

        It needs two of three signs: its name, the last position, and the sum of the other rows as its amount.
        """
        rows = self._review.proposed
        if len(rows) < 2:
            return None
        last_key = list(rows)[-1]
        candidates = [
            key for key, row in rows.items() if self._read_row_name(row).lower() in ("all", "total")
        ]
        if last_key in candidates:
            return last_key
        last_name = self._read_row_name(rows[last_key])
        is_identifier = len(last_name) == 1 or any(map(str.isdigit, last_name))
        if len(rows) > 2 and not is_identifier:
            candidates.append(last_key)
        if not candidates:
            return None
        amounts = {key: column.read_amount(row) or Decimal(0) for key, row in rows.items()}
        total = sum(amounts.values())
        return next((key for key in candidates if total and math.isclose(2 * amounts[key], total)), None)

    @functools.cached_property
    def _total_names(self) -> dict[str, str]:
        """The cell that has the word "total", by the key of its row."""
        return {
            key: cell.strip()
            for key, row in self._review.proposed.items()
            for cell in row.values()
            if isinstance(cell, str) and "total" in cell.lower()
        }

    def _find_subtotal_row(self, column: AmountColumn) -> str | None:
        """Return the key of a row that is named as a total, and has the sum of the rows next to it."""
        names = self._total_names
        clear_keys = {key for key, name in names.items() if _CLEAR_TOTAL.search(name)}
        if matches := self._match_adjacent_sums(column, clear_keys, min_rows=1):
            return matches[0]
        # "Total North" is a total, and "Total Energies" a supplier, which may match once by chance.
        matches = self._match_adjacent_sums(column, names.keys(), min_rows=2)
        return matches[0] if matches and 2 * len(matches) >= len(names) else None

    def _match_adjacent_sums(self, column: AmountColumn, keys: Collection[str], min_rows: int) -> list[str]:
        """Return those *keys* whose amount is the sum of the rows back to the last one, or up to the next."""
        if not keys:
            return []
        blocks: list[list[Decimal]] = [[]]
        totals = {}
        for key, row in self._review.proposed.items():
            amount = column.read_amount(row) or Decimal(0)
            if key in keys:
                totals[key] = amount
                blocks.append([])
            else:
                blocks[-1].append(amount)
        sums = [sum(block) if len(block) >= min_rows else 0 for block in blocks]
        return [
            key
            for (key, total), neighbors in zip(totals.items(), pairwise(sums), strict=True)
            if total and any(math.isclose(total, neighbor) for neighbor in neighbors)
        ]

    def _read_row_name(self, row: Row) -> str:
        """Return the first part of a row's key, or else its first cell that is not a number."""
        text_columns = (
            name for name, column_type in self._review.columns.items() if not isinstance(column_type, Number)
        )
        name_column = next(iter(self._table.key_columns or text_columns), "")
        value = row.get(name_column, 0)  # A row without a name counts as numbered.
        return "" if value is None else str(value)


def _split_words(name: str) -> set[str]:
    spaced = re.sub(r"(?<=[a-z0-9])(?=[A-Z])", " ", name).replace("%", " percent ")
    spaced = _CURRENCY_TERMS.sub(" currency ", spaced)
    return set(re.findall(r"[^\W\d_]+", spaced.lower()))


@functools.cache
def _list_currency_codes() -> frozenset[str]:
    return frozenset(list_currencies() | set("€$£¥₹"))


def _find_currency_codes(name: str) -> set[str]:
    return {word.upper() for word in _split_words(name)} & _list_currency_codes()


def _mentions_major_currency(name: str) -> bool:
    """Recognize ``amount_eur``. Codes without a symbol are ignored, because ALL and TOP are also words."""
    return any(get_currency_symbol(code, "en") != code for code in _find_currency_codes(name))
