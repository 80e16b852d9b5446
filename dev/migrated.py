"""Cache migrated databases, because copying one is much faster than ``airflow db migrate``."""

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

TEMPLATES = Path(__file__).resolve().parents[1] / ".airflow" / "migrated"


def get_template_path(venv: Path, kind: str) -> Path:
    """Return the cache path for an environment's database.

    :param kind: Any other setting that affects the schema.
    """
    # These names include the versions of Airflow and its providers, which determine the schema.
    packages = sorted(path.name for path in venv.glob("lib/*/site-packages/apache_airflow*.dist-info"))
    digest = hashlib.sha256(repr((packages, kind)).encode()).hexdigest()
    return TEMPLATES / f"{venv.name.lstrip('.')}-{digest[:16]}"


def create_sqlite_database(file: Path, template: Path, migrate: Callable[[], object]) -> None:
    """Create a SQLite database from the template, creating the template if necessary."""
    if template.exists():
        shutil.copyfile(template, file)
        return
    migrate()
    with (
        _write_atomically(template) as part,
        contextlib.closing(sqlite3.connect(file)) as source,
        contextlib.closing(sqlite3.connect(part)) as copy,
    ):
        source.backup(copy)


def fill_postgresql_database(
    server: Postgres, name: str, template: Path, migrate: Callable[[], object]
) -> None:
    """Fill a PostgreSQL database from the template, creating the template if necessary."""
    if template.exists():
        server.load(name, template)
        return
    migrate()
    with _write_atomically(template) as part:
        server.dump(name, part)


@contextlib.contextmanager
def _write_atomically(template: Path) -> Iterator[Path]:
    """Write the template atomically, because concurrent test runs share it."""
    template.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=template.parent) as folder:
        part = Path(folder) / "part"
        yield part
        os.replace(part, template)
