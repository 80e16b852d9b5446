"""
A prebuilt bundle index that is stored in the bundle directory of a container image.

Image layers do not preserve inodes or change times, so files are identified by relative path, size and
modification time in seconds. This is weaker than the key of a worker's cache, so the index is trusted only if
it is writable by its owner alone.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from airflow_handoff.bundles.sealed import read_checksummed_json, write_checksummed_json

INDEX_FILE_NAME = ".airflow-handoff-index.json"
#: Increment this when the data read from bundles changes. Releases with the same number share indexes.
_FORMAT_VERSION = 1


class PrebuiltIndex:
    """
    The entries in the prebuilt indexes of a set of directories.

    :param kind: The bundle kind.
    """

    def __init__(self, roots: Sequence[Path], kind: str) -> None:
        self._entries: dict[str, Mapping[str, Any]] = {}
        for root in roots:
            for relative_path, entry in read_prebuilt_index(root).get(kind, {}).items():
                self._entries[str(root / relative_path)] = entry

    def get_entry(self, path: str, file_stat: os.stat_result, key: list[int]) -> dict[str, Any] | None:
        """
        Return the entry for a file if the file is unchanged.

        :param key: The caller's cache key, which replaces the stored one.
        """
        entry = self._entries.get(path)
        if entry is None or entry["key"] != [file_stat.st_size, int(file_stat.st_mtime)]:
            return None
        return {**entry, "key": key}


def read_prebuilt_index(root: Path) -> dict[str, Any]:
    """Return the index entries of a directory by kind, or none if the index is untrusted."""
    data = read_checksummed_json(root / INDEX_FILE_NAME, 0, os.getuid())
    if data.get("format") != _FORMAT_VERSION:
        return {}
    entries_by_kind: dict[str, Any] = data["kinds"]
    return entries_by_kind


def write_prebuilt_index(root: Path, kind: str, entries: Mapping[str, Mapping[str, Any]]) -> Path:
    """
    Write the entries for one kind, preserving those of other kinds.

    :param entries: The entries by absolute path. Other files are included so that they are not read again.
    :raises OSError: If the directory is not writable.
    """
    entries_by_kind = read_prebuilt_index(root)
    entries_by_kind[kind] = {
        os.path.relpath(path, root): {"key": _build_file_key(path), **entry}
        for path, entry in entries.items()
        if "unsettled" not in entry and os.path.basename(path) != INDEX_FILE_NAME
    }
    write_checksummed_json(
        root / INDEX_FILE_NAME, {"format": _FORMAT_VERSION, "kinds": entries_by_kind}, 0o644
    )
    return root / INDEX_FILE_NAME


def _build_file_key(path: str) -> list[int]:
    file_stat = Path(path).stat()
    return [file_stat.st_size, int(file_stat.st_mtime)]
