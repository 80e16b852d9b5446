"""Checksummed JSON files that are trusted only if no other user can write to them."""

from __future__ import annotations

import hashlib
import json
import os
import stat
import tempfile
from pathlib import Path
from typing import Any


def read_checksummed_json(path: Path, *trusted_uids: int) -> dict[str, Any]:
    """
    Return the data in a file, or an empty dictionary if it is unreadable or untrusted.

    :param trusted_uids: The user IDs that are trusted to own the file.
    """
    try:
        with path.open("rb") as stream:
            file_stat = os.fstat(stream.fileno())
            if file_stat.st_uid not in trusted_uids or file_stat.st_mode & (stat.S_IWGRP | stat.S_IWOTH):
                return {}
            digest, _, content = stream.read().partition(b"\n")
    except OSError:
        return {}
    if hashlib.sha256(content).hexdigest().encode() != digest:
        return {}
    data: dict[str, Any] = json.loads(content)
    return data


def write_checksummed_json(path: Path, data: dict[str, Any], mode: int) -> None:
    """
    Write or replace a file atomically.

    :raises OSError: If writing fails. The temporary file is removed.
    """
    content = json.dumps(data, sort_keys=True, separators=(",", ":")).encode()
    descriptor, name = tempfile.mkstemp(prefix=f".{path.stem}.", dir=path.parent)
    temporary_path = Path(name)
    try:
        with os.fdopen(descriptor, "wb") as stream:
            stream.write(hashlib.sha256(content).hexdigest().encode() + b"\n" + content)
        temporary_path.chmod(mode)
        temporary_path.replace(path)
    except OSError:
        temporary_path.unlink(missing_ok=True)
        raise
