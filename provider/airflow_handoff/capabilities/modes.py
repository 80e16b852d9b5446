"""Read and write manifest entries that are declared per authoring mode, as ``NAME: {MODE: ...}``."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from airflow_handoff.capabilities.dimensions import DimensionList, known_dimensions
from airflow_handoff.capabilities.document import Document, Keys


def flatten_modes(document: Document) -> Document:
    """Return the document with an entry ``NAME.MODE`` for each mode, preserving source locations."""
    section = document.data.get("capabilities") if isinstance(document.data, dict) else None
    if not isinstance(section, dict):
        return document
    implied = known_dimensions().implied_mode
    entries: dict[Any, Any] = {}
    moved: dict[Keys, Keys] = {}
    for name, entry in section.items():
        if _has_modes(entry):
            for mode, fields in entry.items():
                flat = str(name) if mode == implied else f"{name}.{mode}"
                entries[flat] = fields
                moved["capabilities", name, mode] = ("capabilities", flat)
        else:
            entries[name] = entry

    def move(keys: Keys) -> Keys:
        return (*moved.get(keys[:3], keys[:3]), *keys[3:])

    return replace(
        document,
        data={**document.data, "capabilities": entries},
        lines={move(keys): line for keys, line in document.lines.items()},
        written={move(keys): text for keys, text in document.written.items()},
    )


def _has_modes(entry: object) -> bool:
    if not isinstance(entry, dict) or "supported" in entry:
        return False
    known = {mode for modes in modes_by_name(known_dimensions()).values() for mode in modes}
    return bool(entry) and all(mode in known or isinstance(fields, dict) for mode, fields in entry.items())


def modes_by_name(dimensions: DimensionList) -> dict[str, dict[str, str]]:
    """Return the name of the dimension for each mode, for the names that have modes in any format."""
    found = nest(dimensions.by_any_name)
    for modes in found.values():
        if "" in modes:
            modes[dimensions.implied_mode] = modes.pop("")
    return {name: modes for name, modes in found.items() if modes.keys() != {dimensions.implied_mode}}


def nest(names: Iterable[str]) -> dict[str, dict[str, str]]:
    """Group the names of dimensions by manifest entry and mode. A name without a mode has the mode ``""``."""
    found: dict[str, dict[str, str]] = {}
    for name in names:
        entry, _, mode = name.partition(".")
        found.setdefault(entry, {})[mode] = name
    return found
