"""Let the requester withdraw a request, which fails its task using their Airflow permissions."""

from __future__ import annotations

from typing import TYPE_CHECKING

from starlette.concurrency import run_in_threadpool

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import entries
from airflow_handoff._store import audit_log
from airflow_handoff.hitl.state import WITHDRAWN_ERROR_TYPE
from airflow_handoff.server.client import AirflowClient, build_task_instance_path
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.services.answers.answer import resume_without_answer
from airflow_handoff.server.services.answers.validation import build_outdated_error, require_pending
from airflow_handoff.server.services.audit import reading, recording
from airflow_handoff.server.services.request import RequestStatus, StoredRequest
from airflow_handoff.server.services.users import identity

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser


def may_withdraw(request: StoredRequest, user: BaseUser) -> bool:
    """Return whether *user* triggered the pending request's Dag run and may edit its tasks."""
    record = request.record
    requester = identity.identify_requester(record)
    is_requester = record.started_by == user.get_name()
    if requester.candidates:  # Accounts are more reliable than the name that Airflow recorded.
        is_requester = requester.could_be_user(user)
    return (
        is_requester
        and request.status is RequestStatus.OPEN
        and apiserver.may_access(user, "PUT", "TASK_INSTANCE", record.dag_id)
    )


async def withdraw_request(
    request: StoredRequest, ti_id: str, note: str, user: BaseUser, airflow: AirflowClient
) -> None:
    """Withdraw a request and fail its task.

    If the task has sent notifications, it is resumed to announce the withdrawal, and then fails itself.

    :param ti_id: The attempt whose request the caller saw.
    :param note: A note for the audit log.
    """
    require_pending(request)
    record = request.record
    if record.ti_id != ti_id:
        raise build_outdated_error(request)
    if earlier_withdrawal := await run_in_threadpool(read_withdrawal_message, request):
        raise ApiError(409, earlier_withdrawal)
    if not await run_in_threadpool(may_withdraw, request, user):
        requester_name = record.started_by or "unknown"
        raise ApiError(
            403, f"Only the user who triggered this run ({requester_name}) can withdraw its requests."
        )
    username = str(user.get_name())
    event = {
        "error": f"{username} has withdrawn it.",
        "error_type": WITHDRAWN_ERROR_TYPE,
        "by": username,
        "note": note,
    }
    details = await run_in_threadpool(
        recording.add_voters_and_snapshot, entries.Withdrawn(note=note, channel="page"), request
    )
    is_resumed = False
    if request.state is not None and request.state.notified:
        is_resumed = await run_in_threadpool(resume_without_answer, ti_id, event)
    if not is_resumed:
        reply = await airflow.call_api(
            *build_task_instance_path(record.task_key),
            query=record.region.query if record.region else {},
            patch={"new_state": "failed"},
        )
        if reply.status != 200:
            raise ApiError(502, "Airflow could not stop the task. Check the API server log.")
    await run_in_threadpool(audit_log.append_entry, details, record, username)


def read_withdrawal_message(request: StoredRequest) -> str | None:
    """Describe who withdrew a request and why, if it was withdrawn. Blocks on the database."""
    for entry in reading.read_entries_by_kind(request.task_key, entries.Withdrawn, limit=100):
        if entry.details.ti_id == request.record.ti_id:
            note = f" Note: {entry.details.note}" if entry.details.note else ""
            return f"{entry.owner} withdrew this request.{note}"
    return None
