"""Unpacks a bundle into a cache, so that it has ordinary files and Python keeps their bytecode.

Each version has its own folder, named by its digest, so replacing a bundle does not affect a running task.
"""

from __future__ import annotations

import fcntl
import os
import stat

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import BinaryIO

#: The file that lists the unpacked files. A process that uses them holds a shared lock on it.
_INDEX = "index"
_FILES = "files"
CHUNK_BYTES = 1024 * 1024
_KEEP_SECONDS = 24 * 3600


def unpack_files(bundle: BinaryIO, length: int, digest: str) -> str:
    """Return the folder with the files of the zip archive that starts at the position of *bundle*."""
    cache = _find_cache()
    folder = os.path.join(cache, digest)
    if not _claim_folder(folder):
        _write_folder(folder, bundle, length, digest)
        _claim_folder(folder)
        _remove_unused_folders(cache)
    return os.path.join(folder, _FILES)


def extract_archive(archive: str, folder: str) -> list[str]:
    """Write the files of an archive and return their names. They are read-only, because tasks share them."""
    from zipfile import ZipFile

    with ZipFile(archive) as packed:
        members = [member for member in packed.infolist() if not member.is_dir()]
        for member in members:
            os.chmod(packed.extract(member, folder), 0o444 | (member.external_attr >> 16 & 0o111))
    return [member.filename for member in members]


def _find_cache() -> str:
    """Return a folder to which only this user can write."""
    home = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
    temporary = os.environ.get("TMPDIR") or "/tmp"  # noqa: S108 - its owner is checked
    candidates = (f"{home}/airflow-handoff/python", f"{temporary}/airflow-handoff-python-{os.getuid()}")
    for folder in filter(os.path.isabs, candidates):
        try:
            os.makedirs(folder, 0o700, exist_ok=True)
            found = os.lstat(folder)
        except OSError:
            continue
        is_private = stat.S_ISDIR(found.st_mode) and found.st_uid == os.getuid() and not found.st_mode & 0o022
        if is_private and os.access(folder, os.W_OK):
            return folder
    raise OSError(f"cannot unpack the bundle into {' or '.join(candidates)}; set TMPDIR to a writable folder")


def _claim_folder(folder: str) -> bool:
    """Return whether a folder has all its files unchanged. If so, it stays until this process exits."""
    try:
        descriptor = os.open(os.path.join(folder, _INDEX), os.O_RDONLY)
    except OSError:
        return False
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH)
        os.utime(descriptor)
    except OSError:  # Some network file systems have no locks.
        pass
    if _is_intact(folder):
        return True
    os.close(descriptor)
    return False


def _is_intact(folder: str) -> bool:
    try:
        with open(os.path.join(folder, _INDEX), "rb") as file:
            index = file.read()
        names = [entry.split(b" ", 2)[-1] for entry in index.split(b"\0")]
        return index == _build_index(folder, names)
    except OSError:
        return False


def _build_index(folder: str, names: list[bytes]) -> bytes:
    prefix = os.fsencode(os.path.join(folder, _FILES, ""))
    entries = []
    for name in names:
        found = os.stat(prefix + name)
        entries.append(b"%d %d %s" % (found.st_size, found.st_mtime_ns, name))
    return b"\0".join(entries)


def _copy_archive(bundle: BinaryIO, length: int, digest: str, target: str) -> None:
    from hashlib import sha256

    actual = sha256()
    with open(target, "wb") as archive:
        while chunk := bundle.read(min(CHUNK_BYTES, length - archive.tell())):
            actual.update(chunk)
            archive.write(chunk)
    if actual.hexdigest() != digest:
        raise ValueError("invalid bundle: its files were changed after packing, or while they were read")


def _write_folder(folder: str, bundle: BinaryIO, length: int, digest: str) -> None:
    """Create a folder in one step. Other processes may be doing the same."""
    import tempfile

    with tempfile.TemporaryDirectory(dir=os.path.dirname(folder)) as scratch:
        archive = os.path.join(scratch, "files.zip")
        _copy_archive(bundle, length, digest, archive)
        new_folder = os.path.join(scratch, "new")
        names = extract_archive(archive, os.path.join(new_folder, _FILES))
        with open(os.path.join(new_folder, _INDEX), "wb") as index:
            index.write(_build_index(new_folder, list(map(os.fsencode, names))))
        try:
            if os.path.exists(folder) and not _is_intact(folder):
                os.rename(folder, os.path.join(scratch, "damaged"))
        except FileNotFoundError:  # Another process has moved it.
            pass
        try:
            os.rename(new_folder, folder)
        except OSError:
            if not _is_intact(folder):
                raise


def _remove_unused_folders(cache: str) -> None:
    for name in os.listdir(cache):
        try:
            _remove_if_unused(os.path.join(cache, name))
        except OSError:  # It is locked, or another process has removed it.
            pass


def _remove_if_unused(folder: str) -> None:
    import shutil
    import time

    index = os.path.join(folder, _INDEX)
    # A process that was killed while it unpacked has left a folder without an index.
    descriptor = os.open(index if os.path.exists(index) else folder, os.O_RDONLY)
    try:
        if os.fstat(descriptor).st_mtime < time.time() - _KEEP_SECONDS:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            shutil.rmtree(folder)
    finally:
        os.close(descriptor)
