"""Read and write manifest entries that are declared per authoring mode, as ``NAME: {MODE: ...}``."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from airflow_handoff.capabilities.dimensions import DimensionList, load_known_dimensions
from airflow_handoff.capabilities.document import Document, KeyPath


def flatten_modes(document: Document) -> Document:
    """Return the document with an entry ``NAME.MODE`` for each mode, preserving source locations."""
    if not isinstance(document.data, dict):
        return document
    section = document.data.get("capabilities")
    if not isinstance(section, dict):
        return document
    implied_mode = load_known_dimensions().implied_mode
    entries: dict[Any, Any] = {}
    new_paths: dict[KeyPath, KeyPath] = {}
    for name, entry in section.items():
        if _has_modes(entry):
            for mode, fields in entry.items():
                flat_name = str(name) if mode == implied_mode else f"{name}.{mode}"
                entries[flat_name] = fields
                new_paths["capabilities", name, mode] = ("capabilities", flat_name)
        else:
            entries[name] = entry

    def flatten_path(keys: KeyPath) -> KeyPath:
        mode_path = keys[:3]
        return new_paths.get(mode_path, mode_path) + keys[3:]

    return replace(
        document,
        data={**document.data, "capabilities": entries},
        lines={flatten_path(keys): line for keys, line in document.lines.items()},
        scalar_texts={flatten_path(keys): text for keys, text in document.scalar_texts.items()},
    )


def _has_modes(entry: object) -> bool:
    if not isinstance(entry, dict) or "supported" in entry:
        return False
    modes_by_entry = collect_modes_by_entry(load_known_dimensions())
    known_modes = {mode for modes in modes_by_entry.values() for mode in modes}
    return bool(entry) and all(
        mode in known_modes or isinstance(fields, dict) for mode, fields in entry.items()
    )


def collect_modes_by_entry(dimensions: DimensionList) -> dict[str, dict[str, str]]:
    """Return the name of the dimension for each mode, for the names that have modes in any format."""
    modes_by_entry = group_by_entry_and_mode(dimensions.by_any_name)
    for modes in modes_by_entry.values():
        if "" in modes:
            modes[dimensions.implied_mode] = modes.pop("")
    return {
        name: modes for name, modes in modes_by_entry.items() if modes.keys() != {dimensions.implied_mode}
    }


def group_by_entry_and_mode(names: Iterable[str]) -> dict[str, dict[str, str]]:
    """Group the names of dimensions by manifest entry and mode. A name without a mode has the mode ``""``."""
    modes_by_entry: dict[str, dict[str, str]] = {}
    for name in names:
        entry, _, mode = name.partition(".")
        modes_by_entry.setdefault(entry, {})[mode] = name
    return modes_by_entry
