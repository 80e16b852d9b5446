"""Render a value as Markdown. Every channel derives its view of results and form values from this.

Values that differ must not look the same, so text that resembles another value is quoted, and characters
that cannot be seen are spelled out.
"""

from __future__ import annotations

import enum
import json
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from airflow_handoff.hitl.fields.base import EMPTY, Choice, FieldType, Formats, format_file
from airflow_handoff.hitl.fields.containers import ListType, Record
from airflow_handoff.hitl.fields.numbers import Number
from airflow_handoff.hitl.fields.schema import resolve_schema_type
from airflow_handoff.hitl.presentation.addresses import is_web_address
from airflow_handoff.hitl.presentation.prose import Prose, describe_whitespace, has_several_lines
from airflow_handoff.hitl.presentation.text import escape_markdown, reveal_invisible
from airflow_handoff.hitl.uploads import format_upload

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


class Layout(enum.Enum):
    """Where a rendered value goes."""

    #: Spells out every invisible character. It is part of stored digests, so it must never change.
    EXACT = enum.auto()
    #: For messages and Airflow's tab. Ordinary prose has no code points.
    MESSAGE = enum.auto()
    #: Also has links, and one numbered line for every flat row, because a page can scroll sideways.
    PAGE = enum.auto()


class _Part(NamedTuple):
    """A value, or a field or item within one."""

    label: str
    value_type: FieldType
    value: Any
    layout: Layout = Layout.EXACT

    @property
    def is_prose(self) -> bool:
        """Whether it is text whose ordinary invisible characters are shown as they are."""
        is_free_text = isinstance(self.value, str) and not isinstance(self.value_type, Choice)
        return is_free_text and self.layout is not Layout.EXACT


def render_value(
    value: Any, formats: Formats, schema: Mapping[str, Any] | None = None, *, layout: Layout = Layout.EXACT
) -> str:
    """Render a JSON value. Mappings and lists become tables, and text becomes a code block.

    :param schema: Provides the labels, and identifies decimals and dates.
    """
    return render_typed_value(resolve_schema_type(schema), value, formats, layout=layout)


def render_typed_value(value_type: FieldType, value: Any, formats: Formats, *, layout: Layout) -> str:
    """Like :func:`render_value`, for a field type."""
    return "\n\n".join(_render_blocks(_Part("", value_type, value, layout), formats))


def _render_blocks(part: _Part, formats: Formats) -> Iterator[str]:
    """Yield the blocks of a value. Each heading is a full path, because Markdown cannot nest tables."""
    heading = [f"**{escape_markdown(part.label)}**"] if part.label else []
    children = _list_children(part)
    if not children:
        yield from heading
        is_text = isinstance(part.value, str) and part.value and _format_by_type(part, formats) is None
        block = _render_code_block(part) if is_text and not _is_link(part) else _render_scalar(part, formats)
        yield _append_whitespace_note(block, [part])
        return
    if not isinstance(part.value, Mapping) and not any(map(format_upload, part.value)):
        render_table = _render_numbered_rows if part.layout is Layout.PAGE else _render_uniform_rows
        if table := render_table(children, formats):
            yield from (*heading, table)
            return

    inline_rows = []
    inline_parts = []
    sections = []
    for child in children:
        cell = _render_cell(child, formats)
        if cell is None:
            sections.append(child)
        else:
            inline_parts.append(child)
            inline_rows.append([f"**{escape_markdown(child.label)}**", cell])
    if inline_rows:
        yield from heading
        table = join_table_rows([["", ""], ["---", "---"], *inline_rows])
        yield _append_whitespace_note(table, inline_parts)
    for child in sections:
        path = join_labels(part.label, child.label)
        yield from _render_blocks(child._replace(label=path), formats)


def join_labels(parent_label: str, label: str) -> str:
    """Return the label of a nested field. A top-level field has no *parent_label*."""
    return f"{parent_label} {_PATH_SEPARATOR} {label}" if parent_label else label


def _to_record_type(value_type: FieldType) -> Record:
    if isinstance(value_type, Record):
        return value_type
    return Record({}, members={})


def _list_children(part: _Part) -> list[_Part]:
    value_type = part.value_type
    value = part.value
    if isinstance(value, list | tuple):
        item_type = value_type.item_type if isinstance(value_type, ListType) else _ANY_TYPE
        return [_Part(f"#{number}", item_type, item, part.layout) for number, item in enumerate(value, 1)]
    if not isinstance(value, Mapping) or format_upload(value):
        return []
    record = _to_record_type(value_type)
    label_by_key = build_labels({key: record.get_member_type(key) for key in record.list_keys(value)})
    return [
        _Part(label, record.get_member_type(key), value[key], part.layout)
        for key, label in label_by_key.items()
    ]


def build_labels(fields: Mapping[str, FieldType]) -> dict[str, str]:
    """Return a distinct label for each field."""
    label_by_key = {key: _format_label(value_type, key) for key, value_type in fields.items()}
    label_counts = Counter(label_by_key.values())
    for key, label in label_by_key.items():
        if label_counts[label] > 1:
            label_by_key[key] = _quote_text(key)
    return label_by_key


def format_cell(value_type: FieldType, value: Any, formats: Formats, layout: Layout = Layout.EXACT) -> str:
    """Format a single value as plain text. Only on a page can it have several lines."""
    return _format_scalar(_Part("", value_type, value, layout), formats)


def format_in_line(value_type: FieldType, value: Any, formats: Formats) -> str:
    """Format a value for a line that only reminds the reader of it. Its paragraphs run together."""
    return " ".join(filter(None, format_cell(value_type, value, formats, Layout.PAGE).split("\n")))


def fits_control(value: object, value_type: FieldType = _ANY_TYPE) -> bool:
    """Return whether an input shows all of a JSON value."""
    return _fits_control(_Part("", value_type, value, Layout.PAGE))


def _fits_control(part: _Part) -> bool:
    value = part.value
    if not isinstance(value, str):
        keys = [_Part("", _ANY_TYPE, key) for key in value] if isinstance(value, Mapping) else []
        return all(map(_fits_control, (*keys, *_list_children(part))))
    unindented = value.lstrip("\N{IDEOGRAPHIC SPACE}")
    if unindented != value.lstrip() or _FRACTION_OF_A_SECOND.search(value):
        return False
    if part.is_prose:
        return not Prose(value).has_hidden_chars
    return reveal_invisible(value, block=True) == value


def render_rows(
    columns: Mapping[str, FieldType],
    rows: Sequence[Mapping[str, Any]],
    formats: Formats,
    key_columns: Sequence[str] = (),
) -> str:
    """Render flat rows as one table, for Airflow's tab."""
    if not rows:
        return ""
    label_by_key = build_labels(columns)
    layouts = {key: Layout.EXACT if key in key_columns else Layout.MESSAGE for key in columns}
    parts = [
        [_Part(label, columns[key], row.get(key), layouts[key]) for key, label in label_by_key.items()]
        for row in rows
    ]
    cells = [[_render_scalar(part, formats) for part in row] for row in parts]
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
            part = _Part(label, record.get_member_type(name), row.value.get(name), row.layout)
            row_parts.append(part)
            if name not in row.value:
                row_cells.append("")
            elif isinstance(part.value, str):
                row_cells.append(_render_scalar(part, formats))
            else:
                row_cells.append(_render_cell(part, formats))
        parts.append(row_parts)
        cells.append(row_cells)
    if any(None in row for row in cells):
        return None
    return _render_grid(parts, cells)


def _render_grid(parts: Sequence[Sequence[_Part]], cells: Sequence[Sequence[str | None]]) -> str:
    alignment = ["---:" if all(map(_is_number, column)) else "---" for column in zip(*parts, strict=True)]
    table = join_table_rows([[escape_markdown(part.label) for part in parts[0]], alignment, *cells])
    return _append_whitespace_note(table, [part for row in parts for part in row])


def _append_whitespace_note(block: str, parts: Sequence[_Part]) -> str:
    items = [item for part in parts for item in _list_children(part) or [part]]
    note = describe_whitespace(item.value for item in items if item.is_prose)
    return f"{block}\n\n*{note}*" if note else block


def _is_number(part: _Part) -> bool:
    return isinstance(part.value_type, Number) or part.value is None or type(part.value) in (int, float)


def _render_cell(part: _Part, formats: Formats) -> str | None:
    """Return a value on one line, or ``None`` if it needs a section."""
    if _is_single_line(part.value):
        return _render_scalar(part, formats)
    if not isinstance(part.value, list | tuple) or not all(map(_is_single_line, part.value)):
        return None
    if any(map(_is_link, _list_children(part))):
        return None
    line = " ".join(f"{_BULLET} {_format_scalar(item, formats)}" for item in _list_children(part))
    return escape_markdown(line) if len(line) <= _MAX_LIST_CHARS else None


def _is_single_line(value: object) -> bool:
    if isinstance(value, str):
        return "\n" not in value
    has_items = value and type(value) in _EMPTY_LABELS
    return not has_items or format_upload(value) is not None


def _is_link(part: _Part) -> bool:
    return part.layout is Layout.PAGE and part.is_prose and is_web_address(part.value)


def _render_scalar(part: _Part, formats: Formats) -> str:
    """Return a single value as one line of Markdown."""
    if _is_link(part):
        # Unlike an autolink, this syntax can escape a vertical bar both inside and outside a table.
        address = escape_markdown(part.value)
        return f"[{address}](<{address}>)"
    return escape_markdown(_format_scalar(part, formats)).replace("\n", "&#10;")


def _format_scalar(part: _Part, formats: Formats) -> str:
    value = part.value
    if value is None:
        return EMPTY
    if label := format_file(value, formats):
        return reveal_invisible(label)
    if (formatted := _format_by_type(part, formats)) is not None:
        return formatted
    if isinstance(value, bool):
        return "Yes" if value else "No"
    if not value and type(value) in _EMPTY_LABELS:
        return _EMPTY_LABELS[type(value)]
    if not isinstance(value, str):
        return _format_by_type(part._replace(value_type=_NUMBER_TYPE), formats) or json.dumps(value)
    if not part.is_prose:
        text = reveal_invisible(value)
    elif part.layout is Layout.PAGE and has_several_lines(value) and not value.startswith(" "):
        text = Prose(value).reveal_hidden()
    else:
        text = Prose(value, block=False).reveal_hidden()
    if value in _RESERVED_TEXTS or _MISLEADING.match(value):
        return _add_quotes(text)
    return text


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
    return _add_quotes(reveal_invisible(text))


def _add_quotes(revealed_text: str) -> str:
    return f"{_OPENING_QUOTE}{revealed_text.replace(_CLOSING_QUOTE, '[U+201D]')}{_CLOSING_QUOTE}"


def join_table_rows(rows: Iterable[Sequence[str | None]]) -> str:
    """Return a table of cells that are Markdown already. The second row has their alignment."""
    return "\n".join(f"| {' | '.join(map(str, row))} |" for row in rows)


def _render_code_block(part: _Part) -> str:
    longest_run = max(map(len, re.findall("`+", part.value)), default=0)
    fence = "`" * max(3, longest_run + 1)
    if part.is_prose:
        text = Prose(part.value).reveal_hidden().rstrip("\n")
    else:
        text = reveal_invisible(part.value, block=True)
    return f"{fence}\n{text}\n{fence}"
