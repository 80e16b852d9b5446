"""
Scan directories for bundles, cache the results, and find the bundle for a Dag.

An unchanged file costs one ``stat`` call. Each set of directories has one cache file, which all processes of
the user share and replace atomically. If it is missing or corrupt, all bundles are read again.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import stat
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from airflow_handoff import __version__
from airflow_handoff.bundles.metadata import Bundle, BundleMetadata, VerifiedBundle
from airflow_handoff.bundles.readers import Reader, identity, is_program
from airflow_handoff.bundles.sealed import read_checksummed_json, write_checksummed_json
from airflow_handoff.bundles.shipped import PrebuiltIndex, write_prebuilt_index
from airflow_handoff.exceptions import BundleError

_CACHE_FORMAT_VERSION = 1
#: A file modified within this many seconds could change again without getting a new timestamp.
_MIN_CACHEABLE_AGE_SECONDS = 0.1
#: The maximum number of invalid bundles to list in an error.
_MAX_LISTED_BUNDLES = 20
NOT_PACKED_REASON = "a program that is not packed"
NOT_PACKED_ADVICE = (
    "create a bundle with `handoff bundle build` in its project, or with `handoff bundle pack`"
)


class BundleNotFound(BundleError):
    """Raised when no valid bundle contains the Dag. The message lists the skipped bundles."""


class DuplicateBundle(BundleError):
    """
    Raised when more than one bundle contains the Dag.

    :param paths: The conflicting bundles.
    """

    def __init__(self, path: str, reason: str, paths: tuple[Path, ...]) -> None:
        super().__init__(path, reason)
        self.paths = paths


@dataclass(frozen=True)
class Rejected:
    """
    A bundle that cannot be used.

    :param reason: A description of the problem.
    """

    path: Path
    reason: str

    def __str__(self) -> str:
        return f"{self.path}: {self.reason}"


@dataclass(frozen=True)
class Catalogue:
    """
    The result of scanning the bundle directories.

    :param entries: The data read from each valid bundle, by path.
    :param rejected: The invalid bundles.
    :param unreadable: The directories that could not be read.
    :param other_paths: The files that are not bundles.
    """

    roots: tuple[Path, ...]
    kind: str
    entries: Mapping[str, Mapping[str, Any]]
    rejected: tuple[Rejected, ...] = ()
    unreadable: tuple[Rejected, ...] = field(default=())
    other_paths: tuple[str, ...] = field(default=(), repr=False)

    def list_unpacked_programs(self) -> list[Rejected]:
        """Return the programs that were probably deployed instead of their bundles. This reads each file."""
        if self.kind != "executable":
            return []
        paths = [path for path in map(Path, self.other_paths) if ".git" not in path.parts]
        reason = f"{NOT_PACKED_REASON}; {NOT_PACKED_ADVICE}"
        return [Rejected(path, reason) for path in paths if is_program(path)]

    def bundles(self) -> Iterator[Bundle]:
        """Yield every bundle that can be used."""
        return (_build_bundle(path, entry) for path, entry in self.entries.items())

    def find(self, dag_id: str) -> Bundle:
        """
        Return the bundle that contains a Dag.

        :raises BundleNotFound: If there is none.
        :raises DuplicateBundle: If there is more than one.
        """
        paths = [path for path, entry in self.entries.items() if dag_id in entry["metadata"].get("dags", ())]
        if len(paths) > 1 and self.kind == "executable":  # Removing the execute bit disables an old copy.
            paths = [path for path in paths if os.access(path, os.X_OK)] or paths
        if len(paths) == 1:
            return _build_bundle(paths[0], self.entries[paths[0]])
        location = ":".join(map(str, self.roots))
        if not paths:
            raise BundleNotFound(location, self._describe_missing_dag(dag_id))
        path_list = " and ".join(map(str, paths))
        raise DuplicateBundle(
            location,
            f"the Dag {dag_id!r} is in more than one bundle, {path_list}: remove all but one",
            tuple(map(Path, paths)),
        )

    def _describe_missing_dag(self, dag_id: str) -> str:
        message = f"the Dag {dag_id!r} was not found in {len(self.entries)} {self.kind} bundles"
        skipped_files = (*self.rejected, *self.unreadable, *self.list_unpacked_programs())
        problems = [str(skipped) for skipped in skipped_files]
        if problems:
            message += "; these could not be used: " + "; ".join(problems[:_MAX_LISTED_BUNDLES])
            if len(problems) > _MAX_LISTED_BUNDLES:
                message += f"; and {len(problems) - _MAX_LISTED_BUNDLES} more"
        elif not self.entries:
            message += f"; {len(self.other_paths)} other files are not bundles"
        return message


def _build_bundle(path: str, entry: Mapping[str, Any]) -> Bundle:
    metadata = BundleMetadata.model_validate(entry["metadata"])
    if entry.get("digests") is None:
        return Bundle(Path(path), entry["kind"], metadata)
    return VerifiedBundle(Path(path), entry["kind"], metadata, entry["digests"])


class BundleIndex:
    """
    Finds bundles in a set of directories. It is safe to use from multiple threads and processes.

    :param roots: The directories or individual files to scan.
    :param reader: The function that reads one file. See ``readers.py``.
    :param kind: The bundle kind, used in messages and the cache key. It must be unique to the reader.
    :param cache_dir: Defaults to ``airflow-handoff`` in the user's cache directory. It is used only if the
        current user owns it and other users cannot write to it.
    """

    def __init__(
        self,
        roots: Iterable[Path | str],
        reader: Reader,
        kind: str,
        cache_dir: Path | None = None,
    ) -> None:
        self.roots = tuple(Path(os.path.expanduser(root)).absolute() for root in roots)
        self.kind = kind
        self._reader = reader
        folder = cache_dir or _find_user_cache_dir()
        cache_key = json.dumps(
            [
                _CACHE_FORMAT_VERSION,
                __version__,
                kind,
                _fingerprint_reader(reader),
                [str(root) for root in self.roots],
            ]
        )
        self._cache_file: Path | None = None
        if folder:
            self._cache_file = folder / f"bundles-{hashlib.sha256(cache_key.encode()).hexdigest()[:24]}.json"

    def scan(self) -> Catalogue:
        """Scan the directories, reading only new and changed files."""
        cached_entries = self._load_cache()
        prebuilt_index = PrebuiltIndex(self.roots, self.kind)
        entries: dict[str, Any] = {}
        unreadable: list[Rejected] = []
        for path, file_stat in walk(self.roots, unreadable):
            key = list(identity(file_stat))
            entry = cached_entries.get(path)
            if entry is None or entry["key"] != key:
                entry = prebuilt_index.get_entry(path, file_stat, key)
            if entry is None:
                entry = {"key": key, **self._read_entry(Path(path))}
                if time.time() - max(file_stat.st_ctime, file_stat.st_mtime) < _MIN_CACHEABLE_AGE_SECONDS:
                    entry["unsettled"] = True
            entries[path] = entry
        cacheable_entries = {path: entry for path, entry in entries.items() if "unsettled" not in entry}
        if cacheable_entries != cached_entries:
            self._store_cache(cacheable_entries)
        return self._build_catalogue(entries, unreadable)

    def ship(self) -> list[Path]:
        """
        Write an index file into each directory for use in a container image, and return the paths.

        :raises OSError: If a directory is not writable.
        """
        index_paths = []
        for root in self.roots:
            if root.is_dir():
                entries = {path: self._read_entry(Path(path)) for path, _ in walk([root])}
                index_paths.append(write_prebuilt_index(root, self.kind, entries))
        return index_paths

    def _build_catalogue(self, entries: Mapping[str, Any], unreadable: Sequence[Rejected]) -> Catalogue:
        valid_entries = {}
        invalid_bundles = []
        other_paths = []
        for path, entry in entries.items():
            if "metadata" in entry:
                valid_entries[path] = entry
            elif "reason" in entry:
                invalid_bundles.append(Rejected(Path(path), entry["reason"]))
            else:
                other_paths.append(path)
        return Catalogue(
            self.roots,
            self.kind,
            valid_entries,
            tuple(invalid_bundles),
            tuple(unreadable),
            tuple(other_paths),
        )

    def find(self, dag_id: str) -> Bundle:
        """Return the bundle that contains a Dag. See :meth:`Catalogue.find`."""
        return self.scan().find(dag_id)

    def _read_entry(self, path: Path) -> dict[str, Any]:
        """Read a file into an index entry. An entry with the key ``unsettled`` must not be cached."""
        try:
            bundle = self._reader(path)
        except BundleError as error:
            if isinstance(error.__cause__, OSError):  # Do not cache I/O errors, which may be temporary.
                return {"reason": error.reason, "unsettled": True}
            return {"reason": error.reason}
        except Exception as error:  # A custom reader can raise anything.
            return {"reason": f"its reader failed: {type(error).__name__}: {error}", "unsettled": True}
        if bundle is None:
            return {}
        digests = dict(bundle.digests) if isinstance(bundle, VerifiedBundle) else None
        metadata = bundle.metadata.model_dump(mode="json", exclude_defaults=True)
        return {"kind": bundle.kind, "metadata": metadata, "digests": digests}

    def _load_cache(self) -> dict[str, Any]:
        """Return the cached entries, or none if the cache is unreadable or untrusted."""
        if self._cache_file is None:
            return {}
        return read_checksummed_json(self._cache_file, os.getuid())

    def _store_cache(self, entries: dict[str, Any]) -> None:
        """Update the cache, ignoring errors such as a full or read-only disk."""
        if self._cache_file is None:
            return
        with contextlib.suppress(OSError):
            self._cache_file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            folder_stat = self._cache_file.parent.stat()
            if folder_stat.st_uid == os.getuid() and not folder_stat.st_mode & stat.S_IWOTH:
                write_checksummed_json(self._cache_file, entries, 0o600)


def _fingerprint_reader(reader: Reader) -> str:
    """Return a fingerprint of a reader's code, so that editing the reader invalidates the cache."""
    function = getattr(reader, "__func__", reader)
    code = getattr(function, "__code__", None)
    if code is None:
        return ""
    constants = [constant for constant in code.co_consts if isinstance(constant, (str, bytes, int))]
    return hashlib.sha256(repr((code.co_code, code.co_names, constants)).encode()).hexdigest()


def _find_user_cache_dir() -> Path | None:
    try:
        base = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    except RuntimeError:
        return None
    if not base.is_absolute():
        return None
    return base / "airflow-handoff"


def walk(
    roots: Iterable[Path], unreadable: list[Rejected] | None = None
) -> Iterator[tuple[str, os.stat_result]]:
    """
    Yield every regular file under the roots with its ``stat`` result, in a stable order.

    Symbolic links are followed, and each file or directory is visited once. Hidden names come last, so that a
    linked file is reported under its visible name.

    :param unreadable: A list that receives the paths that could not be read.
    """
    visited_inodes: set[tuple[int, int]] = set()
    if unreadable is None:
        unreadable = []
    # Use strings, because creating thousands of Path objects would dominate the scan time.
    pending_paths = [str(root) for root in reversed(list(roots))]
    while pending_paths:
        path = pending_paths.pop()
        try:
            file_stat = os.stat(path)
            if (file_stat.st_dev, file_stat.st_ino) in visited_inodes:
                continue
            visited_inodes.add((file_stat.st_dev, file_stat.st_ino))
            if stat.S_ISREG(file_stat.st_mode):
                yield path, file_stat
            elif stat.S_ISDIR(file_stat.st_mode):
                names = sorted(os.listdir(path), key=lambda name: (name.startswith("."), name))
                pending_paths.extend(os.path.join(path, name) for name in reversed(names))
        except OSError as error:
            unreadable.append(Rejected(Path(path), f"cannot be read: {error.strerror}"))
