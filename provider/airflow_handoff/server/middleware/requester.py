"""Record the account that triggers a Dag run."""

from __future__ import annotations

from starlette.concurrency import run_in_threadpool
from starlette.types import ASGIApp, Receive, Scope, Send

from airflow_handoff._airflow import accounts, apiserver
from airflow_handoff._store import requesters


async def record_requester(app: ASGIApp, scope: Scope, receive: Receive, send: Send) -> None:
    """Run *app*, recording the caller as the requester of the runs that it creates."""
    if (user := await apiserver.authenticated_user(scope)) is None:
        await app(scope, receive, send)
        return
    account = await run_in_threadpool(accounts.Account.of, user)
    with requesters.recording(account._asdict()):
        await app(scope, receive, send)
