"""Notice a correction that is not a number or a date, in a text column whose other cells all are."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from itertools import islice

from airflow_handoff.hitl.tables.review import Patch
from airflow_handoff.server.pages.request.controls import quote_texts
from airflow_handoff.server.pages.table import values
from airflow_handoff.server.pages.table.index import TableIndex


def _build_number_matcher(separator: str, point: str) -> Callable[[str], object]:
    return re.compile(rf"[-+]?(\d+|\d{{1,3}}({separator}\d{{3}})+)({point}\d+)?").fullmatch


def _build_date_matcher(layout: str) -> Callable[[str], object]:
    def parse_date(text: str) -> datetime | None:
        try:
            return datetime.strptime(text, layout).replace(tzinfo=UTC)
        except ValueError:
            return None

    return parse_date


#: What a column can contain, and a test for one way to write it. The first that fits the column applies.
_NOTATIONS: tuple[tuple[str, Callable[[str], object]], ...] = (
    ("number", lambda text: values.parse_number(text) is not None),
    ("number", _build_number_matcher(",", r"\.")),
    ("number", _build_number_matcher(r"[.\s']", ",")),
    ("date", lambda text: values.parse_date(text, UTC)),
    *(
        ("date", _build_date_matcher(layout))
        for layout in ("%d.%m.%Y", "%d/%m/%Y", "%m/%d/%Y", "%d-%m-%Y", "%Y/%m/%d")
    ),
)


def iter_typo_warnings(index: TableIndex, patch: Patch) -> Iterator[tuple[str, str]]:
    """Yield the key and a warning for each such correction in a row that is released."""
    review = index.review
    for key, cells in patch.changes.items():
        for column, value in cells.items():
            if key not in patch.excluded and (noun := _find_expected_type(index, key, column, value)):
                label = review.labels[column]
                yield key, f"{label} is {quote_texts([value])}, but the other rows have a {noun} there."


def _find_expected_type(index: TableIndex, key: str, column: str, value: object) -> str | None:
    """Return what the other cells of the column are, if *value* is not."""
    kind = index.review.columns.get(column)
    if kind is None or kind.checks_type or not isinstance(value, str):
        return None
    filled_count, exceptions = index.compute_once(
        ("notations", column), lambda: _survey_notations(index, column)
    )
    proposed = index.review.proposed
    other_count = filled_count
    if not values.is_empty(proposed.get(key, {}).get(column)):
        other_count -= 1
    if not other_count or (values.is_empty(value) and other_count < len(proposed) - 1):
        return None
    fitting_notations = [
        notation for notation, keys in zip(_NOTATIONS, exceptions, strict=True) if keys <= {key}
    ]
    if not fitting_notations:
        return None
    noun, _ = fitting_notations[0]
    # Try every date notation, because dates such as 01/02/2027 do not tell the order of day and month.
    if noun != "date":
        fitting_notations = fitting_notations[:1]
    if any(matcher(value) for _, matcher in fitting_notations):
        return None
    return noun


def _survey_notations(index: TableIndex, column: str) -> tuple[int, list[set[str]]]:
    """Count the filled cells, and return for each notation up to two rows that do not follow it."""
    cells = {key: row.get(column) for key, row in index.review.proposed.items()}
    texts = {key: str(value).strip() for key, value in cells.items() if not values.is_empty(value)}
    exceptions = []
    for _, matcher in _NOTATIONS:
        mismatched_keys = (key for key, text in texts.items() if not matcher(text))
        exceptions.append(set(islice(mismatched_keys, 2)))
    return len(texts), exceptions
