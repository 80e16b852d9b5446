"""Databases as ``airflow db migrate`` leaves them, kept: the command takes ten seconds, a copy takes one."""

from __future__ import annotations

import contextlib
import hashlib
import os
import shutil
import sqlite3
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

from dev.services import Postgres

KEPT = Path(__file__).resolve().parents[1] / ".airflow" / "migrated"


def kept(venv: Path, kind: str) -> Path:
    """Return where a migrated database of an environment is kept; another environment has another place.

    :param kind: all else that decides which tables there are.
    """
    stamp = venv / "handoff-stamp"
    digest = hashlib.sha256(f"{stamp.read_text() if stamp.exists() else ''}\0{kind}".encode()).hexdigest()
    return KEPT / f"{venv.name.lstrip('.')}-{digest[:16]}"


def sqlite(file: Path, template: Path, migrate: Callable[[], object]) -> None:
    """Make an SQLite file, and its template where there is none."""
    if template.exists():
        shutil.copyfile(template, file)
        return
    migrate()
    with (
        _whole(template) as part,
        contextlib.closing(sqlite3.connect(file)) as made,
        contextlib.closing(sqlite3.connect(part)) as copy,
    ):
        made.backup(copy)


def postgresql(server: Postgres, name: str, template: Path, migrate: Callable[[], object]) -> None:
    """Fill a database of a private server, and make its template where there is none."""
    if template.exists():
        server.load(name, template)
        return
    migrate()
    with _whole(template) as part:
        server.dump(name, part)


@contextlib.contextmanager
def _whole(template: Path) -> Iterator[Path]:
    """Let the template appear when it is complete: another run may be waiting for it or making it, too."""
    template.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=template.parent) as folder:
        part = Path(folder) / "part"
        yield part
        os.replace(part, template)
