"""Filter a table by column. A filter is an operator from a fixed list and up to two values."""

from __future__ import annotations

import operator
import unicodedata
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from datetime import date
from decimal import Decimal
from typing import Any

from airflow_handoff.hitl.fields import CANONICAL, Formats, InvalidInput
from airflow_handoff.hitl.fields.base import Choice, dump_sorted_json, to_text
from airflow_handoff.hitl.fields.numbers import DecimalNumber, format_number
from airflow_handoff.hitl.fields.temporal import Date
from airflow_handoff.hitl.presentation.text import fold_text, reveal_invisible, truncate_at_word
from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.table import values
from airflow_handoff.server.pages.table.index import ColumnContent, PatchedRows, TableIndex

_EMPTINESS_OPERATORS = {"empty": "is empty", "filled": "is not empty"}
#: The operators for each kind of column, with their labels. The first is the default.
OPERATORS: dict[ColumnContent, dict[str, str]] = {
    "text": {"contains": "contains", "equals": "is", **_EMPTINESS_OPERATORS},
    "choice": {"equals": "is", **_EMPTINESS_OPERATORS},
    "number": {
        "above": "is more than",
        "below": "is less than",
        "equals": "is",
        "between": "is between",
        **_EMPTINESS_OPERATORS,
    },
    "date": {
        "equals": "is",
        "below": "is before",
        "above": "is after",
        "between": "is between",
        **_EMPTINESS_OPERATORS,
    },
}
_COMPARISONS = {"equals": operator.eq, "above": operator.gt, "below": operator.lt}
#: With cents in its sample, this type reads "10,000" as the thousands that the page prints.
_AMOUNT_TYPE = DecimalNumber({}, sample="0.00")
_DATE_TYPE = Date({})
#: Values are suggested for text columns with up to this many, in tables with up to this many columns.
_MAX_SUGGESTIONS = 200
_MAX_COLUMNS = 20


@dataclass
class ColumnFilter:
    """The filter controls of one column, and what the user has entered in them.

    :param number: The position of the column, which its controls are named after.
    :param texts: The value, and the end of a range.
    """

    index: TableIndex
    column: str
    number: int
    formats: Formats
    operator: str = ""
    texts: tuple[str, str] = ("", "")
    error: str = field(default="", init=False)
    _operands: list[Any] = field(default_factory=list, init=False)

    def __post_init__(self) -> None:
        self.label = self.index.review.labels[self.column]
        self.content = self.index.contents[self.column]
        self.operators = OPERATORS[self.content]
        self.operator = self.operator or next(iter(self.operators))
        if self.operator in _EMPTINESS_OPERATORS:
            self.texts = ("", "")
        elif self.operator != "between":
            self.texts = (self.texts[0], "")
        try:
            self._operands = self._parse_operands()
        except InvalidInput as error:
            self.error = str(error)

    @classmethod
    def from_form_data(
        cls, index: TableIndex, column: str, number: int, formats: Formats, form_data: forms.FormData
    ) -> ColumnFilter:
        """Read a column's filter in a form."""
        texts = (form_data.get(f"f-{number}", "").strip(), form_data.get(f"f-{number}-to", "").strip())
        return cls(index, column, number, formats, form_data.get(f"f-{number}-op", ""), texts)

    @property
    def is_active(self) -> bool:
        """Whether the user has set this filter, even if it is invalid."""
        return self.operator in _EMPTINESS_OPERATORS or any(self.texts) or bool(self.error)

    def to_form_fields(self) -> list[tuple[str, str]]:
        """Return the form fields that repeat this filter."""
        name = f"f-{self.number}"
        return [(f"{name}-op", self.operator), (name, self.texts[0]), (f"{name}-to", self.texts[1])]

    def _parse_operands(self) -> list[Any]:
        if self.operator not in self.operators:
            raise InvalidInput("Choose one of the listed conditions")
        low, high = map(self._parse_operand, self.texts)
        if low is not None and high is not None and high < low:
            raise InvalidInput("The end of the range must not be before its start")
        return [low, high]

    def _parse_operand(self, text: str) -> Any:
        if not text:
            return None
        if self.content == "number":
            return Decimal(_AMOUNT_TYPE.parse(text, self.formats))
        if self.content == "date":
            return date.fromisoformat(_DATE_TYPE.parse(text, self.formats))
        if self.content == "choice" and text not in dict(self.choices):
            raise InvalidInput("Choose one of the listed values")
        return text

    @property
    def choices(self) -> list[tuple[str, str]]:
        """The control value and the label of each value of a column of choices."""
        kind = self.index.review.columns[self.column]
        return kind.list_choices() if isinstance(kind, Choice) else []

    @property
    def suggestions(self) -> list[str]:
        """The values of a text column, if it has few."""
        if self.content != "text" or len(self.index.review.columns) > _MAX_COLUMNS:
            return []
        return self.index.compute_once(("suggestions", self.column), self._list_suggestions)

    def _list_suggestions(self) -> list[str]:
        distinct_texts = {text for text in self.index.list_filled_cells(self.column) if isinstance(text, str)}
        if len(distinct_texts) > _MAX_SUGGESTIONS:
            return []
        return sorted((text for text in distinct_texts if len(text) <= 100), key=values.build_text_sort_key)

    @property
    def description(self) -> str:
        """The filter in words, with its values as they were understood."""
        if self.error:
            return f"{self.label}: invalid filter"
        low, high = (self._format_operand(operand) for operand in self._operands)
        if self.operator != "between":
            return f"{self.label} {self.operators[self.operator]} {low}".strip()
        if low and high:
            return f"{self.label} is from {low} to {high}"
        if low:
            return f"{self.label} is from {low}"
        return f"{self.label} is up to {high}"

    def _format_operand(self, operand: Any) -> str:
        if operand is None:
            return ""
        if self.content == "number":
            # The column may have IDs or years.
            number = Decimal(int(operand)) if operand == int(operand) else operand
            return format_number(number, self.formats, grouped=abs(number) >= 10_000)
        if self.content == "date":
            return _DATE_TYPE.format_for_display(operand.isoformat(), self.formats)
        return dict(self.choices).get(operand) or f"“{reveal_invisible(truncate_at_word(operand, 60))}”"

    def apply(self, rows: PatchedRows, positions: Sequence[int]) -> Sequence[int]:
        """Return the rows that pass this filter, which must be active and valid."""
        cells = self._read_comparable_cells(rows)
        is_match = self._build_predicate()
        return [position for position in positions if is_match(cells[position])]

    def _read_comparable_cells(self, rows: PatchedRows) -> Sequence[Any]:
        if self.operator in _EMPTINESS_OPERATORS:
            return rows.map_column(self.column, values.is_empty)
        if self.content == "number":
            return rows.map_column(self.column, values.parse_number)
        if self.content == "date":
            return rows.map_column(self.column, values.parse_date, self.formats.zone)
        if self.content == "choice":
            return rows.map_column(self.column, dump_sorted_json)
        if self.operator == "contains":
            return rows.map_column(self.column, _normalize_for_search)
        return rows.map_column(self.column, _normalize_for_equality)

    def _build_predicate(self) -> Callable[[Any], bool]:
        low, high = self._operands
        if self.operator in _EMPTINESS_OPERATORS:
            # For these operators, each cell has been replaced with whether it is empty.
            return bool if self.operator == "empty" else operator.not_
        if self.operator == "contains":
            part = _normalize_for_search(low)
            return lambda cell: part in cell
        if self.operator == "between":
            return lambda cell: (
                cell is not None and (low is None or low <= cell) and (high is None or cell <= high)
            )
        compare = _COMPARISONS[self.operator]
        operand = _normalize_for_equality(low) if self.content == "text" else low
        return lambda cell: cell is not None and compare(cell, operand)


def _format_plain_text(value: object) -> str:
    if isinstance(value, bool):
        return Choice({}).format_for_display(value, CANONICAL)
    return "" if value is None else to_text(value)


def _normalize_for_search(value: object) -> str:
    return fold_text(_format_plain_text(value))


def _normalize_for_equality(value: object) -> str:
    """Ignore case but not accents, because Müller and Muller may be two suppliers."""
    return unicodedata.normalize("NFC", _format_plain_text(value)).strip().casefold()
