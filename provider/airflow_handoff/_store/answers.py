"""Every write to a request. Like Airflow, lock the task instance first and then its HITL row."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timezone
from typing import Any

from airflow import settings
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
    as_record,
    native,
    raw_next_kwargs,
    request_columns,
)
from airflow_handoff.compat.versions import HAS_AWAITING_INPUT

_BATCH = 200


def is_sqlite() -> bool:
    """Return whether the database is SQLite, which allows only one writer."""
    return settings.engine is not None and settings.engine.dialect.name == "sqlite"


def _take_write_lock(session: Any, ti_ids: Sequence[Any]) -> None:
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


def _locked_tasks(session: Any, ti_ids: Sequence[Any]) -> dict[str, Any]:
    """Lock task instances in ID order, and return their state and resume kwargs."""
    query = select(TI.id, TI.state, raw_next_kwargs()).where(TI.id.in_(ti_ids)).order_by(TI.id)
    return {str(task.id): task for task in session.execute(query.with_for_update(of=TI))}


def _locked_task(session: Any, ti_id: Any) -> Any:
    return _locked_tasks(session, [ti_id]).get(str(ti_id))


def _store_kwargs(session: Any, ti_id: Any, kwargs: Any, **more: Any) -> None:
    """Write serialized resume kwargs. ``updated_at`` is preserved because the resume delay starts there."""
    table = TI.__table__
    values = {"next_kwargs": type_coerce(kwargs, JSON), "updated_at": table.c.updated_at, **more}
    session.execute(update(table).where(table.c.id == ti_id).values(values))


def replace_kwargs(ti_id: str, expected: Any, changed: Any) -> bool:
    """Replace the serialized resume kwargs of a suspended task. Return false if they have changed."""
    with create_session(scoped=False) as session:
        _take_write_lock(session, [native(TI.id, ti_id)])
        task = _locked_task(session, native(TI.id, ti_id))
        if task is None or task.state not in SUSPENDED_STATES or task.next_kwargs != expected:
            return False
        _store_kwargs(session, task.id, changed)
        return True


def lock_open(session: Any, record: RequestRecord) -> Any:
    """Lock a pending request and return its HITL row, or ``None`` if it no longer matches *record*."""
    from airflow.models.hitl import HITLDetail

    ti_id = native(HITLDetail.ti_id, record.ti_id)
    _take_write_lock(session, [ti_id])
    task = _locked_task(session, native(TI.id, record.ti_id))
    if task is None or task.state not in SUSPENDED_STATES or task.next_kwargs != record.next_kwargs:
        return None
    detail = session.scalar(
        select(HITLDetail).where(HITLDetail.ti_id == ti_id).with_for_update(of=HITLDetail)
    )
    return None if detail is None or detail.responded_at is not None else detail


def note_progress(record: RequestRecord, changed: Any, body: str | None, details: entries.Callback) -> bool:
    """Store a callback's progress update and its audit log entry. Return false if the request changed."""
    with create_session(scoped=False) as session:
        detail = lock_open(session, record)
        if detail is None:
            return False
        detail.body = body
        _store_kwargs(session, native(TI.id, record.ti_id), changed)
        session.add(audit_log.entry(details, record, "callback"))
        return True


def reassign(
    record: RequestRecord,
    kwargs: Any,
    users: Sequence[Mapping[str, Any]],
    who: str,
    details: entries.Reassigned | entries.Delegation,
) -> bool:
    """Store new resume kwargs and assignees with an audit log entry. Return false if the request changed."""
    with create_session(scoped=False) as session:
        detail = lock_open(session, record)
        if detail is None:
            return False
        detail.assignees = [dict(user) for user in users]
        _store_kwargs(session, native(TI.id, record.ti_id), kwargs)
        session.add(audit_log.entry(details, record, who))
        return True


def convert_to_standard(
    record: RequestRecord, kwargs: Any, defaults: Sequence[str] | None, deadline: datetime | None
) -> bool:
    """Convert a pending request for the standard provider. Return false if the request changed.

    :param kwargs: The serialized resume kwargs without Handoff's state.
    :param defaults: The options that Airflow chooses at *deadline*. If ``None``, the task fails then.
    """
    with create_session(scoped=False) as session:
        detail = lock_open(session, record)
        task = session.get(TI, native(TI.id, record.ti_id))
        if detail is None or task is None:
            return False
        # The standard operators would treat the comment as an unknown form field.
        params = {name: field for name, field in (detail.params or {}).items() if name != "comment"}
        detail.params = params
        detail.defaults = None if defaults is None else list(defaults)
        if task.trigger_id is not None and (trigger := session.get(Trigger, task.trigger_id)):
            retained = ("ti_id", "options", "multiple")
            trigger.kwargs = {
                **{name: value for name, value in trigger.kwargs.items() if name in retained},
                **{"params": params, "defaults": detail.defaults, "timeout_datetime": deadline},
            }
            trigger.classpath = "airflow.providers.standard.triggers.hitl.HITLTrigger"
        _store_kwargs(session, task.id, kwargs, trigger_timeout=deadline if HAS_AWAITING_INPUT else None)
        return True


@dataclass(frozen=True)
class ValidAnswer:
    """An authorized and validated answer.

    :param record: The request that it was validated against.
    :param kwargs: The serialized kwargs with which the task resumes.
    :param person: The respondent's ``id`` and ``name``.
    :param audit: The details of its audit log entries.
    :param ticket: The key of its ticket, if it was delayed.
    """

    record: RequestRecord
    kwargs: Any
    chosen_options: Sequence[str]
    params_input: Mapping[str, Any]
    person: Mapping[str, str]
    username: str
    audit: Sequence[entries.Answer | entries.AirflowAnswer]
    display_name: str | None = None
    ticket: str | None = None


def write(answers: Sequence[ValidAnswer], trigger_classes: Sequence[str]) -> list[datetime | str]:
    """Store answers with their audit log entries and resume their tasks, in one transaction.

    An answer is stored only if its locked request is exactly the one that it was validated against, and
    no earlier answer holds a ticket.

    :returns: For each answer, its timestamp or the reason why it was not stored.
    """
    from airflow.models.hitl import HITLDetail

    ids = [one.record.ti_id for one in answers]
    with create_session(scoped=False) as session, session.no_autoflush:
        _take_write_lock(session, [native(HITLDetail.ti_id, ti_id) for ti_id in ids])
        tasks = _locked_tasks(session, [native(TI.id, ti_id) for ti_id in ids])
        of_tasks = select(HITLDetail).where(HITLDetail.ti_id.in_([task.id for task in tasks.values()]))
        locked = of_tasks.order_by(HITLDetail.ti_id).with_for_update(of=HITLDetail)
        details = {str(detail.ti_id): detail for detail in session.scalars(locked)}
        waiting = tickets.read_all(session, [one.record for one in answers])
        return [
            _write(session, one, tasks.get(ti_id), details.get(ti_id), waiting[ti_id], trigger_classes)
            for ti_id, one in zip(ids, answers, strict=True)
        ]


def _write(
    session: Any,
    answer: ValidAnswer,
    locked: Any,
    detail: Any,
    waiting: Sequence[tickets.Ticket],
    trigger_classes: Sequence[str],
) -> datetime | str:
    if locked is None or locked.state not in SUSPENDED_STATES or detail is None:
        return "This request is no longer open: its task is not waiting."
    if detail.responded_at is not None:
        return "This request has already been answered."
    row = answer.record.row
    if locked.next_kwargs != answer.record.next_kwargs or (row and row.created_at != detail.created_at):
        return "This request was asked again while it was answered."
    if waiting and waiting[0].key != answer.ticket:
        return "An earlier answer to this request is waiting to be saved."
    if answer.ticket is not None:
        session.add(tickets.release_entry(answer.record, answer.username, answer.ticket))
    if changed := answer.kwargs is not answer.record.next_kwargs:
        _store_kwargs(session, locked.id, answer.kwargs)
    task = session.get(TI, locked.id, populate_existing=changed)
    answered_at = datetime.now(timezone.utc)
    detail.responded_by = dict(answer.person)
    detail.responded_at = answered_at
    detail.chosen_options = list(answer.chosen_options)
    detail.params_input = dict(answer.params_input)
    for details in answer.audit:
        timed = details.model_copy(update={"responded_at": answered_at})
        session.add(audit_log.entry(timed, answer.record, answer.username, answer.display_name))
    if HAS_AWAITING_INPUT or _resumes_at_once(session, task, trigger_classes):
        _submit(session, task, detail)
    return answered_at


def _resumes_at_once(session: Any, task: Any, trigger_classes: Sequence[str]) -> bool:
    """Return whether a deferred task can be resumed without waiting for its trigger.

    SQLite reuses trigger IDs, so the trigger's late event would resume another task there.
    """
    if session.get_bind().dialect.name == "sqlite" or task.trigger_id is None:
        return False
    return session.scalar(select(Trigger.classpath).where(Trigger.id == task.trigger_id)) in trigger_classes


def _submit(session: Any, task: Any, detail: Any) -> None:
    payload = {
        "chosen_options": list(detail.chosen_options or ()),
        "params_input": detail.params_input or {},
        "responded_at": detail.responded_at,
        "responded_by_user": detail.responded_by,
        "timedout": False,
    }
    event = TriggerEvent(payload)  # type: ignore[no-untyped-call]
    handle_event_submit(event, task_instance=task, session=session)


def can_wake() -> bool:
    """Return whether :func:`wake` works with this Airflow version and database."""
    return HAS_AWAITING_INPUT or not is_sqlite()


def wake(record: RequestRecord, event: Mapping[str, Any], trigger_classes: Sequence[str]) -> bool:
    """Resume the task of a pending request with *event* instead of an answer, and return whether it was."""
    with create_session(scoped=False) as session:
        if lock_open(session, record) is None:
            return False
        task = session.get(TI, native(TI.id, record.ti_id))
        if task is None or not (HAS_AWAITING_INPUT or _resumes_at_once(session, task, trigger_classes)):
            return False
        resume = TriggerEvent(dict(event))  # type: ignore[no-untyped-call]
        handle_event_submit(resume, task_instance=task, session=session)
        return True


def can_resume() -> bool:
    """Return whether :func:`write` resumes deferred tasks, so that their triggers can poll slowly."""
    return not HAS_AWAITING_INPUT and not is_sqlite()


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


def refresh_question(ti_id: str, upsert: dict[str, Any], began: datetime) -> dict[str, Any]:
    """Write an upserted question to its row, because Airflow before 3.4 keeps the first one.

    :param began: When the upsert arrived. An older row belongs to an earlier round.
    :returns: The fields that were written.
    """
    from airflow.models.hitl import HITLDetail

    written = {name: upsert[name] for name in _QUESTION_COLUMNS if name in upsert}
    with create_session(scoped=False) as session:
        detail = session.scalar(
            select(HITLDetail)
            .where(HITLDetail.ti_id == native(HITLDetail.ti_id, ti_id))
            .with_for_update(of=HITLDetail)
        )
        if detail is None:
            return {}
        for name, value in written.items():
            column = _QUESTION_COLUMNS[name]
            if getattr(detail, column) != value:
                setattr(detail, column, value)
        if detail.created_at < began:
            detail.created_at = datetime.now(timezone.utc)
    return written


def pending(assigned_to: Collection[str] | None = None, *, running: bool = False) -> Iterator[RequestRecord]:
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
    with create_session(scoped=False) as session:
        ids = list(session.scalars(query))
    for start in range(0, len(ids), _BATCH):
        with create_session(scoped=False) as session:
            rows = session.execute(request_columns().where(TI.id.in_(ids[start : start + _BATCH]))).all()
        yield from map(as_record, rows)
