"""Record the account that supplies a Dag run's configuration, if the Dag can create Handoff requests."""

from __future__ import annotations

import functools
import logging

from starlette.types import ASGIApp, Receive, Scope, Send

from airflow_handoff._airflow import accounts, apiserver
from airflow_handoff._store import dags, records, requesters
from airflow_handoff.server.known_dags import may_have_approvals
from airflow_handoff.server.services.lists import approval_keys

log = logging.getLogger(__name__)


async def record_requester(app: ASGIApp, scope: Scope, receive: Receive, send: Send) -> None:
    """Run *app*, recording the caller as the requester of the runs that it creates or reconfigures."""
    if (user := await apiserver.authenticate_request(scope)) is None:
        await app(scope, receive, send)
        return
    # A backfill asks once for each run.
    get_account = functools.cache(lambda: accounts.Account.from_user(user)._asdict())
    with requesters.record_requesters(get_account, functools.cache(_needs_requester)):
        await app(scope, receive, send)


def _needs_requester(dag_id: str, dag_version_id: str | None) -> bool:
    try:
        return _can_create_requests(dag_id, dag_version_id)
    except Exception:
        log.exception("Could not read the tasks of Dag %s", dag_id)
        return may_have_approvals([dag_id])


def _can_create_requests(dag_id: str, dag_version_id: str | None) -> bool:
    if approval_keys.read_approval_keys(dag_id, dag_version_id):
        return True
    return any(
        (task.get("_operator_name") or task.get("task_type")) in records.NON_PYTHON_OPERATORS
        for task in dags.read_serialized_tasks(dag_id, dag_version_id).values()
    )
