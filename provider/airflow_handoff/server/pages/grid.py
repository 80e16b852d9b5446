"""One page of a table under review, with its search, filters and sorting."""

from __future__ import annotations

import functools
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from airflow_handoff.hitl.fields import FieldType, Formats
from airflow_handoff.hitl.fields.base import to_text
from airflow_handoff.hitl.fields.numbers import Number, to_decimal
from airflow_handoff.hitl.review import Patch, Review
from airflow_handoff.server.pages import forms
from airflow_handoff.server.pages.controls import Control
from airflow_handoff.server.pages.draft import Draft, cell

PAGE_ROWS = 100
#: The text in the controls of one page and of one cell, which must fit the limit for a request body.
_PAGE_BYTES, _CELL_BYTES = 48 * 1024, 16 * 1024


class Cell(NamedTuple):
    """A cell to render.

    :param text: Its value. It is empty if a control shows all of it.
    :param was: The values that it replaces: in ``before``, and as proposed.
    """

    text: str
    was: Sequence[str]
    control: Control | None


class Line(NamedTuple):
    """A row to render.

    :param checkbox: The name of the control that excludes it, if it has one.
    :param reason: Why it is excluded. It is ``None`` if it is not.
    """

    key: str
    name: str
    cells: Sequence[Cell]
    difference: str | None
    checkbox: str | None
    reason: str | None
    authors: Sequence[str]


@dataclass
class Grid:
    """A table as one user sees it.

    :param current: The patch of the request. *draft* has the user's changes, and *patch* includes them.
    :param errors: The errors in the draft, by key and column.
    :param sent: The form, whose ``go`` names the button that was pressed.
    :param authors: Who has changed each row, by key.
    """

    review: Review
    formats: Formats
    current: Patch
    patch: Patch
    draft: Draft = field(default_factory=Draft)
    errors: Mapping[tuple[str, str], str] = field(default_factory=dict)
    sent: forms.Sent = field(default_factory=forms.Sent)
    authors: Mapping[str, Sequence[str]] = field(default_factory=dict)
    read_only: bool = True

    def __post_init__(self) -> None:
        self.pressed = self.sent.get("go", "")
        action, _, argument = self.pressed.partition(":")
        self.query, self.sort = self.sent.get("q", "").strip(), self.sent.get("sort", "")
        chosen, number = self.sent.get("filter", ""), self.sent.get("page", "")
        page = int(number) if number.isdecimal() and len(number) < 9 else 0
        if action == "sort":
            self.sort = f"-{argument}" if self.sort == argument else argument
        elif action == "filter":
            chosen = argument
        elif action == "row" or (self.errors and not action):
            self.query, chosen = "", "all" if action else "errors"
        if action in ("sort", "filter") or self.query != self.sent.get("searched", ""):
            page = 0
        self.filter = chosen if chosen in self.filters else next(iter(self.filters))
        self.keys = self._sorted(self._found(self.filters[self.filter]))
        self.focus = argument if action == "row" else None
        size = self._page_size()
        page = self.keys.index(argument) // size if self.focus in self.keys else page
        last = max(len(self.keys) - 1, 0) // size
        self.page = min(max(page + (action == "next") - (action == "previous"), 0), last)
        self.first, self.last = self.page * size, min((self.page + 1) * size, len(self.keys))
        self.lines = [self._line(index, key) for index, key in enumerate(self.keys[self.first : self.last])]

    @functools.cached_property
    def columns(self) -> list[str]:
        """The columns after the key, which heads each row."""
        return [name for name in self.review.columns if name != self.review.table.key]

    @functools.cached_property
    def editable(self) -> Sequence[str]:
        """The columns that have controls."""
        return () if self.read_only else self.review.table.editable

    @functools.cached_property
    def numeric(self) -> set[str]:
        """The columns that are aligned right."""
        rows = list(self.review.proposed.values())[:PAGE_ROWS] or list((self.review.before or {}).values())
        return {
            name
            for name, kind in self.review.columns.items()
            if isinstance(kind, Number) or any(type(row.get(name)) in (int, float) for row in rows)
        }

    @functools.cached_property
    def filters(self) -> dict[str, list[str]]:
        """The rows of each filter. The first is the default."""
        review, found = self.review, dict[str, list[str]]()
        if differences := {key: kind for key in review.keys if (kind := review.difference(key))}:
            found["differences"] = list(differences)
            for name in ("changed", "added", "removed"):
                found[name] = [key for key in differences if differences[key] == name]
        invalid = {key for key, _ in self.errors}
        selections = {"corrected": self.patch.changes, "excluded": self.patch.excluded, "errors": invalid}
        found["all"] = review.keys
        found |= {
            name: [key for key in review.keys if key in keys] for name, keys in selections.items() if keys
        }
        return {name: keys for name, keys in found.items() if keys or name == "all"}

    def _found(self, keys: list[str]) -> list[str]:
        """Return the rows that have all words of the query, as they are shown or as they are stored."""
        if not (words := self.query.casefold().split()):
            return keys
        shown = functools.lru_cache(None, typed=True)(
            lambda name, value: self.review.text(name, value, self.formats)
        )
        formatted = self.numeric | {name for name, kind in self.review.columns.items() if kind.checked}

        def text(key: str) -> str:
            row = {name: one for name, one in self.review.row(key, self.patch).items() if one is not None}
            more = (shown(name, row[name]) for name in formatted & row.keys())
            return " ".join((key, *map(to_text, row.values()), *more)).casefold()

        return [key for key in keys if all(map(text(key).__contains__, words))]

    def _sorted(self, keys: list[str]) -> list[str]:
        names = {str(index): name for index, name in enumerate(self.review.columns)}
        if (name := names.get(self.sort.removeprefix("-"))) is None:
            return keys
        values = {key: self.review.row(key, self.patch).get(name) for key in keys}
        ranks = {
            key: _rank(value, name in self.numeric) for key, value in values.items() if value is not None
        }
        ordered = sorted(ranks, key=ranks.__getitem__, reverse=self.sort.startswith("-"))
        return [*ordered, *(key for key in keys if key not in ranks)]

    def _page_size(self) -> int:
        texts = (
            one for row in self.review.proposed.values() for name in self.editable if (one := row.get(name))
        )
        if not any(isinstance(one, str) and len(one) > 40 for one in texts) and len(self.editable) < 10:
            return PAGE_ROWS
        rows = (self.review.row(key, self.current) for key in self.review.proposed)
        sizes = sorted(sum(min(_size(row.get(name)), _CELL_BYTES) for name in self.editable) for row in rows)
        return next((n for n in (PAGE_ROWS, 50, 20, 10, 5, 2) if sum(sizes[-n:]) <= _PAGE_BYTES), 1)

    def _line(self, index: int, key: str) -> Line:
        review, checkbox = self.review, None
        if not self.read_only and review.can_exclude(key):
            checkbox = f"x-{index}"
            self.draft.controls[checkbox] = (key, None, ["true"] * (key in self.current.excluded))
        is_mine = key in self.draft.cells or key in self.draft.excluded or key in self.draft.included
        authors = dict.fromkeys([*self.authors.get(key, ()), *["you"] * is_mine])
        name = (
            review.text(review.table.key, review.row(key, self.patch).get(review.table.key), self.formats)
            if review.table.key
            else key
        )
        cells = list(self._cells(index, key))
        return Line(
            key, name, cells, review.difference(key), checkbox, self.patch.excluded.get(key), list(authors)
        )

    def _cells(self, index: int, key: str) -> Iterator[Cell]:
        review, row = self.review, self.review.row(key, self.current)
        edits = self.draft.cells.get(key, {})
        history = [
            one for one in ((review.before or {}).get(key), review.proposed.get(key)) if one is not None
        ]
        for number, name in enumerate(self.columns):
            kind, value, control = review.columns[name], row.get(name), None
            if name in self.editable and key in review.proposed and _size(value) <= _CELL_BYTES:
                control = cell(review, key, name, value, self.formats, f"c-{index}-{number}")
                self.draft.controls[control.id] = (key, name, control.texts)
                if control.widget == "boolean" and name not in self.draft.checkboxes:
                    self.draft.checkboxes.append(name)
                if name in edits:
                    control.texts = edits[name][1]
                    control.errors = [self.errors[key, name]] if (key, name) in self.errors else []
            values = _distinct(kind, [*(one.get(name) for one in history), value])
            was = [review.text(name, one, self.formats) for one in values[: None if name in edits else -1]]
            is_shown = control is not None and control.widget != "fixed"
            yield Cell("" if is_shown else review.text(name, value, self.formats), was, control)


def _distinct(kind: FieldType, values: Sequence[Any]) -> list[Any]:
    return [
        value for index, value in enumerate(values) if not (index and kind.same(values[index - 1], value))
    ]


def _size(value: Any) -> int:
    return len(to_text(value).encode(errors="replace"))


def _rank(value: Any, is_numeric: bool) -> tuple[Any, ...]:
    """Order numbers by value, and text so that ``A-9`` comes before ``A-10``."""
    with suppress(ValueError):
        if is_numeric:
            return 0, to_decimal(value)
    return 1, re.sub(r"\d+", lambda digits: digits[0].zfill(30), to_text(value).casefold())
