"""
Read manifest entries that are declared per authoring mode, as ``name: {native: ..., stub: ...}``.

The native entry is the dimension ``name``, as in older manifests. The stub entry is ``name.stub``.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from airflow_handoff.capabilities.document import Document, Keys

STUB = ".stub"
_SUFFIXES = {"native": "", "stub": STUB}


def flatten_modes(document: Document) -> Document:
    """Return the document with one entry per mode, preserving source locations."""
    section = document.data.get("capabilities") if isinstance(document.data, dict) else None
    if not isinstance(section, dict):
        return document
    entries: dict[Any, Any] = {}
    moved: dict[Keys, Keys] = {}
    for name, entry in section.items():
        if isinstance(entry, dict) and entry and entry.keys() <= _SUFFIXES.keys():
            for mode, fields in entry.items():
                flat = f"{name}{_SUFFIXES[mode]}"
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
