"""Search all columns of a table. A row must have every word of the query, and a date counts as one word."""

from __future__ import annotations

import functools
import re
from collections.abc import Iterator, Sequence
from typing import Any

from babel.dates import get_date_format, get_month_names, tokenize_pattern

from airflow_handoff.hitl.fields import Formats
from airflow_handoff.hitl.fields.base import to_text
from airflow_handoff.hitl.tables.review import Row, key_text
from airflow_handoff.server.pages.table import values
from airflow_handoff.server.pages.table.index import Rows

#: Date patterns that are understood in addition to those of the user's locale.
_WITH_YEAR = ("d MMM y", "MMM d y")
_WITHOUT_YEAR = ("d MMM", "MMM d")


def found(rows: Rows, positions: Sequence[int], query: str, formats: Formats) -> Sequence[int]:
    """Return the rows that match a query, as they are shown or as they are stored."""
    rest = " ".join(values.folded(query).split())
    if not rest:
        return positions
    texts = _texts(rows, formats)
    for pattern in _date_patterns(formats.locale or "en"):
        for match in pattern.finditer(rest):
            # A text cell can have the date as it was typed.
            either = re.compile(rf"{_iso(match, formats.locale or 'en')}|(?<!\d){re.escape(match[0])}(?!\d)")
            positions = [position for position in positions if either.search(texts[position])]
        rest = pattern.sub(" ", rest)
    for word in rest.split():
        if not rows.review.table.key_columns:
            positions = [one for one in positions if word in texts[one] or word in rows.index.keys[one]]
        else:
            positions = [one for one in positions if word in texts[one]]
    return positions


def _texts(rows: Rows, formats: Formats) -> list[str]:
    """Return the searchable text of each row."""
    review = rows.review
    contents = rows.index.contents

    @functools.lru_cache(maxsize=4096, typed=True)
    def formatted(column: str, value: Any) -> str:
        shown = review.text(column, value, formats)
        if contents[column] == "date" and (day := values.day(value, formats.zone)):
            # The stored form of an instant may have another date than the user sees.
            return f"{shown}\n{value if str(value).startswith(str(day)) else day}"
        return f"{shown}\n{to_text(value)}"

    plain = {name for name, kind in review.columns.items() if contents[name] == "text" and not kind.checked}

    def cell(column: str, value: Any) -> str:
        is_plain = values.is_nested(value) or (column in plain and isinstance(value, str))
        return to_text(value) if is_plain else formatted(column, value)

    def text(row: Row) -> str:
        key = key_text([row.get(name) for name in review.table.key_columns])
        cells = [cell(name, row[name]) for name in review.columns if row.get(name) is not None]
        return values.folded("\n".join([key, *cells]))

    return rows.derived(("search", formats), text)


def _iso(match: re.Match[str], locale: str) -> str:
    """Return a date as it is stored, which starts with a hyphen if it has no year."""
    month = int(match["month"]) if match["month"].isdecimal() else _months(locale)[match["month"]]
    return f"{match.groupdict().get('year', '')}-{month:02}-{int(match['day']):02}"


@functools.lru_cache(maxsize=64)
def _months(locale: str) -> dict[str, int]:
    """Return the number of each month by its names in English and in the user's language."""
    return {
        values.folded(name).strip("."): number
        for language in ("en", locale)
        for width in ("abbreviated", "wide")
        for number, name in get_month_names(width, locale=language).items()
    }


@functools.lru_cache(maxsize=64)
def _date_patterns(locale: str) -> list[re.Pattern[str]]:
    own = [get_date_format(width, locale).pattern for width in ("medium", "long", "short")]
    found = ["".join(_date_parts(pattern, locale)) for pattern in (*own, *_WITH_YEAR, *_WITHOUT_YEAR)]
    return [re.compile(rf"(?<!\S){one}[.,]?(?!\S)") for one in dict.fromkeys(found)]


def _date_parts(pattern: str, locale: str) -> Iterator[str]:
    """Translate a CLDR date pattern to a regular expression that tolerates other punctuation."""
    names = "|".join(map(re.escape, sorted(_months(locale), key=len, reverse=True)))
    for kind, token in tokenize_pattern(pattern.rstrip(".")):
        if kind == "chars":
            # Between two numbers, the separator is required: "1 2 2027" is three words.
            gap = r"\W*" if "MMM" in pattern else r"[^\w\s]+ ?"
            words = re.findall(r"\w+", values.folded(str(token)))
            yield r"\W*".join(["", *words, ""]) if words else gap
        elif token[0] == "d":
            yield r"(?P<day>[0-9]{1,2})(?![0-9])"
        elif token[0] == "y":
            yield r"(?P<year>[0-9]{4})"
        elif token[0] in "ML":
            yield rf"(?P<month>{names})\.?" if int(token[1]) > 2 else r"(?P<month>[0-9]{1,2})"
