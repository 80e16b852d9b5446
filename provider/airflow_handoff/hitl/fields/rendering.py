"""Render a value as Markdown. Every channel derives its view of results and form values from this.

Values that differ must not look the same, so text that resembles another value is quoted, and characters
that cannot be seen are spelled out. The default layout is part of the ``v2:`` digest of a result, which a
retry must reproduce for requests that began before 0.3.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from airflow_handoff.hitl.fields.base import EMPTY, Choice, FieldType, Formats
from airflow_handoff.hitl.fields.containers import ListOf, Record
from airflow_handoff.hitl.fields.numbers import Number
from airflow_handoff.hitl.fields.schema import type_of
from airflow_handoff.hitl.presentation.text import escaped, visible

#: Wider records and longer lists get their own sections.
_MAX_COLUMNS = 12
_MAX_NUMBERED_COLUMNS = 30
_MAX_LIST_CHARS = 80
_ANY = FieldType({})
_NUMBER = Number({})
_BULLET = "\N{BULLET}"
_STEP = "\N{SINGLE RIGHT-POINTING ANGLE QUOTATION MARK}"
_OPEN = "\N{LEFT DOUBLE QUOTATION MARK}"
_CLOSE = "\N{RIGHT DOUBLE QUOTATION MARK}"
_BLANKS: Mapping[type, str] = {
    str: "(empty)",
    list: "(empty list)",
    tuple: "(empty list)",
    dict: "(no fields)",
}
_WORDS = {EMPTY, "Yes", "No", *_BLANKS.values()}
#: Text that could be taken for a formatted number, for a list or for quoted text.
_MISLEADING = re.compile(rf"-?\d+(([.,'\u2019 ]\d{{2,3}})+([.,]\d+)?|[.,]\d+)\Z|{_OPEN}|.*{_BULLET}")
#: A key that reads well as a label, such as ``cost_center``.
_IDENTIFIER = re.compile(r"[a-z][a-z0-9]*(_[a-z0-9]+)*")
_FRACTION_OF_A_SECOND = re.compile(r"\d\d:\d\d:\d\d\.\d")


class _Part(NamedTuple):
    """A value, or a field or item within one."""

    label: str
    kind: FieldType
    value: Any


def of_value(
    value: Any, formats: Formats, schema: Mapping[str, Any] | None = None, *, numbered: bool = False
) -> str:
    """Render a JSON value. Mappings and lists become tables, and text becomes a code block.

    :param schema: Provides the labels, and identifies decimals and dates.
    :param numbered: Whether to give every flat row one numbered line, for a page that can scroll sideways.
    """
    return of_type(type_of(schema), value, formats, numbered=numbered)


def of_type(value_type: FieldType, value: Any, formats: Formats, *, numbered: bool = False) -> str:
    """Like :func:`of_value`, for a field type."""
    return "\n\n".join(_blocks(_Part("", value_type, value), formats, numbered))


def _blocks(part: _Part, formats: Formats, numbered: bool) -> Iterator[str]:
    """Yield the blocks of a value. Each heading is a full path, because Markdown cannot nest tables."""
    heading = [f"**{escaped(part.label)}**"] if part.label else []
    children = _children(part)
    if not children:
        yield from heading
        if isinstance(part.value, str) and part.value and _formatted(part, formats) is None:
            yield _fenced(part.value)
        else:
            yield escaped(_scalar(part, formats))
        return
    if not isinstance(part.value, Mapping):
        render_table = _numbered if numbered else _columns
        if table := render_table(children, formats):
            yield from (*heading, table)
            return

    inline_rows = []
    sections = []
    for child in children:
        cell = _cell(child, formats)
        if cell is None:
            sections.append(child)
        else:
            inline_rows.append([f"**{escaped(child.label)}**", cell])
    if inline_rows:
        yield from heading
        yield _table([["", ""], ["---", "---"], *inline_rows])
    for child in sections:
        path = f"{part.label} {_STEP} {child.label}" if part.label else child.label
        yield from _blocks(child._replace(label=path), formats, numbered)


def _to_record_type(value_type: FieldType) -> Record:
    if isinstance(value_type, Record):
        return value_type
    return Record({}, members={})


def _children(part: _Part) -> list[_Part]:
    value_type = part.kind
    value = part.value
    if isinstance(value, list | tuple):
        item_type = value_type.item if isinstance(value_type, ListOf) else _ANY
        return [_Part(f"#{number}", item_type, item) for number, item in enumerate(value, 1)]
    if not isinstance(value, Mapping):
        return []
    record = _to_record_type(value_type)
    label_by_key = labels({key: record.member(key) for key in record.names(value)})
    return [_Part(label, record.member(key), value[key]) for key, label in label_by_key.items()]


def labels(fields: Mapping[str, FieldType]) -> dict[str, str]:
    """Return a distinct label for each field."""
    label_by_key = {key: _label(value_type, key) for key, value_type in fields.items()}
    label_counts = Counter(label_by_key.values())
    for key, label in label_by_key.items():
        if label_counts[label] > 1:
            label_by_key[key] = _quoted(key)
    return label_by_key


def cell_text(value_type: FieldType, value: Any, formats: Formats) -> str:
    """Format a single value as plain text."""
    return _scalar(_Part("", value_type, value), formats)


def fits_control(value: object) -> bool:
    """Return whether an input shows all of a JSON value."""
    if isinstance(value, str):
        is_fully_visible = visible(value, block=True) == value and value == value.strip()
        return is_fully_visible and not _FRACTION_OF_A_SECOND.search(value)
    if isinstance(value, dict):
        return all(map(fits_control, (*value, *value.values())))
    if isinstance(value, list):
        return all(map(fits_control, value))
    return True


def of_rows(columns: Mapping[str, FieldType], rows: Sequence[Mapping[str, Any]], formats: Formats) -> str:
    """Render flat rows as one table."""
    if not rows:
        return ""
    label_by_key = labels(columns)
    parts = [
        [_Part(label, columns[key], row.get(key)) for key, label in label_by_key.items()] for row in rows
    ]
    cells = [[escaped(_scalar(part, formats)) for part in row] for row in parts]
    return _grid(parts, cells)


def _label(value_type: FieldType, key: str) -> str:
    """Return a field's label. Other keys may be data, such as file names, and are not reworded."""
    label = value_type.label(key)
    if label == _ANY.label(key) and not _IDENTIFIER.fullmatch(key):
        label = key
    is_clear = label[:1].isalnum() and not re.search(rf": |:\Z|{_STEP}", label)
    return visible(label) if is_clear else _quoted(label)


def _columns(rows: Sequence[_Part], formats: Formats) -> str | None:
    """Return a table if the rows are flat records with the same fields."""
    first_row = rows[0].value
    if not all(isinstance(row.value, Mapping) and row.value.keys() == first_row.keys() for row in rows):
        return None
    if not 0 < len(first_row) <= _MAX_COLUMNS:
        return None
    parts = [_children(row._replace(value={key: row.value[key] for key in first_row})) for row in rows]
    cells = [[_cell(part, formats) for part in row] for row in parts]
    if any(None in row for row in cells):
        return None
    return _grid(parts, cells)


def _numbered(rows: Sequence[_Part], formats: Formats) -> str | None:
    """Like :func:`_columns`, but rows may lack fields and have line breaks."""
    if not all(isinstance(row.value, Mapping) for row in rows):
        return None
    names = dict.fromkeys(name for row in rows for name in row.value)
    if not 0 < len(names) <= _MAX_NUMBERED_COLUMNS:
        return None
    record = _to_record_type(rows[0].kind)
    label_by_name = labels({name: record.member(name) for name in record.names(names)})
    parts = []
    cells = []
    for number, row in enumerate(rows, 1):
        row_parts = [_Part("#", _ANY, number)]
        row_cells: list[str | None] = [str(number)]
        for name, label in label_by_name.items():
            part = _Part(label, record.member(name), row.value.get(name))
            row_parts.append(part)
            if name not in row.value:
                row_cells.append("")
            elif isinstance(part.value, str):
                row_cells.append(escaped(_scalar(part, formats)))
            else:
                row_cells.append(_cell(part, formats))
        parts.append(row_parts)
        cells.append(row_cells)
    if any(None in row for row in cells):
        return None
    return _grid(parts, cells)


def _grid(parts: Sequence[Sequence[_Part]], cells: Sequence[Sequence[str | None]]) -> str:
    alignment = ["---:" if all(map(_is_number, column)) else "---" for column in zip(*parts, strict=True)]
    return _table([[escaped(part.label) for part in parts[0]], alignment, *cells])


def _is_number(part: _Part) -> bool:
    return isinstance(part.kind, Number) or part.value is None or type(part.value) in (int, float)


def _cell(part: _Part, formats: Formats) -> str | None:
    """Return a value on one line, or ``None`` if it needs a section."""
    if _is_short(part.value):
        return escaped(_scalar(part, formats))
    if not isinstance(part.value, list | tuple) or not all(map(_is_short, part.value)):
        return None
    line = " ".join(f"{_BULLET} {_scalar(item, formats)}" for item in _children(part))
    return escaped(line) if len(line) <= _MAX_LIST_CHARS else None


def _is_short(value: object) -> bool:
    if isinstance(value, str):
        return "\n" not in value
    has_items = value and type(value) in _BLANKS
    return not has_items


def _scalar(part: _Part, formats: Formats) -> str:
    value = part.value
    if value is None:
        return EMPTY
    if (formatted := _formatted(part, formats)) is not None:
        return formatted
    if isinstance(value, bool):
        return "Yes" if value else "No"
    if not value and type(value) in _BLANKS:
        return _BLANKS[type(value)]
    if not isinstance(value, str):
        return _formatted(part._replace(kind=_NUMBER), formats) or json.dumps(value)
    if value in _WORDS or _MISLEADING.match(value):
        return _quoted(value)
    return visible(value)


def _formatted(part: _Part, formats: Formats) -> str | None:
    """Format a choice, a number or a time as a form shows it. Return ``None`` for any other value."""
    value_type = part.kind
    value = part.value
    if isinstance(value_type, Choice) and str(value) in (value_type.schema.get("values_display") or ()):
        return visible(value_type.display(value, formats))
    if value_type.checked and value_type.control != "code" and type(value) in (str, int, float):
        with suppress(ValueError, OverflowError):
            return value_type.exact(value, formats)
    return None


def _quoted(text: str) -> str:
    return f"{_OPEN}{visible(text).replace(_CLOSE, '[U+201D]')}{_CLOSE}"


def _table(rows: Iterable[Sequence[str | None]]) -> str:
    return "\n".join(f"| {' | '.join(map(str, row))} |" for row in rows)


def _fenced(text: str) -> str:
    longest_run = max(map(len, re.findall("`+", text)), default=0)
    fence = "`" * max(3, longest_run + 1)
    return f"{fence}\n{visible(text, block=True)}\n{fence}"
