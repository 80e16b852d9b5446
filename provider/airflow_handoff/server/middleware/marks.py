"""Require the permission to edit Variables for marking a HITL task as successful.

Airflow allows this to any user who can edit task instances, which would bypass the approval.
"""

from __future__ import annotations

from typing import Any

from starlette.types import ASGIApp, Receive, Scope, Send

from airflow_handoff._airflow import apiserver
from airflow_handoff._store import answers, records, variables
from airflow_handoff.hitl import delegation
from airflow_handoff.server.services.request import is_ours


async def authorize_marks(app: ASGIApp, scope: Scope, receive: Receive, send: Send) -> None:
    """Run *app*, denying any unauthorized attempt to mark a Handoff task as successful."""
    user = await apiserver.user_behind(scope)
    with answers.judging_marks(lambda ti_id: _reason(user, ti_id)):
        await app(scope, receive, send)


def _reason(user: Any, ti_id: str) -> str | None:
    # A user who can edit Variables could delegate the request to themselves anyway.
    if user is None or variables.may_change(user, delegation.VARIABLE):
        return None
    record = records.read_attempt(ti_id)
    if record is None or not is_ours(record):
        return None
    return (
        f"Marking {record.task_id} as successful would run its downstream tasks without an answer. "
        "Answer the request, or ask a user with permission to edit Variables to mark it."
    )
