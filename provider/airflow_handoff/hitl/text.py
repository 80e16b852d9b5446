"""Format values and names as Markdown, escaping user-provided text.

The output becomes part of request bodies, so changing it changes their digests.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

#: Tables with more columns are shown as JSON.
_MAX_COLUMNS = 12
#: Nested values are shown as tables up to this depth, and as JSON below it.
_DEEPEST = 1
_NOTHING = "\N{EN DASH}"


def escaped(text: str) -> str:
    """Escape Markdown syntax in *text*."""
    # Underscores inside a word are literal in Markdown, so most task IDs need no escaping.
    return re.sub(r"(?<=[^\W_])_+(?=[^\W_])|([\\`*_\[\]<>~|])", lambda m: f"\\{m[1]}" if m[1] else m[0], text)


def cut(text: str, most: int) -> str:
    """Truncate *text* to *most* characters, at a word boundary if there is one nearby."""
    if len(text) <= most:
        return text
    retained = text[: most - 1]
    words = re.sub(r"\s\S*\Z", "", text[:most]).rstrip()
    return f"{words if most // 2 < len(words) < most else retained}…"


def titled(name: str) -> str:
    """Convert a field name to a label: ``cost_center`` becomes ``Cost center``."""
    words = name.replace("_", " ").strip() or name
    return f"{words[:1].upper()}{words[1:]}"


def starter(name: str | None, run_type: str | None) -> str:
    """Describe the user or event that triggered a Dag run."""
    if name:
        return name
    kinds = {"scheduled": "the schedule", "backfill": "a backfill", "operator_triggered": "another run"}
    if "asset" in (run_type or ""):
        return "an asset"
    return kinds.get(run_type or "", "somebody without a name")


# -- values as Markdown


def of_value(value: Any, titles: Mapping[str, str] | None = None) -> str:
    """Format a JSON value as Markdown. Mappings and lists of mappings become tables.

    :param titles: Labels by field name. Other labels are derived from the name.
    """
    return "\n\n".join(_blocks(value, titles or {}, 0))


def _blocks(value: Any, titles: Mapping[str, str], depth: int) -> Iterator[str]:
    if _is_plain(value):
        yield _cell(value) if "\n" not in str(value) else _fenced(str(value), "text")
    elif depth > _DEEPEST:
        yield _fenced(json.dumps(value, indent=2, ensure_ascii=False), "value")
    elif isinstance(value, Mapping):
        short = {name: item for name, item in value.items() if _fits(item)}
        if short:
            rows = [[f"**{_title(name, titles)}**", _cell(item)] for name, item in short.items()]
            yield _table(["", ""], rows)
        for name, item in value.items():
            if name not in short:
                yield f"**{_title(name, titles)}**"
                yield from _blocks(item, titles, depth + 1)
    elif columns := _columns(value):
        rows = [[_cell(row.get(name, "")) for name in columns] for row in value]
        yield _table([_title(name, titles) for name in columns], rows)
    elif all(map(_is_plain, value)):
        yield "\n".join(f"* {_cell(item)}" for item in value)
    else:
        yield _fenced(json.dumps(value, indent=2, ensure_ascii=False), "value")


def _columns(value: Sequence[Any]) -> list[str]:
    """Return the columns of a list of flat mappings, or an empty list for any other value."""
    if not all(isinstance(row, Mapping) and all(map(_fits, row.values())) for row in value):
        return []
    names = list(dict.fromkeys(name for row in value for name in row))
    return names if len(names) <= _MAX_COLUMNS else []


def _is_plain(value: Any) -> bool:
    return not isinstance(value, (Mapping, list, tuple)) or not value


def _fits(value: Any) -> bool:
    """Return whether a value fits in a table cell: a single-line scalar or a list of them."""
    if _is_plain(value):
        return "\n" not in str(value)
    return not isinstance(value, Mapping) and all(_is_plain(item) and _fits(item) for item in value)


def _cell(value: Any) -> str:
    if isinstance(value, (list, tuple)) and value:
        return ", ".join(map(_cell, value))
    if isinstance(value, bool):
        return "yes" if value else "no"
    if not value and value != 0:
        return _NOTHING
    return escaped(value if isinstance(value, str) else json.dumps(value))


def _title(name: Any, titles: Mapping[str, str]) -> str:
    return escaped(" ".join((titles.get(name) or titled(str(name))).split()))


def _table(head: Iterable[str], rows: Iterable[Iterable[str]]) -> str:
    lines = [list(head), *map(list, rows)]
    lines.insert(1, ["---"] * len(lines[0]))
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def _fenced(text: str, kind: str) -> str:
    fence = "`" * max(3, *(len(run) + 1 for run in re.findall("`+", text) or [""]))
    return f"{fence}{kind}\n{text}\n{fence}"
