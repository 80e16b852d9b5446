"""Set up an in-process Airflow with a temporary database and an execution API."""

from __future__ import annotations

import contextlib
import functools
import inspect
import json
import os
import secrets
import subprocess
import sys
import tempfile
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from airflow_handoff._airflow import dagfiles
from airflow_handoff._store.objects import TEST_STORE_VARIABLE
from airflow_handoff.compat.settings import get_text
from airflow_handoff.compat.versions import HAS_AWAITING_INPUT
from airflow_handoff.exceptions import HandoffError

if TYPE_CHECKING:
    from airflow.sdk import DAG

BUNDLE_NAME = "handoff-tests"


class DagFileUnreadable(HandoffError):
    """A Dag file cannot be imported or does not define the requested Dag."""


def use_private_database(folder: Path) -> None:
    """Switch this process to a new SQLite database and an empty Dags folder under *folder*.

    The change is permanent, so the deployment's database is never accessed afterwards.
    """
    from airflow import settings

    dagfiles.remember_dags_folders()
    use_private_file_store()
    dags_folder = folder / "dags"
    dags_folder.mkdir(parents=True)
    bundle_classpath = "airflow.dag_processing.bundles.local.LocalDagBundle"
    bundles = [{"name": BUNDLE_NAME, "classpath": bundle_classpath, "kwargs": {"path": str(dags_folder)}}]
    os.environ.update(
        {
            "AIRFLOW__DATABASE__SQL_ALCHEMY_CONN": f"sqlite:///{folder / 'airflow.db'}",
            # Airflow 3.4 cannot close pooled connections at interpreter exit.
            "AIRFLOW__DATABASE__SQL_ALCHEMY_POOL_ENABLED": "False",
            "AIRFLOW__CORE__LOAD_EXAMPLES": "False",
            "AIRFLOW__CORE__DAGS_FOLDER": str(dags_folder),
            "AIRFLOW__DAG_PROCESSOR__DAG_BUNDLE_CONFIG_LIST": json.dumps(bundles),
            # Otherwise, a second Dag with the same ID would not replace the first.
            "AIRFLOW__CORE__MIN_SERIALIZED_DAG_UPDATE_INTERVAL": "0",
            # The resume delay is unnecessary without a scheduler.
            "AIRFLOW__HANDOFF__SETTLE_SECONDS": "0",
        }
    )
    os.environ.setdefault("AIRFLOW__API_AUTH__JWT_SECRET", secrets.token_hex(32))
    os.environ.pop("AIRFLOW__DATABASE__SQL_ALCHEMY_CONN_ASYNC", None)
    untyped_settings: Any = settings
    untyped_settings.MIN_SERIALIZED_DAG_UPDATE_INTERVAL = 0  # Airflow 3.1 has read it already
    untyped_settings.configure_vars()
    settings.dispose_orm(do_log=False)
    untyped_settings.configure_orm()
    _create_tables()
    get_in_process_api().transport  # noqa: B018 - starts it


def use_private_file_store() -> None:
    """Replace ``[handoff] files_path`` with a temporary folder. If it is empty, the lower limits stay."""
    variable = "AIRFLOW__HANDOFF__FILES_PATH" if get_text("files_path") else TEST_STORE_VARIABLE
    os.environ[variable] = f"file://{_create_file_folder().name}"


@functools.cache
def _create_file_folder() -> tempfile.TemporaryDirectory[str]:
    """Return a folder that is removed when this process ends."""
    return tempfile.TemporaryDirectory(prefix="handoff-files-")


def _create_tables() -> None:
    from airflow.dag_processing.bundles.manager import DagBundlesManager
    from airflow.utils.db import initdb

    initdb()
    DagBundlesManager().sync_bundles_to_db()  # type: ignore[no-untyped-call]


@functools.cache
def get_in_process_api() -> Any:
    """Create the execution API once, and wait until it has started."""
    import asyncio

    import httpx
    from a2wsgi import ASGIMiddleware
    from airflow.api_fastapi.execution_api.app import InProcessExecutionAPI

    api = InProcessExecutionAPI()
    if HAS_AWAITING_INPUT:  # Airflow 3.3 and later wait for startup.
        return api
    middleware = ASGIMiddleware(api.app)
    lifespan_stack = contextlib.AsyncExitStack()
    lifespan = api.app.router.lifespan_context(api.app)
    startup = asyncio.run_coroutine_threadsafe(lifespan_stack.enter_async_context(lifespan), middleware.loop)
    startup.result(timeout=60)
    transport = httpx.WSGITransport(app=middleware)  # type: ignore[arg-type]
    # Keep a reference to the exit stack, or the lifespan ends when it is garbage collected.
    return SimpleNamespace(app=api.app, transport=transport, started=lifespan_stack)


def load_dags(path: Path) -> dict[str, DAG]:
    """Import a Dag file and return its Dags by id.

    :raises DagFileUnreadable: If the import fails or defines no Dag.
    """
    if not path.is_file():
        raise DagFileUnreadable(f"{path} is not a file. Pass the path of a Dag file.")
    dags, failures = dagfiles.import_dags([path])
    if failures:
        failure = failures[0]
        line = f"line {failure.line}: " if failure.line else ""
        raise DagFileUnreadable(f"{path} cannot be imported: {line}{failure.cause}")
    if not dags:
        raise DagFileUnreadable(f"{path} defines no Dag.")
    return {dag.dag_id: dag for dag in dags}


def write_dag(dag: DAG) -> None:
    """Serialize *dag* to the database, as the Dag processor does."""
    from airflow.dag_processing.collection import update_dag_parsing_results_in_db
    from airflow.serialization.serialized_objects import LazyDeserializedDAG
    from airflow.utils.session import create_session

    parameters = inspect.signature(update_dag_parsing_results_in_db).parameters
    options: dict[str, Any] = {}
    if "files_parsed" in parameters:  # Not in 3.1.0.
        options["files_parsed"] = set()
    with create_session(scoped=False) as session:
        update_dag_parsing_results_in_db(
            BUNDLE_NAME,
            None,  # bundle version
            [LazyDeserializedDAG.from_dag(dag)],
            {},  # import errors
            None,  # parse duration
            set(),  # warnings
            session=session,
            **options,
        )


def serve_api(port: int) -> subprocess.Popen[bytes]:
    """Start a loopback API server on the temporary database, with every user as an admin.

    The caller must terminate the process.
    """
    environment = {
        **os.environ,
        "AIRFLOW__CORE__AUTH_MANAGER": (
            "airflow.api_fastapi.auth.managers.simple.simple_auth_manager.SimpleAuthManager"
        ),
        "AIRFLOW__CORE__SIMPLE_AUTH_MANAGER_ALL_ADMINS": "True",
        "AIRFLOW__API__BASE_URL": f"http://127.0.0.1:{port}",
    }
    command = [sys.executable, "-m", "airflow", "api-server", "--host", "127.0.0.1", "--port", str(port)]
    return subprocess.Popen(  # noqa: S603 - a fixed command with a numeric port
        command, env=environment, stdin=subprocess.DEVNULL, stdout=2, stderr=2
    )


def get_dags_folder() -> Path:
    """Return the Dags folder of the deployment."""
    from airflow.configuration import conf

    return Path(conf.get("core", "dags_folder"))
