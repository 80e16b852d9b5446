"""Databases with pending requests from earlier versions (``tests/upgrade_fixtures``)."""

from __future__ import annotations

import base64
import html
import json
import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

import httpx
import sqlalchemy
from dev import migrated
from dev.services import Postgres
from dev.stack import ROOT, Stack
from scripts.environment import ENVIRONMENTS

if TYPE_CHECKING:
    from tests.system.browser import Browser

FIXTURES = ROOT / "tests" / "upgrade_fixtures"


@contextmanager
def database(name: str, folder: Path) -> Iterator[str]:
    """Create and fill a database for a fixture's Airflow version, and yield its SQLAlchemy URL.

    Migrate it before starting a newer Airflow.

    :param name: the name of the fixture file, without its extension.
    :param folder: the location of the SQLite file.
    """
    recorded = json.loads((FIXTURES / f"{name}.json").read_text())
    with ExitStack() as services:
        venv = ROOT / f".venv-{find_environment(name)}"
        template = migrated.get_template_path(venv, f"{recorded['database']} fixture")
        if recorded["database"] == "sqlite":
            url = f"sqlite:///{folder / 'airflow.db'}?timeout=120"
            migrated.create_sqlite_database(
                folder / "airflow.db", template, lambda: migrate(venv, url, folder)
            )
        else:
            server = services.enter_context(Postgres())
            url = server.create("airflow")
            migrated.fill_postgresql_database(server, "airflow", template, lambda: migrate(venv, url, folder))
        load(recorded, url)
        yield url


def find_environment(fixture: str) -> str:
    """Return the name of the environment with the Airflow release on which a fixture was recorded.

    Without one, it is that of the minor version. :func:`load` checks that its tables are the same.
    """
    release = json.loads((FIXTURES / f"{fixture}.json").read_text())["airflow"]
    names = (name for name, environment in ENVIRONMENTS.items() if environment.airflow == release)
    return next(names, release.rpartition(".")[0])


def migrate(venv: Path, url: str, home: Path) -> None:
    """Create Airflow's tables."""
    environment = {
        **{key: value for key, value in os.environ.items() if not key.startswith("AIRFLOW")},
        "AIRFLOW_HOME": str(home),
        "AIRFLOW__DATABASE__SQL_ALCHEMY_CONN": url,
    }
    subprocess.run(
        [venv / "bin" / "airflow", "db", "migrate"], env=environment, check=True, capture_output=True
    )


def load(recorded: dict[str, Any], url: str) -> None:
    """Insert all rows with their raw values, to avoid encoding them again."""
    engine = sqlalchemy.create_engine(url)
    mark = "?" if engine.dialect.name == "sqlite" else "%s"
    with engine.begin() as connection:
        revision = connection.exec_driver_sql("SELECT version_num FROM alembic_version").scalar()
        assert revision == recorded["revision"], f"the rows are of Airflow {recorded['airflow']}"
        for table, rows in recorded["tables"].items():  # parents first
            # A column that only some rows have is null in the others, and must not get its default.
            names = list(dict.fromkeys(name for row in rows for name in row))
            columns = ", ".join(f'"{name}"' for name in names)
            statement = f'INSERT INTO "{table}" ({columns}) VALUES ({", ".join([mark] * len(names))})'
            for row in rows:
                cells = (row.get(name) for name in names)
                values = (base64.b64decode(v["base64"]) if isinstance(v, dict) else v for v in cells)
                connection.exec_driver_sql(statement, tuple(values))
            if mark == "%s" and str(rows[0].get("id", "")).isdigit():  # new rows are numbered after these
                of = f"pg_get_serial_sequence('{table}', 'id')"
                connection.exec_driver_sql(f'SELECT setval({of}, (SELECT max(id) FROM "{table}"))')
    engine.dispose()


def unpause(stack: Stack, dag_id: str) -> None:
    """Unpause a Dag, so that the scheduler resumes its restored runs."""
    stack.client().patch(f"/api/v2/dags/{dag_id}", json={"is_paused": False}).raise_for_status()


def store_draft(browser: Browser, folder_name: str) -> None:
    """Put a fixture's ``draft.json`` into the browser's storage, as a closed tab would have left it."""
    draft = json.loads((FIXTURES / folder_name / "draft.json").read_text())
    script = """
      const saved = arguments[0];
      localStorage.setItem(saved.owner, JSON.stringify({saved, tab: '0.5', expires: Date.now() + 3600000}))"""
    browser.run(script, draft)


def read_recorded_link(name: str, dag_id: str) -> str:
    """Return a Dag's XCom ``link`` from a fixture of Airflow 3.4, because a clear removes it."""
    tables = json.loads((FIXTURES / f"{name}.json").read_text())["tables"]
    ti_ids = {row["id"] for row in tables["task_instance"] if row["dag_id"] == dag_id}
    (row,) = (row for row in tables["xcom_v2"] if row["key"] == "link" and row["task_instance_id"] in ti_ids)
    return json.loads(row["value"])


def answer_by_link(stack: Stack, link: str, option: str) -> httpx.Response:
    """Open a recorded signed link on the given Airflow and submit its form."""
    url, token = f"{stack.url}/handoff/link", link.partition("token=")[2]
    page = httpx.get(url, params={"token": token}, trust_env=False, timeout=60)
    hidden = re.findall(r'<input type="hidden" name="(\w+)" value="([^"]*)"', page.text)
    form = {**{name: html.unescape(value) for name, value in hidden}, "option": option}
    return httpx.post(url, data=form, trust_env=False, timeout=120)


def list_paid(stack, dag_id):
    """Return the items of a batch that are paid once its run has ended."""
    assert stack.wait_run(dag_id, "open") == "success"
    payments = (ti for ti in stack.task_instances(dag_id, "open") if ti["task_id"] == "pay")
    indexes = sorted(ti["map_index"] for ti in payments if ti["state"] == "success")
    return [stack.xcom(dag_id, "open", "pay", map_index=index) for index in indexes]
