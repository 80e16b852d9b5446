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
from airflow_handoff.bundles.readers import Reader, identity
from airflow_handoff.bundles.sealed import read_sealed, write_sealed
from airflow_handoff.bundles.shipped import ShippedIndex, write_shipped
from airflow_handoff.exceptions import BundleError

_FORMAT = 1
#: A file modified within this many seconds could change again without getting a new timestamp.
_SETTLED = 0.1
#: The maximum number of invalid bundles to list in an error.
_NAMED = 20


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
    :param others: The number of files that are not bundles.
    :param unreadable: The directories that could not be read.
    """

    roots: tuple[Path, ...]
    kind: str
    entries: Mapping[str, Mapping[str, Any]]
    rejected: tuple[Rejected, ...] = ()
    others: int = 0
    unreadable: tuple[Rejected, ...] = field(default=())

    def bundles(self) -> Iterator[Bundle]:
        """Yield every bundle that can be used."""
        return (_bundle(path, entry) for path, entry in self.entries.items())

    def find(self, dag_id: str) -> Bundle:
        """
        Return the bundle that contains a Dag.

        :raises BundleNotFound: If there is none.
        :raises DuplicateBundle: If there is more than one.
        """
        found = [path for path, entry in self.entries.items() if dag_id in entry["metadata"].get("dags", ())]
        if len(found) > 1 and self.kind == "executable":  # Removing the execute bit disables an old copy.
            found = [path for path in found if os.access(path, os.X_OK)] or found
        if len(found) == 1:
            return _bundle(found[0], self.entries[found[0]])
        location = ":".join(map(str, self.roots))
        if not found:
            raise BundleNotFound(location, self._missing(dag_id))
        listed = " and ".join(map(str, found))
        raise DuplicateBundle(
            location,
            f"the Dag {dag_id!r} is in more than one bundle, {listed}: remove all but one",
            tuple(map(Path, found)),
        )

    def _missing(self, dag_id: str) -> str:
        message = f"the Dag {dag_id!r} was not found in {len(self.entries)} {self.kind} bundles"
        passed = [str(item) for item in (*self.rejected, *self.unreadable)]
        if passed:
            more = f"; and {len(passed) - _NAMED} more" if len(passed) > _NAMED else ""
            return f"{message}; these could not be used: {'; '.join(passed[:_NAMED])}{more}"
        return message if self.entries else f"{message}; {self.others} other files are not bundles"


def _bundle(path: str, entry: Mapping[str, Any]) -> Bundle:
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
        folder = cache_dir or _user_cache()
        name = json.dumps([_FORMAT, __version__, kind, _code(reader), [str(root) for root in self.roots]])
        self._file = folder and folder / f"bundles-{hashlib.sha256(name.encode()).hexdigest()[:24]}.json"

    def scan(self) -> Catalogue:
        """Scan the directories, reading only new and changed files."""
        cached = self._load()
        shipped = ShippedIndex(self.roots, self.kind)
        known: dict[str, Any] = {}
        fresh = False
        unreadable: list[Rejected] = []
        for path, found in walk(self.roots, unreadable):
            key = list(identity(found))
            entry = cached.get(path)
            if entry is None or entry["key"] != key:
                entry = shipped.get(path, found, key)
                fresh = fresh or entry is not None
            if entry is None:
                entry = {"key": key, **self._read(Path(path))}
                fresh = True
                if time.time() - max(found.st_ctime, found.st_mtime) < _SETTLED:
                    entry["unsettled"] = True
            known[path] = entry
        if fresh or known.keys() != cached.keys():
            retained = {path: entry for path, entry in known.items() if "unsettled" not in entry}
            if retained != cached:
                self._store(retained)
        return self._catalogue(known, unreadable)

    def ship(self) -> list[Path]:
        """
        Write an index file into each directory for use in a container image, and return the paths.

        :raises OSError: If a directory is not writable.
        """
        return [
            write_shipped(root, self.kind, {path: self._read(Path(path)) for path, _ in walk([root])})
            for root in self.roots
            if root.is_dir()
        ]

    def _catalogue(self, known: Mapping[str, Any], unreadable: Sequence[Rejected]) -> Catalogue:
        return Catalogue(
            self.roots,
            self.kind,
            {path: entry for path, entry in known.items() if "metadata" in entry},
            tuple(
                Rejected(Path(path), entry["reason"]) for path, entry in known.items() if "reason" in entry
            ),
            sum("metadata" not in entry and "reason" not in entry for entry in known.values()),
            tuple(unreadable),
        )

    def find(self, dag_id: str) -> Bundle:
        """Return the bundle that contains a Dag. See :meth:`Catalogue.find`."""
        return self.scan().find(dag_id)

    def _read(self, path: Path) -> dict[str, Any]:
        try:
            bundle = self._reader(path)
        except BundleError as error:
            found = {"reason": error.reason}
            # Do not cache I/O errors, which may be temporary.
            return {**found, "unsettled": True} if isinstance(error.__cause__, OSError) else found
        except Exception as error:  # A custom reader can raise anything.
            return {"reason": f"its reader failed: {type(error).__name__}: {error}", "unsettled": True}
        if bundle is None:
            return {}
        digests = dict(bundle.digests) if isinstance(bundle, VerifiedBundle) else None
        metadata = bundle.metadata.model_dump(mode="json", exclude_defaults=True)
        return {"kind": bundle.kind, "metadata": metadata, "digests": digests}

    def _load(self) -> dict[str, Any]:
        """Return the cached entries, or none if the cache is unreadable or untrusted."""
        return read_sealed(self._file, os.getuid()) if self._file else {}

    def _store(self, entries: dict[str, Any]) -> None:
        """Update the cache, ignoring errors such as a full or read-only disk."""
        if self._file is None:
            return
        with contextlib.suppress(OSError):
            self._file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            found = self._file.parent.stat()
            if found.st_uid == os.getuid() and not found.st_mode & stat.S_IWOTH:
                write_sealed(self._file, entries, 0o600)


def _code(reader: Any) -> str:
    """Return a fingerprint of a reader's code, so that editing the reader invalidates the cache."""
    code = getattr(getattr(reader, "__func__", reader), "__code__", None)
    if code is None:
        return ""
    texts = [item for item in code.co_consts if isinstance(item, (str, bytes, int))]
    return hashlib.sha256(repr((code.co_code, code.co_names, texts)).encode()).hexdigest()


def _user_cache() -> Path | None:
    try:
        base = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    except RuntimeError:
        return None
    return base / "airflow-handoff" if base.is_absolute() else None


def walk(
    roots: Iterable[Path], unreadable: list[Rejected] | None = None
) -> Iterator[tuple[str, os.stat_result]]:
    """
    Yield every regular file under the roots with its ``stat`` result, in a stable order.

    Symbolic links are followed, and each file or directory is visited once. Hidden names come last, so that a
    linked file is reported under its visible name.

    :param unreadable: A list that receives the paths that could not be read.
    """
    seen: set[tuple[int, int]] = set()
    unread = unreadable if unreadable is not None else []
    # Use strings, because creating thousands of Path objects would dominate the scan time.
    waiting = [str(root) for root in reversed(list(roots))]
    while waiting:
        path = waiting.pop()
        try:
            found = os.stat(path)
            if (found.st_dev, found.st_ino) in seen:
                continue
            seen.add((found.st_dev, found.st_ino))
            if stat.S_ISREG(found.st_mode):
                yield path, found
            elif stat.S_ISDIR(found.st_mode):
                names = sorted(os.listdir(path), key=lambda name: (name.startswith("."), name))
                waiting.extend(os.path.join(path, name) for name in reversed(names))
        except OSError as error:
            unread.append(Rejected(Path(path), f"cannot be read: {error.strerror}"))
