"""Every write to a request. Like Airflow, lock the task instance first and then its HITL row."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, NamedTuple

from airflow.models.taskinstance import TaskInstance as TI
from airflow.models.trigger import Trigger, handle_event_submit
from airflow.triggers.base import TriggerEvent
from airflow.utils.session import create_session
from sqlalchemy import JSON, Text, cast, func, or_, select, type_coerce, update

from airflow_handoff._schema import entries
from airflow_handoff._store import audit_log, tickets
from airflow_handoff._store.records import (
    SUSPENDED_STATES,
    RequestRecord,
    build_raw_kwargs_column,
    parse_request_record,
    select_request_columns,
    to_id_column_type,
)
from airflow_handoff._store.sql import get_dialect
from airflow_handoff.compat.versions import HAS_AWAITING_INPUT

if TYPE_CHECKING:
    from airflow.models.hitl import HITLDetail
    from sqlalchemy.orm import Session

    from airflow_handoff._store.sql import AnyRow, AnySelect

_REQUESTS_PER_BATCH = 200


def is_sqlite() -> bool:
    """Return whether the database is SQLite, which allows only one writer."""
    return get_dialect() == "sqlite"


def list_woken_states() -> tuple[str, ...]:
    """Return the states of a resumed task in which its resume event can still be replaced.

    A worker reads the event when it starts the task, and locks the task's row for that, except on SQLite.
    """
    return ("scheduled",) if is_sqlite() else ("scheduled", "queued")


def _is_still_waiting(task: AnyRow, record: RequestRecord) -> bool:
    """Return whether a locked task is still suspended, or still waiting for a worker, as in *record*."""
    if record.state in list_woken_states():
        return task.state in list_woken_states()
    return task.state in SUSPENDED_STATES


def _take_write_lock(session: Session, ti_ids: Sequence[Any]) -> None:
    """Lock the database on SQLite, which has no row locks, with an update that changes nothing."""
    if session.get_bind().dialect.name != "sqlite":
        return
    from airflow.models.hitl import HITLDetail

    session.execute(
        update(HITLDetail)
        .where(HITLDetail.ti_id.in_(ti_ids))
        .values(multiple=HITLDetail.multiple)
        .execution_options(synchronize_session=False)
    )


def _lock_tasks(session: Session, ti_ids: Sequence[Any]) -> dict[str, Any]:
    """Lock task instances in ID order, and return their state and resume kwargs."""
    query = select(TI.id, TI.state, build_raw_kwargs_column()).where(TI.id.in_(ti_ids)).order_by(TI.id)
    return {str(task.id): task for task in session.execute(query.with_for_update(of=TI))}


def _lock_task(session: Session, ti_id: Any) -> AnyRow | None:
    return _lock_tasks(session, [ti_id]).get(str(ti_id))


def _store_kwargs(session: Session, ti_id: Any, kwargs: Any, **other_columns: Any) -> None:
    """Write serialized resume kwargs. ``updated_at`` is preserved because the resume delay starts there."""
    table = TI.__table__
    values = {"next_kwargs": type_coerce(kwargs, JSON), "updated_at": table.c.updated_at, **other_columns}
    session.execute(update(table).where(table.c.id == ti_id).values(values))


def replace_kwargs(ti_id: str, expected_kwargs: Any, new_kwargs: Any) -> bool:
    """Replace the serialized resume kwargs of a suspended task. Return false if they have changed."""
    with create_session(scoped=False) as session:
        _take_write_lock(session, [to_id_column_type(TI.id, ti_id)])
        task = _lock_task(session, to_id_column_type(TI.id, ti_id))
        if task is None or task.state not in SUSPENDED_STATES or task.next_kwargs != expected_kwargs:
            return False
        _store_kwargs(session, task.id, new_kwargs)
        return True


def lock_pending_request(session: Session, record: RequestRecord) -> HITLDetail | None:
    """Lock a pending request and return its HITL row, or ``None`` if it no longer matches *record*."""
    from airflow.models.hitl import HITLDetail

    ti_id = to_id_column_type(HITLDetail.ti_id, record.ti_id)
    _take_write_lock(session, [ti_id])
    task = _lock_task(session, to_id_column_type(TI.id, record.ti_id))
    if task is None or not _is_still_waiting(task, record) or task.next_kwargs != record.next_kwargs:
        return None
    detail: HITLDetail | None = session.scalar(
        select(HITLDetail).where(HITLDetail.ti_id == ti_id).with_for_update(of=HITLDetail)
    )
    if detail is None or detail.responded_at is not None:
        return None
    return detail


def store_progress(
    record: RequestRecord, new_kwargs: Any, body: str | None, details: entries.Callback
) -> bool:
    """Store a callback's progress update and its audit log entry. Return false if the request changed."""
    with create_session(scoped=False) as session:
        detail = lock_pending_request(session, record)
        if detail is None:
            return False
        detail.body = body
        _store_kwargs(session, to_id_column_type(TI.id, record.ti_id), new_kwargs)
        session.add(audit_log.build_entry(details, record, "callback"))
        return True


def store_assignees(
    record: RequestRecord,
    kwargs: Any,
    assignees: Sequence[Mapping[str, Any]],
    username: str,
    details: entries.Reassigned | entries.Delegation,
) -> bool:
    """Store new resume kwargs and assignees with an audit log entry. Return false if the request changed."""
    with create_session(scoped=False) as session:
        detail = lock_pending_request(session, record)
        if detail is None:
            return False
        detail.assignees = [dict(user) for user in assignees]
        _store_kwargs(session, to_id_column_type(TI.id, record.ti_id), kwargs)
        session.add(audit_log.build_entry(details, record, username))
        return True


@dataclass(frozen=True)
class StandardRequest:
    """A request as the standard provider stores it.

    :param kwargs: The serialized resume kwargs without Handoff's state.
    :param defaults: The options that Airflow chooses at *deadline*. If ``None``, the task fails then.
    """

    kwargs: Any
    params: dict[str, Any]
    assignees: list[dict[str, str]]
    defaults: Sequence[str] | None
    deadline: datetime | None


def convert_to_standard(record: RequestRecord, request: StandardRequest) -> bool:
    """Convert a pending request for the standard provider. Return false if the request changed."""
    with create_session(scoped=False) as session:
        detail = lock_pending_request(session, record)
        task = session.get(TI, to_id_column_type(TI.id, record.ti_id))
        if detail is None or task is None:
            return False
        detail.params = request.params
        detail.assignees = request.assignees
        # Airflow annotates this list as a dictionary.
        detail.defaults = None if request.defaults is None else list(request.defaults)  # type: ignore[assignment]
        if task.trigger_id is not None and (trigger := session.get(Trigger, task.trigger_id)):
            trigger_kwargs = {
                name: value
                for name, value in trigger.kwargs.items()
                if name in ("ti_id", "options", "multiple")
            }
            trigger_kwargs.update(
                params=request.params, defaults=detail.defaults, timeout_datetime=request.deadline
            )
            trigger.kwargs = trigger_kwargs
            trigger.classpath = "airflow.providers.standard.triggers.hitl.HITLTrigger"
        trigger_timeout = request.deadline if HAS_AWAITING_INPUT else None
        _store_kwargs(session, task.id, request.kwargs, trigger_timeout=trigger_timeout)
        return True


@dataclass(frozen=True)
class ValidAnswer:
    """An authorized and validated answer.

    :param record: The request that it was validated against.
    :param kwargs: The serialized kwargs with which the task resumes.
    :param respondent: The respondent's ``id`` and ``name``.
    :param audit_details: The details of its audit log entries.
    :param ticket_key: The key of its ticket, if it was delayed.
    """

    record: RequestRecord
    kwargs: Any
    chosen_options: Sequence[str]
    params_input: Mapping[str, Any]
    respondent: Mapping[str, str]
    username: str
    audit_details: Sequence[entries.Answer | entries.AirflowAnswer]
    display_name: str | None = None
    ticket_key: str | None = None


class Conflict(NamedTuple):
    """An answer was not stored, because its request has changed since it was validated."""

    reason: str


def store_answers(
    answers: Sequence[ValidAnswer], trigger_classes: Sequence[str]
) -> list[datetime | Conflict]:
    """Store answers with their audit log entries and resume their tasks, in one transaction.

    An answer is stored only if its locked request is exactly the one that it was validated against, and
    no earlier answer holds a ticket.

    :returns: For each answer, its timestamp or why it was not stored.
    """
    from airflow.models.hitl import HITLDetail

    ti_ids = [answer.record.ti_id for answer in answers]
    with create_session(scoped=False) as session, session.no_autoflush:
        _take_write_lock(session, [to_id_column_type(HITLDetail.ti_id, ti_id) for ti_id in ti_ids])
        tasks = _lock_tasks(session, [to_id_column_type(TI.id, ti_id) for ti_id in ti_ids])
        query = select(HITLDetail).where(HITLDetail.ti_id.in_([task.id for task in tasks.values()]))
        locking_query = query.order_by(HITLDetail.ti_id).with_for_update(of=HITLDetail)
        details = {str(detail.ti_id): detail for detail in session.scalars(locking_query)}
        tickets_by_attempt = tickets.read_tickets_by_attempt(session, [answer.record for answer in answers])
        return [
            _store_answer(
                session,
                answer,
                tasks.get(ti_id),
                details.get(ti_id),
                tickets_by_attempt[ti_id],
                trigger_classes,
            )
            for ti_id, answer in zip(ti_ids, answers, strict=True)
        ]


def _store_answer(
    session: Session,
    answer: ValidAnswer,
    locked_task: AnyRow | None,
    detail: HITLDetail | None,
    queued_tickets: Sequence[tickets.Ticket],
    trigger_classes: Sequence[str],
) -> datetime | Conflict:
    if locked_task is None or not _is_still_waiting(locked_task, answer.record) or detail is None:
        return Conflict("This request is no longer open: its task is not waiting.")
    if detail.responded_at is not None:
        return Conflict("This request has already been answered.")
    row = answer.record.row
    if locked_task.next_kwargs != answer.record.next_kwargs or (row and row.created_at != detail.created_at):
        return Conflict("This request was asked again while it was answered.")
    if queued_tickets and queued_tickets[0].key != answer.ticket_key:
        return Conflict("An earlier answer to this request is waiting to be saved.")
    if answer.ticket_key is not None:
        session.add(tickets.build_release_entry(answer.record, answer.username, answer.ticket_key))
    has_new_kwargs = answer.kwargs is not answer.record.next_kwargs
    if has_new_kwargs:
        _store_kwargs(session, locked_task.id, answer.kwargs)
    task = session.get(TI, locked_task.id, populate_existing=has_new_kwargs)
    answered_at = datetime.now(UTC)
    detail.responded_by = dict(answer.respondent)
    detail.responded_at = answered_at
    detail.chosen_options = list(answer.chosen_options)
    detail.params_input = dict(answer.params_input)
    for details in answer.audit_details:
        timestamped_details = details.model_copy(update={"responded_at": answered_at})
        session.add(
            audit_log.build_entry(timestamped_details, answer.record, answer.username, answer.display_name)
        )
    if locked_task.state not in SUSPENDED_STATES:
        _replace_event(session, task, _build_answer_event(detail))
    elif HAS_AWAITING_INPUT or _can_bypass_trigger(session, task, trigger_classes):
        _submit_event(session, task, _build_answer_event(detail))
    return answered_at


def has_late_trigger_events() -> bool:
    """Return whether the event of a bypassed trigger could resume another task. SQLite reuses trigger IDs."""
    return is_sqlite()


def _can_bypass_trigger(session: Session, task: Any, trigger_classes: Sequence[str]) -> bool:
    """Return whether a deferred task can be resumed without waiting for its trigger."""
    if has_late_trigger_events() or task.trigger_id is None:
        return False
    return session.scalar(select(Trigger.classpath).where(Trigger.id == task.trigger_id)) in trigger_classes


def _build_answer_event(detail: HITLDetail) -> dict[str, Any]:
    return {
        "chosen_options": list(detail.chosen_options or ()),
        "params_input": detail.params_input or {},
        "responded_at": detail.responded_at,
        "responded_by_user": detail.responded_by,
        "timedout": False,
    }


def _submit_event(session: Session, task: Any, payload: Mapping[str, Any]) -> None:
    event = TriggerEvent(dict(payload))  # type: ignore[no-untyped-call]
    handle_event_submit(event, task_instance=task, session=session)


def _replace_event(session: Session, task: Any, payload: Mapping[str, Any]) -> None:
    """Airflow schedules the task again, which would keep a worker that is on its way from starting it."""
    state = task.state
    scheduled_at = task.scheduled_dttm
    _submit_event(session, task, payload)
    task.state = state
    task.scheduled_dttm = scheduled_at


def can_resume_with_event() -> bool:
    """Return whether :func:`resume_with_event` works with this Airflow version and database."""
    return HAS_AWAITING_INPUT or not has_late_trigger_events()


def resume_with_event(
    record: RequestRecord, event: Mapping[str, Any], trigger_classes: Sequence[str]
) -> bool:
    """Resume a suspended task with *event* instead of an answer, and return whether it was."""
    with create_session(scoped=False) as session:
        if record.state not in SUSPENDED_STATES or lock_pending_request(session, record) is None:
            return False
        task = session.get(TI, to_id_column_type(TI.id, record.ti_id))
        if task is None or not (HAS_AWAITING_INPUT or _can_bypass_trigger(session, task, trigger_classes)):
            return False
        _submit_event(session, task, event)
        return True


def replace_resume_event(record: RequestRecord, event: Mapping[str, Any]) -> bool:
    """Replace the event of a task that is waiting for a worker, and return whether it was."""
    with create_session(scoped=False) as session:
        if record.state not in list_woken_states() or lock_pending_request(session, record) is None:
            return False
        _replace_event(session, session.get(TI, to_id_column_type(TI.id, record.ti_id)), event)
        return True


def can_resume_deferred_tasks() -> bool:
    """Return whether :func:`store_answers` resumes deferred tasks, so that their triggers can poll slowly."""
    return not HAS_AWAITING_INPUT and not has_late_trigger_events()


#: Fields of an upsert and the columns they belong to.
_QUESTION_COLUMNS = {
    "subject": "subject",
    "body": "body",
    "options": "options",
    "defaults": "defaults",
    "multiple": "multiple",
    "params": "params",
    "assigned_users": "assignees",
}


def refresh_question(ti_id: str, upsert: dict[str, Any], received_at: datetime) -> dict[str, Any]:
    """Write an upserted question to its row, because Airflow before 3.4 keeps the first one.

    :param received_at: When the upsert arrived. An older row belongs to an earlier round.
    :returns: The fields that were written.
    """
    from airflow.models.hitl import HITLDetail

    question_fields = {name: upsert[name] for name in _QUESTION_COLUMNS if name in upsert}
    with create_session(scoped=False) as session:
        detail = session.scalar(
            select(HITLDetail)
            .where(HITLDetail.ti_id == to_id_column_type(HITLDetail.ti_id, ti_id))
            .with_for_update(of=HITLDetail)
        )
        if detail is None:
            return {}
        for name, value in question_fields.items():
            column = _QUESTION_COLUMNS[name]
            if getattr(detail, column) != value:
                setattr(detail, column, value)
        if detail.created_at < received_at:
            detail.created_at = datetime.now(UTC)
    return question_fields


def iter_pending_requests(
    assigned_to: Collection[str] | None = None, *, running: bool = False
) -> Iterator[RequestRecord]:
    """Yield the pending requests, loading one batch at a time.

    :param assigned_to: Only requests with an assignee whose ID or name is one of these, in any case.
    :param running: Select the requests whose task is running instead of suspended.
    """
    from airflow.models.hitl import HITLDetail

    query = select(TI.id).join(HITLDetail, HITLDetail.ti_id == TI.id)
    if running:
        query = query.where(TI.state == "running")
    else:
        query = query.where(TI.state.in_(SUSPENDED_STATES), HITLDetail.responded_at.is_(None))
    if assigned_to is not None:
        # Databases differ in whether they escape non-ASCII characters in JSON.
        texts = {json.dumps(name, ensure_ascii=escape) for name in assigned_to for escape in (True, False)}
        assignees = func.lower(cast(HITLDetail.assignees, Text))
        query = query.where(or_(*(assignees.contains(text.lower(), autoescape=True) for text in texts)))
    return _iter_records(query)


def iter_active_tasks() -> Iterator[RequestRecord]:
    """Yield the tasks that may be opening a request, waiting for its answer, or processing that."""
    from airflow.models.hitl import HITLDetail

    has_asked = HITLDetail.ti_id.is_not(None) & TI.state.in_((*SUSPENDED_STATES, "scheduled", "queued"))
    query = select(TI.id).outerjoin(HITLDetail, HITLDetail.ti_id == TI.id)
    return _iter_records(query.where(has_asked | (TI.state == "running")))


def _iter_records(id_query: AnySelect) -> Iterator[RequestRecord]:
    with create_session(scoped=False) as session:
        ids = list(session.scalars(id_query))
    for start in range(0, len(ids), _REQUESTS_PER_BATCH):
        with create_session(scoped=False) as session:
            rows = session.execute(
                select_request_columns().where(TI.id.in_(ids[start : start + _REQUESTS_PER_BATCH]))
            ).all()
        yield from map(parse_request_record, rows)
