"""Search all columns of a table. A row must have every word of the query, and a date counts as one word."""

from __future__ import annotations

import functools
import re
from collections.abc import Iterator, Sequence
from typing import Any

from babel.dates import get_date_format, get_month_names, tokenize_pattern

from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.fields.base import to_text
from airflow_handoff.hitl.presentation.text import fold_text
from airflow_handoff.hitl.tables.review import Row, format_row_key
from airflow_handoff.server.pages.table import values
from airflow_handoff.server.pages.table.index import PatchedRows

#: Date patterns that are understood in addition to those of the user's locale.
_PATTERNS_WITH_YEAR = ("d MMM y", "MMM d y")
_PATTERNS_WITHOUT_YEAR = ("d MMM", "MMM d")


def find_matches(rows: PatchedRows, positions: Sequence[int], query: str, formats: Formats) -> Sequence[int]:
    """Return the rows that match a query, as they are shown or as they are stored."""
    remaining_query = " ".join(fold_text(query).split())
    if not remaining_query:
        return positions
    texts = _build_row_texts(rows, formats)
    for pattern in _compile_date_patterns(formats.locale or "en"):
        for match in pattern.finditer(remaining_query):
            # A text cell can have the date as it was typed.
            iso_date = _format_iso_date(match, formats.locale or "en")
            date_pattern = re.compile(rf"{iso_date}|(?<!\d){re.escape(match[0])}(?!\d)")
            positions = [position for position in positions if date_pattern.search(texts[position])]
        remaining_query = pattern.sub(" ", remaining_query)
    for word in remaining_query.split():
        if not rows.review.table.key_columns:
            positions = [
                position
                for position in positions
                if word in texts[position] or word in rows.index.keys[position]
            ]
        else:
            positions = [position for position in positions if word in texts[position]]
    return positions


def _build_row_texts(rows: PatchedRows, formats: Formats) -> list[str]:
    """Return the searchable text of each row."""
    review = rows.review
    contents = rows.index.contents

    @functools.lru_cache(maxsize=4096, typed=True)
    def format_typed_cell(column: str, value: Any) -> str:
        displayed_text = review.format_cell(column, value, formats)
        if contents[column] == "date" and (day := values.parse_date(value, formats.zone)):
            # The stored form of an instant may have another date than the user sees.
            stored_text = value if str(value).startswith(str(day)) else day
            return f"{displayed_text}\n{stored_text}"
        return f"{displayed_text}\n{to_text(value)}"

    plain_columns = {
        name for name, kind in review.columns.items() if contents[name] == "text" and not kind.checks_type
    }

    def format_cell(column: str, value: Any) -> str:
        is_plain = values.is_nested(value) or (column in plain_columns and isinstance(value, str))
        return to_text(value) if is_plain else format_typed_cell(column, value)

    def format_row(row: Row) -> str:
        key = format_row_key([row.get(name) for name in review.table.key_columns])
        cells = [format_cell(name, row[name]) for name in review.columns if row.get(name) is not None]
        return fold_text("\n".join([key, *cells]))

    return rows.map_rows(("search", formats), format_row)


def _format_iso_date(match: re.Match[str], locale: str) -> str:
    """Return a date as it is stored, which starts with a hyphen if it has no year."""
    month_text = match["month"]
    month = int(month_text) if month_text.isdecimal() else _map_month_names(locale)[month_text]
    return f"{match.groupdict().get('year', '')}-{month:02}-{int(match['day']):02}"


@functools.lru_cache(maxsize=64)
def _map_month_names(locale: str) -> dict[str, int]:
    """Return the number of each month by its names in English and in the user's language."""
    return {
        fold_text(name).strip("."): number
        for language in ("en", locale)
        for width in ("abbreviated", "wide")
        for number, name in get_month_names(width, locale=language).items()
    }


@functools.lru_cache(maxsize=64)
def _compile_date_patterns(locale: str) -> list[re.Pattern[str]]:
    locale_patterns = [get_date_format(width, locale).pattern for width in ("medium", "long", "short")]
    expressions = [
        "".join(_translate_date_pattern(pattern, locale))
        for pattern in (*locale_patterns, *_PATTERNS_WITH_YEAR, *_PATTERNS_WITHOUT_YEAR)
    ]
    return [re.compile(rf"(?<!\S){expression}[.,]?(?!\S)") for expression in dict.fromkeys(expressions)]


def _translate_date_pattern(pattern: str, locale: str) -> Iterator[str]:
    """Translate a CLDR date pattern to a regular expression that tolerates other punctuation."""
    names = "|".join(map(re.escape, sorted(_map_month_names(locale), key=len, reverse=True)))
    for kind, token in tokenize_pattern(pattern.rstrip(".")):
        if kind == "chars":
            # Between two numbers, the separator is required: "1 2 2027" is three words.
            gap = r"\W*" if "MMM" in pattern else r"[^\w\s]+ ?"
            words = re.findall(r"\w+", fold_text(str(token)))
            yield r"\W*".join(["", *words, ""]) if words else gap
        elif token[0] == "d":
            yield r"(?P<day>[0-9]{1,2})(?![0-9])"
        elif token[0] == "y":
            yield r"(?P<year>[0-9]{4})"
        elif token[0] in "ML" and int(token[1]) > 2:
            yield rf"(?P<month>{names})\.?"
        elif token[0] in "ML":
            yield r"(?P<month>[0-9]{1,2})"
