"""The databases on which the deployment can run."""

from __future__ import annotations

import contextlib
import os

from dev.mysql import run_mysql
from dev.services import Postgres

if os.environ.get("HANDOFF_DATABASE") == "mysql":
    # Airflow chooses this default when its models are imported, which is before the database is started.
    os.environ["AIRFLOW__DATABASE__SQL_ENGINE_COLLATION_FOR_IDS"] = "utf8mb3_bin"


@contextlib.contextmanager
def database(kind, folder):
    """Yield the URL of an empty ``postgresql`` or ``mysql`` database, or else of SQLite in *folder*."""
    if kind == "mysql":
        with run_mysql() as url:
            yield url
    elif kind == "postgresql":
        with Postgres() as server:
            yield server.create("airflow")
    else:
        yield f"sqlite:///{folder / 'airflow.db'}"
