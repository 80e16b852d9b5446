"""Convert a SQLite database to a fixture. The recording scripts run this under earlier releases."""

from __future__ import annotations

import base64
import json
import socket
import sqlite3
from collections.abc import Iterable
from pathlib import Path

#: Filled by ``airflow db migrate``.
SEEDED = {"alembic_version", "slot_pool", "log_template", "sqlite_sequence"}


def dump(file: Path, commit: str, url: str, folders: Iterable[Path], airflow: str = "3.4.0") -> str:
    """Return the fixture, with placeholders for the server's URL, local folders and host names."""
    text = _as_json(file, commit, airflow).replace(url, "http://airflow.example.org")
    for folder in folders:
        text = text.replace(str(folder), "/opt/airflow")
    for host in (socket.getfqdn(), socket.gethostname()):
        for quote in ('"', '\\"'):
            text = text.replace(f"{quote}{host}{quote}", f"{quote}worker.example.org{quote}")
    return text


def _as_json(file: Path, commit: str, airflow: str) -> str:
    """Return the database as JSON with one row per line, omitting null columns."""
    database = sqlite3.connect(file)
    database.row_factory = sqlite3.Row
    tables = []
    for (name,) in database.execute("SELECT name FROM sqlite_master WHERE type = 'table'"):
        rows = [
            json.dumps(
                {column: value for column, value in dict(row).items() if value is not None},
                default=lambda binary: {"base64": base64.b64encode(binary).decode()},
            )
            for row in database.execute(f'SELECT * FROM "{name}"')
        ]
        if rows and name not in SEEDED:
            tables.append(f'"{name}": [\n' + ",\n".join(rows) + "\n]")
    (revision,) = database.execute("SELECT version_num FROM alembic_version").fetchone()
    head = json.dumps({"airflow": airflow, "database": "sqlite", "revision": revision, "handoff": commit})
    return head[:-1] + ', "tables": {\n' + ",\n".join(tables) + "\n}}\n"
