"""Decide who may send a callback without a signature. These functions block on the database."""

from __future__ import annotations

from typing import TYPE_CHECKING

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import keys
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.hitl.task_rules import Senders
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.services.request import RequestStatus, StoredRequest
from airflow_handoff.server.services.users.access import Viewer

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

_REMEDY = "Sign the callback, or send it as a user with permission to edit Variables."


def authorize_sender(
    user: BaseUser, dag_id: str, request: StoredRequest | None, senders: Senders | None
) -> None:
    """Raise unless *user* is an Op, or may answer the request.

    :param request: ``None`` if the task has not asked yet.
    :param senders: What the serialized Dag says, which decides unless the task is waiting.
    """
    if apiserver.may_edit_variable(user, keys.Variable.DELEGATIONS, dag_id):
        return
    viewer = Viewer(user)
    if request is not None and request.state is not None:
        if denial := viewer.check_access(request).denial:
            reason = denial.reason
            if denial.code == "not_assigned":  # That reason lists the system among the assignees.
                reason = _describe_unassigned_sender(str(user.get_name()))
            raise ApiError(403, f"{reason} {_REMEDY}", code=denial.code)
        return
    is_settled = senders is not None and _check_listed_senders(viewer, dag_id, senders)
    is_early = request is None or request.status is RequestStatus.NOT_ASKED
    if is_early and is_settled:
        return
    if request is not None and request.status in (RequestStatus.ANSWERED, RequestStatus.OVER):
        raise ApiError(409, "The task is no longer waiting for this callback.", code="closed")
    if is_early or not is_settled:
        text = "Who may answer this callback is known only while its task is waiting. Try again then."
        raise ApiError(425, text, retry_after=5)


def _check_listed_senders(viewer: Viewer, dag_id: str, senders: Senders) -> bool:
    """Return whether the user is certainly admitted, and raise if they are certainly not."""
    if denial := viewer.find_dag_denial(dag_id):
        raise ApiError(403, denial.reason)
    assignees = [Respondent(id=user_id, name=name) for user_id, name in senders.assignees]
    user, is_admitted = viewer.check_assignment(assignees)
    is_delegate = any(grant.receiver in user.known_by for grant in viewer.delegations)
    if not senders.manual or not (is_admitted or is_delegate):
        raise ApiError(403, f"{_describe_unassigned_sender(user.name)} {_REMEDY}", code="not_assigned")
    return is_admitted


def _describe_unassigned_sender(name: str) -> str:
    return f"{name} may answer this callback only if it has manual=True, and its assigned_users admit them."
