"""Withdraw a request, which fails its task using the requester's Airflow permissions."""

from __future__ import annotations

import asyncio
import time
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from starlette.concurrency import run_in_threadpool

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import entries
from airflow_handoff._store import answers, audit_log, tickets
from airflow_handoff.hitl.intake import WOKEN_PHASES, Intake, decide_intake
from airflow_handoff.hitl.state import WITHDRAWN_ERROR_TYPE
from airflow_handoff.server.client import AirflowClient, build_task_instance_path
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.services.answers.answer import POLL_SECONDS, AnswerService
from airflow_handoff.server.services.answers.saving import RESUMABLE_TRIGGERS
from airflow_handoff.server.services.answers.tickets import RETRY_WINDOW_SECONDS
from airflow_handoff.server.services.answers.validation import (
    build_outdated_error,
    require_pending,
)
from airflow_handoff.server.services.audit import recording
from airflow_handoff.server.services.request import StoredRequest
from airflow_handoff.server.services.users import identity

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser


def may_withdraw(request: StoredRequest, user: BaseUser) -> bool:
    """Return whether *user* triggered the request's Dag run and may edit its tasks."""
    record = request.record
    requester = identity.identify_requester(record, is_for_exclusion=False)
    is_requester = record.started_by == user.get_name()
    if requester.candidates:  # Accounts are more reliable than the name that Airflow recorded.
        is_requester = requester.could_be_user(user)
    return is_requester and apiserver.may_access(user, "PUT", "TASK_INSTANCE", record.dag_id)


async def withdraw_request(
    request: StoredRequest, ti_id: str, note: str, user: BaseUser, airflow: AirflowClient
) -> None:
    """Withdraw a request and fail its task.

    If the task has sent notifications, it is resumed to announce the withdrawal, and then fails itself. If it
    cannot run in time, it is marked as failed without an announcement.

    :param ti_id: The attempt whose request the caller saw.
    :param note: A note for the audit log.
    """
    arrived_at = datetime.now(UTC)
    if not await run_in_threadpool(may_withdraw, request, user):
        requester_name = request.record.started_by or "unknown"
        raise ApiError(
            403,
            f"Only the user who triggered this run ({requester_name}) can withdraw its requests. "
            "They need permission to edit its task instances.",
        )
    _require_withdrawable(request, ti_id, arrived_at)
    lifetime = AnswerService.from_settings().max_wait + RETRY_WINDOW_SECONDS
    await run_in_threadpool(_write_ticket, request, user, arrived_at, lifetime)
    try:
        current_request = await _wait_for_task(request, arrived_at)
        await _close_request(current_request, note, str(user.get_name()), airflow)
    finally:
        # The ticket is never released, so that no default applies even if the task loses the withdrawal.
        await run_in_threadpool(_write_ticket, request, user, arrived_at, lifetime=0)


def _require_withdrawable(request: StoredRequest, ti_id: str, arrived_at: datetime) -> Intake:
    """Return what would happen to an answer, and raise if the request is closed or overdue."""
    if request.record.ti_id != ti_id:
        raise build_outdated_error(request)
    if request.is_withdrawn:
        raise ApiError(409, "This request has already been withdrawn.")
    intake = decide_intake(request.phase, is_late=request.is_late(arrived_at), is_paused=request.is_paused)
    if intake is Intake.REFUSE_CLOSED:
        require_pending(request)
    if intake is Intake.REFUSE_LATE:
        text = "This request has timed out. To stop its run, mark the run as failed in Airflow."
        raise ApiError(409, text, code=intake.value)
    return intake


def _write_ticket(request: StoredRequest, user: BaseUser, arrived_at: datetime, lifetime: float) -> None:
    """Keep later answers and the timeout from overtaking the withdrawal."""
    if request.state is None or request.is_late(arrived_at):
        return
    now = tickets.read_database_time()
    ticket = tickets.Ticket(now, tickets.WITHDRAWAL_KEY, arrived_at, request.question_number, request.digest)
    requester = entries.User(id=str(user.get_id()), name=str(user.get_name()))
    tickets.write_ticket(request.record, requester.name, requester, ticket, expires=now + lifetime)


async def _wait_for_task(request: StoredRequest, arrived_at: datetime) -> StoredRequest:
    """Return the request once its task is ready for the withdrawal, or when an answer would stop waiting."""
    ti_id = request.record.ti_id
    give_up_at = time.monotonic() + AnswerService.from_settings().max_wait
    while True:
        request = await run_in_threadpool(StoredRequest.load, request.task_key)
        intake = _require_withdrawable(request, ti_id, arrived_at)
        is_ready = _can_resume(request) if _has_notified(request) else request.record.state != "running"
        if is_ready or intake is Intake.REFUSE_PAUSED or time.monotonic() >= give_up_at:
            return request
        await asyncio.sleep(POLL_SECONDS)


def _has_notified(request: StoredRequest) -> bool:
    return request.state is not None and bool(request.state.notified)


def _can_resume(request: StoredRequest) -> bool:
    resume_delay = AnswerService.from_settings().resume_delay
    return request.accepts_answer and not request.compute_resume_wait(datetime.now(UTC), resume_delay)


async def _close_request(request: StoredRequest, note: str, username: str, airflow: AirflowClient) -> None:
    record = request.record
    details = entries.Withdrawn(note=note, channel="page", digest=request.digest if request.state else None)
    details = await run_in_threadpool(recording.add_voters_and_snapshot, details, request)
    is_resumed = False
    if _has_notified(request) and _can_resume(request):
        is_resumed = await run_in_threadpool(_resume_task, request, note, username)
    if not is_resumed:
        reply = await airflow.call_api(
            *build_task_instance_path(record.task_key),
            query=record.region.query if record.region else {},
            patch={"new_state": "failed"},
        )
        if reply.status != 200:
            raise ApiError(502, "Airflow could not stop the task. Check the API server log.")
    await run_in_threadpool(audit_log.append_entry, details, record, username)


def _resume_task(request: StoredRequest, note: str, username: str) -> bool:
    """Pass the withdrawal to the task, and return whether that was possible."""
    event = {
        "error": f"{username} has withdrawn it.",
        "error_type": WITHDRAWN_ERROR_TYPE,
        "by": username,
        "note": note,
    }
    if request.phase in WOKEN_PHASES:
        return answers.replace_resume_event(request.record, event)
    return answers.resume_with_event(request.record, event, RESUMABLE_TRIGGERS)
