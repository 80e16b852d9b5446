"""Airflow in this process: a private database, its execution API, and Dags out of files or memory."""

from __future__ import annotations

import contextlib
import functools
import json
import os
import secrets
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from airflow_handoff.compat.versions import HAS_AWAITING_INPUT
from airflow_handoff.exceptions import HandoffError

if TYPE_CHECKING:
    from airflow.sdk import DAG

BUNDLE = "handoff-tests"


class DagFileUnreadable(HandoffError):
    """A Dag file cannot be imported, or holds no Dag of that name."""


def use_private_database(folder: Path) -> None:
    """Let Airflow in this process use a fresh SQLite database below *folder*, and no Dags but the caller's.

    For the rest of the process: nothing of the deployment's own database is read or written.
    """
    from airflow import settings

    dags = folder / "dags"
    dags.mkdir(parents=True)
    local = "airflow.dag_processing.bundles.local.LocalDagBundle"
    bundles = [{"name": BUNDLE, "classpath": local, "kwargs": {"path": str(dags)}}]
    os.environ.update(
        {
            "AIRFLOW__DATABASE__SQL_ALCHEMY_CONN": f"sqlite:///{folder / 'airflow.db'}",
            # At the end of the process nobody could close what a pool of Airflow 3.4 keeps open.
            "AIRFLOW__DATABASE__SQL_ALCHEMY_POOL_ENABLED": "False",
            "AIRFLOW__CORE__LOAD_EXAMPLES": "False",
            "AIRFLOW__CORE__DAGS_FOLDER": str(dags),
            "AIRFLOW__DAG_PROCESSOR__DAG_BUNDLE_CONFIG_LIST": json.dumps(bundles),
            # Else a second Dag of the same id is taken for the first.
            "AIRFLOW__CORE__MIN_SERIALIZED_DAG_UPDATE_INTERVAL": "0",
            # Nothing but this process resumes tasks: no scheduler can be taken by surprise.
            "AIRFLOW__HANDOFF__SETTLE_SECONDS": "0",
        }
    )
    os.environ.setdefault("AIRFLOW__API_AUTH__JWT_SECRET", secrets.token_hex(32))
    os.environ.pop("AIRFLOW__DATABASE__SQL_ALCHEMY_CONN_ASYNC", None)
    anything: Any = settings
    anything.MIN_SERIALIZED_DAG_UPDATE_INTERVAL = 0  # Airflow 3.1 has read it already
    anything.configure_vars()
    settings.dispose_orm(do_log=False)
    anything.configure_orm()
    _make_tables()
    in_process_api().transport  # noqa: B018 - starts it


def _make_tables() -> None:
    from airflow.dag_processing.bundles.manager import DagBundlesManager
    from airflow.utils.db import initdb

    initdb()
    DagBundlesManager().sync_bundles_to_db()  # type: ignore[no-untyped-call]


@functools.cache
def in_process_api() -> Any:
    """Make the execution API once, and wait until it has started."""
    import asyncio

    import httpx
    from a2wsgi import ASGIMiddleware
    from airflow.api_fastapi.execution_api.app import InProcessExecutionAPI

    api = InProcessExecutionAPI()
    if HAS_AWAITING_INPUT:  # 3.3 waits by itself
        return api
    middleware = ASGIMiddleware(api.app)
    started = contextlib.AsyncExitStack()
    begun = asyncio.run_coroutine_threadsafe(
        started.enter_async_context(api.app.router.lifespan_context(api.app)), middleware.loop
    )
    begun.result(timeout=60)
    transport = httpx.WSGITransport(app=middleware)  # type: ignore[arg-type]
    # What has started stays so only while somebody holds it.
    return SimpleNamespace(app=api.app, transport=transport, started=started)


def load_dags(path: Path) -> dict[str, DAG]:
    """Import a Dag file and return its Dags by id.

    :raises DagFileUnreadable: if it cannot be imported, with the reason.
    """
    try:
        from airflow.dag_processing.dagbag import DagBag
    except ImportError:  # Airflow 3.1
        from airflow.models.dagbag import DagBag  # type: ignore[no-redef]
    if not path.is_file():
        raise DagFileUnreadable(f"{path} is no file: give the path of a Dag file.")
    bag = DagBag(dag_folder=path, collect_dags=False)
    bag.process_file(str(path.resolve()), only_if_updated=False, safe_mode=False)  # type: ignore[no-untyped-call]
    for reason in bag.import_errors.values():
        raise DagFileUnreadable(f"{path} cannot be imported: {str(reason).strip().splitlines()[-1]}")
    found: Any = bag.dags
    if not found:
        raise DagFileUnreadable(f"{path} defines no Dag.")
    return dict(found)


def write_dag(dag: DAG) -> None:
    """Let the database know *dag*, as the dag-processor would have written it."""
    from airflow.dag_processing.collection import update_dag_parsing_results_in_db
    from airflow.utils.session import create_session

    try:
        from airflow.serialization.definitions.dag import LazyDeserializedDAG  # type: ignore[attr-defined]
    except ImportError:
        from airflow.serialization.serialized_objects import LazyDeserializedDAG
    with create_session(scoped=False) as session:
        update_dag_parsing_results_in_db(
            BUNDLE,
            None,
            [LazyDeserializedDAG.from_dag(dag)],
            {},
            None,
            set(),
            session=session,
            files_parsed=set(),
        )


def serve_api(port: int) -> subprocess.Popen[bytes]:
    """Start an api-server on the private database, on loopback, where everybody is an admin.

    It ends with this process only if the caller ends it.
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
    return subprocess.Popen(  # noqa: S603 - our own interpreter, and a number
        command, env=environment, stdin=subprocess.DEVNULL, stdout=2, stderr=2
    )


def configured_dags_folder() -> Path:
    """Return the Dags folder of the deployment."""
    from airflow.configuration import conf

    return Path(conf.get("core", "dags_folder"))
