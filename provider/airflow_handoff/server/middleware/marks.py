"""Require the permission to edit Variables for marking a HITL task as successful.

Airflow allows this to any user who can edit task instances, which would bypass the approval. This module
wraps unrelated requests too, so it loads as little as possible.
"""

from __future__ import annotations

from typing import Any

from starlette.types import ASGIApp, Receive, Scope, Send

from airflow_handoff._airflow import apiserver, mark_success
from airflow_handoff._store import keys
from airflow_handoff.server.services import approval_keys


async def authorize_marks(app: ASGIApp, scope: Scope, receive: Receive, send: Send) -> None:
    """Run *app*, denying any unauthorized attempt to mark a Handoff task as successful."""
    user = await apiserver.authenticated_user(scope)
    with mark_success.checked_by(lambda ti: _reason(user, ti)):
        await app(scope, receive, send)


def _reason(user: Any, ti: Any) -> str | None:
    if not approval_keys.is_handoff_task(ti):
        return None
    # A user who can edit Variables could delegate the request to themselves anyway.
    if user is not None and apiserver.may_edit_variable(user, keys.Variable.DELEGATIONS):
        return None
    return (
        f"Marking {ti.task_id} as successful would run its downstream tasks without an answer. "
        "Answer the request, or ask a user with permission to edit Variables to mark it."
    )
