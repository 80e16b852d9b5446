"""The permissions that delegating, reassigning and revoking links require."""

from __future__ import annotations

from typing import TYPE_CHECKING

from airflow_handoff._airflow import apiserver
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.services.users.identity import to_respondent

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser


def has_answer_permission(account: BaseUser | None, dag_id: str | None) -> bool:
    """Return whether an account may answer requests of a Dag (or any Dag). True if it is unknown."""
    if account is None:
        return True
    if dag_id is None:
        return apiserver.may_access_in_any_team(account, "PUT", "HITL_DETAIL")
    return apiserver.may_access(account, "PUT", "HITL_DETAIL", dag_id)


def require_self_or_variable_editor(user: BaseUser, approver: str, variable_name: str, action: str) -> None:
    """Require that the caller is *approver* or has permission to edit Variables."""
    if approver not in to_respondent(user).known_by and not apiserver.may_edit_variable(user, variable_name):
        raise ApiError(403, f"Only {approver}, or a user with permission to edit Variables, can {action}.")
