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
from airflow_handoff.hitl.fields.containers import ListType, Record
from airflow_handoff.hitl.fields.numbers import Number
from airflow_handoff.hitl.fields.schema import resolve_schema_type
from airflow_handoff.hitl.presentation.text import escape_markdown, reveal_invisible

#: Wider records and longer lists get their own sections.
_MAX_COLUMNS = 12
_MAX_NUMBERED_COLUMNS = 30
_MAX_LIST_CHARS = 80
_ANY_TYPE = FieldType(schema={})
_NUMBER_TYPE = Number({})
_BULLET = "\N{BULLET}"
_PATH_SEPARATOR = "\N{SINGLE RIGHT-POINTING ANGLE QUOTATION MARK}"
_OPENING_QUOTE = "\N{LEFT DOUBLE QUOTATION MARK}"
_CLOSING_QUOTE = "\N{RIGHT DOUBLE QUOTATION MARK}"
_EMPTY_LABELS: Mapping[type, str] = {
    str: "(empty)",
    list: "(empty list)",
    tuple: "(empty list)",
    dict: "(no fields)",
}
_RESERVED_TEXTS = {EMPTY, "Yes", "No", *_EMPTY_LABELS.values()}
#: Text that could be taken for a formatted number, for a list or for quoted text.
_MISLEADING = re.compile(rf"-?\d+(([.,'\u2019 ]\d{{2,3}})+([.,]\d+)?|[.,]\d+)\Z|{_OPENING_QUOTE}|.*{_BULLET}")
#: A key that reads well as a label, such as ``cost_center``.
_IDENTIFIER = re.compile(r"[a-z][a-z0-9]*(_[a-z0-9]+)*")
_FRACTION_OF_A_SECOND = re.compile(r"\d\d:\d\d:\d\d\.\d")


class _Part(NamedTuple):
    """A value, or a field or item within one."""

    label: str
    value_type: FieldType
    value: Any


def render_value(
    value: Any, formats: Formats, schema: Mapping[str, Any] | None = None, *, numbered: bool = False
) -> str:
    """Render a JSON value. Mappings and lists become tables, and text becomes a code block.

    :param schema: Provides the labels, and identifies decimals and dates.
    :param numbered: Whether to give every flat row one numbered line, for a page that can scroll sideways.
    """
    return render_typed_value(resolve_schema_type(schema), value, formats, numbered=numbered)


def render_typed_value(value_type: FieldType, value: Any, formats: Formats, *, numbered: bool = False) -> str:
    """Like :func:`render_value`, for a field type."""
    return "\n\n".join(_render_blocks(_Part(label="", value_type=value_type, value=value), formats, numbered))


def _render_blocks(part: _Part, formats: Formats, numbered: bool) -> Iterator[str]:
    """Yield the blocks of a value. Each heading is a full path, because Markdown cannot nest tables."""
    heading = [f"**{escape_markdown(part.label)}**"] if part.label else []
    children = _list_children(part)
    if not children:
        yield from heading
        if isinstance(part.value, str) and part.value and _format_by_type(part, formats) is None:
            yield _render_code_block(part.value)
        else:
            yield escape_markdown(_format_scalar(part, formats))
        return
    if not isinstance(part.value, Mapping):
        render_table = _render_numbered_rows if numbered else _render_uniform_rows
        if table := render_table(children, formats):
            yield from (*heading, table)
            return

    inline_rows = []
    sections = []
    for child in children:
        cell = _render_cell(child, formats)
        if cell is None:
            sections.append(child)
        else:
            inline_rows.append([f"**{escape_markdown(child.label)}**", cell])
    if inline_rows:
        yield from heading
        yield _join_table_rows([["", ""], ["---", "---"], *inline_rows])
    for child in sections:
        path = f"{part.label} {_PATH_SEPARATOR} {child.label}" if part.label else child.label
        yield from _render_blocks(child._replace(label=path), formats, numbered)


def _to_record_type(value_type: FieldType) -> Record:
    if isinstance(value_type, Record):
        return value_type
    return Record({}, members={})


def _list_children(part: _Part) -> list[_Part]:
    value_type = part.value_type
    value = part.value
    if isinstance(value, list | tuple):
        item_type = value_type.item_type if isinstance(value_type, ListType) else _ANY_TYPE
        return [_Part(f"#{number}", item_type, item) for number, item in enumerate(value, 1)]
    if not isinstance(value, Mapping):
        return []
    record = _to_record_type(value_type)
    label_by_key = build_labels({key: record.get_member_type(key) for key in record.list_keys(value)})
    return [_Part(label, record.get_member_type(key), value[key]) for key, label in label_by_key.items()]


def build_labels(fields: Mapping[str, FieldType]) -> dict[str, str]:
    """Return a distinct label for each field."""
    label_by_key = {key: _format_label(value_type, key) for key, value_type in fields.items()}
    label_counts = Counter(label_by_key.values())
    for key, label in label_by_key.items():
        if label_counts[label] > 1:
            label_by_key[key] = _quote_text(key)
    return label_by_key


def format_cell(value_type: FieldType, value: Any, formats: Formats) -> str:
    """Format a single value as plain text."""
    return _format_scalar(_Part(label="", value_type=value_type, value=value), formats)


def fits_control(value: object) -> bool:
    """Return whether an input shows all of a JSON value."""
    if isinstance(value, str):
        is_fully_visible = reveal_invisible(value, block=True) == value and value == value.strip()
        return is_fully_visible and not _FRACTION_OF_A_SECOND.search(value)
    if isinstance(value, dict):
        return all(map(fits_control, (*value, *value.values())))
    if isinstance(value, list):
        return all(map(fits_control, value))
    return True


def render_rows(columns: Mapping[str, FieldType], rows: Sequence[Mapping[str, Any]], formats: Formats) -> str:
    """Render flat rows as one table."""
    if not rows:
        return ""
    label_by_key = build_labels(columns)
    parts = [
        [_Part(label, columns[key], row.get(key)) for key, label in label_by_key.items()] for row in rows
    ]
    cells = [[escape_markdown(_format_scalar(part, formats)) for part in row] for row in parts]
    return _render_grid(parts, cells)


def _format_label(value_type: FieldType, key: str) -> str:
    """Return a field's label. Other keys may be data, such as file names, and are not reworded."""
    label = value_type.format_label(key)
    if label == _ANY_TYPE.format_label(key) and not _IDENTIFIER.fullmatch(key):
        label = key
    is_clear = label[:1].isalnum() and not re.search(rf": |:\Z|{_PATH_SEPARATOR}", label)
    return reveal_invisible(label) if is_clear else _quote_text(label)


def _render_uniform_rows(rows: Sequence[_Part], formats: Formats) -> str | None:
    """Return a table if the rows are flat records with the same fields."""
    first_row = rows[0].value
    if not all(isinstance(row.value, Mapping) and row.value.keys() == first_row.keys() for row in rows):
        return None
    if not 0 < len(first_row) <= _MAX_COLUMNS:
        return None
    parts = [_list_children(row._replace(value={key: row.value[key] for key in first_row})) for row in rows]
    cells = [[_render_cell(part, formats) for part in row] for row in parts]
    if any(None in row for row in cells):
        return None
    return _render_grid(parts, cells)


def _render_numbered_rows(rows: Sequence[_Part], formats: Formats) -> str | None:
    """Like :func:`_render_uniform_rows`, but rows may lack fields and have line breaks."""
    if not all(isinstance(row.value, Mapping) for row in rows):
        return None
    names = dict.fromkeys(name for row in rows for name in row.value)
    if not 0 < len(names) <= _MAX_NUMBERED_COLUMNS:
        return None
    record = _to_record_type(rows[0].value_type)
    label_by_name = build_labels({name: record.get_member_type(name) for name in record.list_keys(names)})
    parts = []
    cells = []
    for number, row in enumerate(rows, 1):
        row_parts = [_Part("#", _ANY_TYPE, number)]
        row_cells: list[str | None] = [str(number)]
        for name, label in label_by_name.items():
            part = _Part(label, record.get_member_type(name), row.value.get(name))
            row_parts.append(part)
            if name not in row.value:
                row_cells.append("")
            elif isinstance(part.value, str):
                row_cells.append(escape_markdown(_format_scalar(part, formats)))
            else:
                row_cells.append(_render_cell(part, formats))
        parts.append(row_parts)
        cells.append(row_cells)
    if any(None in row for row in cells):
        return None
    return _render_grid(parts, cells)


def _render_grid(parts: Sequence[Sequence[_Part]], cells: Sequence[Sequence[str | None]]) -> str:
    alignment = ["---:" if all(map(_is_number, column)) else "---" for column in zip(*parts, strict=True)]
    return _join_table_rows([[escape_markdown(part.label) for part in parts[0]], alignment, *cells])


def _is_number(part: _Part) -> bool:
    return isinstance(part.value_type, Number) or part.value is None or type(part.value) in (int, float)


def _render_cell(part: _Part, formats: Formats) -> str | None:
    """Return a value on one line, or ``None`` if it needs a section."""
    if _is_single_line(part.value):
        return escape_markdown(_format_scalar(part, formats))
    if not isinstance(part.value, list | tuple) or not all(map(_is_single_line, part.value)):
        return None
    line = " ".join(f"{_BULLET} {_format_scalar(item, formats)}" for item in _list_children(part))
    return escape_markdown(line) if len(line) <= _MAX_LIST_CHARS else None


def _is_single_line(value: object) -> bool:
    if isinstance(value, str):
        return "\n" not in value
    has_items = value and type(value) in _EMPTY_LABELS
    return not has_items


def _format_scalar(part: _Part, formats: Formats) -> str:
    value = part.value
    if value is None:
        return EMPTY
    if (formatted := _format_by_type(part, formats)) is not None:
        return formatted
    if isinstance(value, bool):
        return "Yes" if value else "No"
    if not value and type(value) in _EMPTY_LABELS:
        return _EMPTY_LABELS[type(value)]
    if not isinstance(value, str):
        return _format_by_type(part._replace(value_type=_NUMBER_TYPE), formats) or json.dumps(value)
    if value in _RESERVED_TEXTS or _MISLEADING.match(value):
        return _quote_text(value)
    return reveal_invisible(value)


def _format_by_type(part: _Part, formats: Formats) -> str | None:
    """Format a choice, a number or a time as a form shows it. Return ``None`` for any other value."""
    value_type = part.value_type
    value = part.value
    if isinstance(value_type, Choice) and value_type.find_label(value) is not None:
        return reveal_invisible(value_type.format_for_display(value, formats))
    if value_type.checks_type and value_type.control != "code" and type(value) in (str, int, float):
        with suppress(ValueError, OverflowError):
            return value_type.format_exactly(value, formats)
    return None


def _quote_text(text: str) -> str:
    return f"{_OPENING_QUOTE}{reveal_invisible(text).replace(_CLOSING_QUOTE, '[U+201D]')}{_CLOSING_QUOTE}"


def _join_table_rows(rows: Iterable[Sequence[str | None]]) -> str:
    return "\n".join(f"| {' | '.join(map(str, row))} |" for row in rows)


def _render_code_block(text: str) -> str:
    longest_run = max(map(len, re.findall("`+", text)), default=0)
    fence = "`" * max(3, longest_run + 1)
    return f"{fence}\n{reveal_invisible(text, block=True)}\n{fence}"
