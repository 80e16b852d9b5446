"""The totals that a result states beside its rows. Each may be a control total, so it is never changed."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from decimal import Decimal
from typing import Any, NamedTuple

from airflow_handoff.hitl.fields import CANONICAL, Formats
from airflow_handoff.hitl.fields.numbers import format_number, to_decimal
from airflow_handoff.hitl.presentation.text import humanize_name
from airflow_handoff.hitl.question import Answer
from airflow_handoff.hitl.state import RequestState, StatedTotal

_HALF_CENT = Decimal("0.005")
_TOTAL_NAME = re.compile(r"total|sum(?!mar)", re.IGNORECASE)


class OutdatedTotal(NamedTuple):
    """A total with its present value, and the sum that it no longer equals."""

    total: StatedTotal
    value: Decimal
    rows_sum: Decimal

    def describe(self, formats: Formats = CANONICAL) -> str:
        """Return a sentence for approvers, without its period."""
        numbers = (self.value, self.rows_sum)
        places = min(max(-int(number.as_tuple().exponent) for number in numbers), 2)
        value, rows_sum = (format_number(round(number, places), formats, places=places) for number in numbers)
        return f"{format_total_name(self.total.name)} is {value}, but the rows now add up to {rows_sum}"


def format_total_name(name: str) -> str:
    """Return the label of a total."""
    return ", ".join(map(humanize_name, name.split(".")))


def read_number(value: object) -> Decimal | None:
    """Return a JSON number, or the text of one, as a decimal."""
    if isinstance(value, bool) or not isinstance(value, int | float | str):
        return None
    try:
        return to_decimal(value)
    except ValueError:
        return None


def find_totals(result: Mapping[str, Any], key_columns: Collection[str] = ()) -> list[StatedTotal]:
    """Return the numbers other than zero that equal the sum of a column, to the cent."""
    fields = list(_iter_fields(result, ()))
    numbers = {path: number for path, value in fields if (number := read_number(value))}
    totals = []
    for rows_path, rows in fields if numbers else ():
        if not (isinstance(rows, list) and rows and all(isinstance(row, Mapping) for row in rows)):
            continue
        names = dict.fromkeys(name for row in rows for name in row if name not in key_columns)
        sums = {name: _sum_column(rows, name) for name in names}
        for path, number in numbers.items():
            columns = tuple(name for name, rows_sum in sums.items() if _are_equal(number, rows_sum))
            # With one row, any limit or price can equal it.
            if columns and (len(rows) > 1 or _TOTAL_NAME.search(path[-1])):
                totals.append(StatedTotal(path=path, value=str(number), rows_path=rows_path, columns=columns))
    return totals


def find_outdated_totals(totals: Iterable[StatedTotal], result: Mapping[str, Any]) -> list[OutdatedTotal]:
    """Return the totals whose rows have another sum in a corrected *result*, which they do not equal."""
    outdated = {}
    for total in totals:
        rows = _get_field(result, total.rows_path)
        value = read_number(_get_field(result, total.path, default=total.value))
        if not isinstance(rows, list) or value is None:
            continue
        sums = [_sum_column(rows, name) for name in total.columns]
        new_sums = [rows_sum for rows_sum in sums if not _are_equal(Decimal(total.value), rows_sum)]
        if new_sums and not any(_are_equal(value, rows_sum) for rows_sum in new_sums):
            outdated[total.path] = OutdatedTotal(total, value, new_sums[0])
    return list(outdated.values())


def describe_unconfirmed(
    outdated: Iterable[OutdatedTotal], state: RequestState, answer: Answer
) -> dict[str, str]:
    """Return why *answer* is not accepted yet, for each total that it does not confirm."""
    reasons = {}
    for outdated_total in outdated:
        if outdated_total.total.name not in answer.kept_totals:
            action = "Correct it, or confirm" if is_editable(outdated_total.total.name, state) else "Confirm"
            reasons[outdated_total.total.name] = f"{outdated_total.describe()}. {action} that it stays."
    return reasons


def is_editable(name: str, state: RequestState) -> bool:
    """Return whether approvers can correct a total."""
    return state.result is not None and name.partition(".")[0] in state.result.edited


def _iter_fields(record: Mapping[str, Any], path: tuple[str, ...]) -> Iterator[tuple[tuple[str, ...], Any]]:
    for key, value in record.items():
        if isinstance(value, Mapping):
            yield from _iter_fields(value, (*path, key))
        else:
            yield (*path, key), value


def _get_field(record: Any, path: Sequence[str], default: object = None) -> Any:
    for key in path:
        if not (isinstance(record, Mapping) and key in record):
            return default
        record = record[key]
    return record


def _sum_column(rows: Iterable[Any], name: str) -> Decimal:
    numbers = (read_number(row.get(name)) for row in rows if isinstance(row, Mapping))
    return sum(filter(None, numbers), Decimal(0))


def _are_equal(number: Decimal, other: Decimal) -> bool:
    return abs(number - other) <= _HALF_CENT
