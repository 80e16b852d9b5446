"""Read and write attachments and uploads in ``[handoff] files_path``. Never call this on an event loop.

This uses Airflow's file systems directly. ``ObjectStoragePath`` keeps the first credentials of a connection
until the process ends, and reports each access as lineage.
"""

from __future__ import annotations

import contextlib
import errno
import hashlib
import os
import re
import stat
import threading
import time
import uuid
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote

from airflow_handoff.compat import settings
from airflow_handoff.exceptions import HandoffError

#: The store for the uploads of a test that has no ``files_path``. Its attachments stay in the database.
TEST_STORE_VARIABLE = "_HANDOFF_TEST_STORE"
_URL = re.compile(r"(?P<scheme>[a-z][a-z0-9+]*)://(?:(?P<conn_id>[^/]*)@)?(?P<root>.+)")
_SHA256 = re.compile(r"[0-9a-f]{64}")
_LOCAL_SCHEMES = ("file", "local")
#: A disk allows 255 bytes in a name, including ``run_id=``.
_MAX_ID_CHARS = 240
#: Building a client is expensive, so an outage must not cause that for every read.
_RECONNECT_SECONDS = 3.0


class StoreUnavailable(HandoffError):
    """Raised if the store cannot be used, so that it is unknown whether it has an object."""


class StoreTooSlow(StoreUnavailable):
    """Raised if the store has not answered yet."""


class ObjectKey(NamedTuple):
    """Identifies an object. The tasks and attempts of a run share it."""

    dag_id: str
    run_id: str
    sha256: str


@dataclass(frozen=True)
class Location:
    """The value of ``[handoff] files_path``.

    :param root: The bucket and the prefix, or an absolute path.
    """

    scheme: str
    conn_id: str | None
    root: str

    @classmethod
    def from_settings(cls) -> Location:
        """Parse the setting.

        :raises StoreUnavailable: If it is empty or invalid. The message omits it, in case it has a password.
        """
        text = settings.get_text("files_path") or os.environ.get(TEST_STORE_VARIABLE)
        if not text:
            raise StoreUnavailable("[handoff] files_path is not set.")
        match = _URL.fullmatch(text)
        if match is None or match["root"].startswith("/") != (match["scheme"] in _LOCAL_SCHEMES):
            raise StoreUnavailable(
                "[handoff] files_path must be a URL such as s3://conn_id@bucket/handoff or "
                "file:///shared/handoff."
            )
        if ":" in (match["conn_id"] or ""):
            raise StoreUnavailable("[handoff] files_path must have a connection ID instead of a password.")
        return cls(match["scheme"], match["conn_id"] or None, match["root"].rstrip("/"))

    @property
    def is_local(self) -> bool:
        """Whether it is a directory of this machine, which may be a mounted share."""
        return self.scheme in _LOCAL_SCHEMES

    def build_path(self, key: ObjectKey) -> str:
        """Return the path of an object, which is below the root whatever the key has."""
        if not _SHA256.fullmatch(key.sha256):
            raise FileNotFoundError(f"{key.sha256!r} is not a SHA-256.")
        return f"{self.root}/dag_id={_quote_id(key.dag_id)}/run_id={_quote_id(key.run_id)}/{key.sha256}"

    def __str__(self) -> str:
        connection = f"{self.conn_id}@" if self.conn_id else ""
        return f"{self.scheme}://{connection}{self.root}"


def _quote_id(text: str) -> str:
    """Return an ID as part of a folder's name. The IDs that Airflow generates stay as they are."""
    quoted = quote(text, safe=":+")
    if len(quoted) <= _MAX_ID_CHARS:
        return quoted
    return f"{quoted[:160]}-{hashlib.sha256(text.encode()).hexdigest()}"


@dataclass
class _Client:
    """A file system, and whether its connection may have been edited because it has failed."""

    file_system: Any
    created_at: float
    has_failed: bool = False

    @property
    def is_outdated(self) -> bool:
        return self.has_failed and time.monotonic() - self.created_at >= _RECONNECT_SECONDS


_clients: dict[Location, _Client] = {}
_clients_lock = threading.Lock()


def _get_client(location: Location) -> _Client:
    from airflow.sdk import BaseHook
    from airflow.sdk.io import get_fs

    with _clients_lock:
        client = _clients.get(location)
        if client is not None and not client.is_outdated:
            return client
        if client is not None:
            client.file_system.clear_instance_cache()  # Otherwise fsspec keeps every earlier client.
        if location.conn_id:
            # For an unknown connection, the Amazon provider would use the credentials of the machine.
            BaseHook.get_connection(location.conn_id)
        client = _Client(get_fs(location.scheme, location.conn_id), time.monotonic())
        _clients[location] = client
        return client


@contextlib.contextmanager
def _open_file_system(location: Location) -> Iterator[Any]:
    client = _get_client(location)
    try:
        yield client.file_system
    except Exception:
        client.has_failed = True
        raise


def read_object(key: ObjectKey, size: int, head_sha256: str | None = None) -> bytes | None:
    """Return the verified content of an object, or ``None`` if it is missing or was changed.

    This can block for minutes; see ``read_pool.py``.

    :param head_sha256: The hash of its first *size* bytes, to read only those.
    :raises StoreUnavailable: If the store fails.
    """
    with _use_store("read") as location:
        return _read_verified(location, key, size, head_sha256)


def _read_verified(
    location: Location, key: ObjectKey, size: int, head_sha256: str | None = None
) -> bytes | None:
    is_connected = False
    try:
        with _open_file_system(location) as file_system:
            is_connected = True
            # The extra byte reveals a longer object without loading it.
            content = _read_beginning(
                file_system, location.build_path(key), size if head_sha256 else size + 1
            )
    except (FileNotFoundError, IsADirectoryError, NotADirectoryError):
        if not is_connected:  # What is missing is something like the connection's key file.
            raise
        return None
    if hashlib.sha256(content).hexdigest() != (head_sha256 or key.sha256):
        return None
    return content


def _read_beginning(file_system: Any, path: str, max_bytes: int) -> bytes:
    # Stores refuse every range of an empty object, and each client raises another error for that.
    if max_bytes == 1 and file_system.size(path) == 0:
        return b""
    try:
        return bytes(file_system.cat_file(path, start=0, end=max_bytes))
    except OSError as error:
        if error.errno == errno.EINVAL and file_system.size(path) == 0:  # It was emptied in S3.
            return b""
        raise


def write_if_missing(key: ObjectKey, content: bytes) -> bool:
    """Write an object unless it is intact, because a bucket with versioning would keep another copy.

    :returns: Whether it is certain that the store had no intact copy.
    :raises StoreUnavailable: If the store fails.
    """
    location = Location.from_settings()
    was_missing = False
    # A worker needs no permission to read, and each client raises another error for that.
    with contextlib.suppress(Exception):
        if _read_verified(location, key, len(content)) is not None:
            return False
        was_missing = True
    write_object(key, content)
    return was_missing


def delete_object(key: ObjectKey) -> None:
    """Delete an object, if it exists.

    :raises StoreUnavailable: If the store fails, or forbids that.
    """
    with (
        _use_store("delete") as location,
        _open_file_system(location) as file_system,
        contextlib.suppress(FileNotFoundError),
    ):
        file_system.rm_file(location.build_path(key))


def write_object(key: ObjectKey, content: bytes) -> None:
    """Write an object. Readers never see a part of it.

    :raises StoreUnavailable: If the store fails.
    """
    with _use_store("write") as location:
        if location.is_local:
            _replace_file(Path(location.build_path(key)), content)
            return
        with _open_file_system(location) as file_system:
            file_system.pipe_file(location.build_path(key), content)


def create_folder(path: Path) -> None:
    """Create a folder and its parents. If the umask lets their group read, it may also write."""
    for folder in (*reversed(path.parents), path):
        if not folder.is_dir():
            folder.mkdir(exist_ok=True)
            with contextlib.suppress(OSError):  # Some shares have fixed modes.
                mode = folder.stat().st_mode
                folder.chmod(mode | stat.S_IWGRP if mode & stat.S_IRGRP else mode)


def _replace_file(path: Path, content: bytes) -> None:
    create_folder(path.parent)
    # The module tempfile would ignore the umask, and the API server may run as another user.
    partial_path = path.with_name(f".{uuid.uuid4().hex}.partial")
    try:
        partial_path.write_bytes(content)
        partial_path.replace(path)
    finally:
        partial_path.unlink(missing_ok=True)


@contextlib.contextmanager
def _use_store(action: str) -> Iterator[Location]:
    """Yield the location of the store, and convert every error to :class:`StoreUnavailable`."""
    location = Location.from_settings()
    try:
        yield location
    except Exception as error:
        cause = f"{type(error).__name__}: {error}".rstrip(".: ")
        raise StoreUnavailable(f"Cannot {action} in [handoff] files_path, {location} ({cause}).") from error
