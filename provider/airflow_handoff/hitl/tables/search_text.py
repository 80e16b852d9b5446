"""The text in which the inbox and the history search the rows of a table."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

#: Its size as JSON. With the rest of its audit log entry, it must fit MySQL's ``TEXT`` column.
MAX_CHARS = 45_000


def iter_cell_texts(
    rows: Sequence[Mapping[str, Any]], columns: Iterable[str], key_columns: Sequence[str]
) -> Iterator[str]:
    """Yield the values column by column, the keys first."""
    for name in sorted(columns, key=lambda name: name not in key_columns):
        yield from (str(row[name]) for row in rows if row.get(name) is not None)


def join_cell_texts(texts: Iterable[str], max_chars: int = MAX_CHARS) -> str:
    """Return as many distinct values as fit into *max_chars* of JSON."""
    cells: dict[str, None] = {}
    for cell in texts:
        cells[cell] = None
        if 2 * len(cells) > max_chars:  # Each needs at least one character and a space.
            break
    text = json.dumps(" ".join(cells))
    if len(text) > max_chars:
        # Cut the JSON string at a space, which cannot be part of an escape sequence.
        whole_words = text[1:max_chars].rpartition(" ")[0]
        text = f'"{whole_words}"'
    return str(json.loads(text))
