"""Tell a directory in ``[handoff] files_path`` from the empty mount point of a share that is away.

A directory that has been used has a folder for a Dag, or the marker. Both are folders, so they outlast a
retention rule for files. A Variable says that it has been used, because a new one is just as empty.
"""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import Callable
from pathlib import Path

from airflow_handoff._schema import keys
from airflow_handoff._store import objects, variables

_MARKER = ".handoff"
#: The doctor may write there without knowing whether the directory has been used.
_DOCTOR_FOLDER = "dag_id=handoff_doctor"
VariableReader = Callable[[str], str | None]


def require_mounted(read_variable: VariableReader, *, will_write: bool = False) -> None:
    """Raise :class:`StoreUnavailable` if the store is a directory that has been used, and is absent now."""
    root = _find_root()
    if root is None:
        return
    if _is_absent(root) and _is_known(root, read_variable):
        raise objects.StoreUnavailable(
            f"The directory {root} in [handoff] files_path has been used before, but is missing or empty "
            f"now. Mount its share. If it was emptied on purpose, create the folder {root / _MARKER}."
        )
    if will_write:
        with contextlib.suppress(OSError):  # The write reports it.
            objects.create_folder(root / _MARKER)


def record_use() -> None:
    """In the API server, note that the directory has been used."""
    root = _find_root()
    if root is not None and not _is_absent(root) and not _is_known(root, variables.read_from_database):
        variables.update_variable(_build_variable_name(root), lambda _: str(root))


def _find_root() -> Path | None:
    location = objects.Location.from_settings()
    return Path(location.root or "/") if location.is_local else None


def _is_absent(root: Path) -> bool:
    try:
        if (root / _MARKER).is_dir():
            return False
        names = (path.name for path in root.iterdir())
        return not any(name.startswith("dag_id=") and name != _DOCTOR_FOLDER for name in names)
    except OSError as error:
        return not isinstance(error, PermissionError)  # A worker needs no permission to list it.


def _is_known(root: Path, read_variable: VariableReader) -> bool:
    try:
        return read_variable(_build_variable_name(root)) is not None
    except variables.UnreadableVariable:
        return True


def _build_variable_name(root: Path) -> str:
    return keys.Variable.USED_DIRECTORY + hashlib.sha256(bytes(root)).hexdigest()[:16]
