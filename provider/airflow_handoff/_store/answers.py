"""The api-server's side of a request: Airflow's rows locked and written in Airflow's own order.

The task instance is locked first, then its request.
"""

from __future__ import annotations

import contextlib
import contextvars
import logging
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import Any

from airflow_handoff._store.records import (
    PARKED_STATES,
    RequestRecord,
    as_record,
    audit_line,
    native,
    raw_next_kwargs,
    request_columns,
)
from airflow_handoff.compat.versions import HAS_AWAITING_INPUT

log = logging.getLogger(__name__)


@dataclass(frozen=True)
class Expectation:
    """What has to be true at the moment an answer is written.

    :param ti_id: the attempt that was judged.
    :param next_kwargs: the resume kwargs that were judged.
    :param assignees: whom the auth manager has been asked about: Airflow's route asks about the same,
        whatever the row says. ``None`` leaves it to the row.
    :param person: who answers, by the name that Dags know; Airflow 3.4 writes the full name instead.
    """

    ti_id: str
    next_kwargs: Any
    assignees: Sequence[Mapping[str, Any]] | None = None
    person: Mapping[str, str] | None = None


_EXPECTED: contextvars.ContextVar[Expectation | None] = contextvars.ContextVar(
    "airflow_handoff_expected", default=None
)


@contextlib.contextmanager
def expecting(expectation: Expectation) -> Iterator[None]:
    """Let Airflow write an answer in this context only while *expectation* still holds, else answer 409."""
    token = _EXPECTED.set(expectation)
    try:
        yield
    finally:
        _EXPECTED.reset(token)


def watch_writes() -> None:
    """Hook the check of :func:`expecting` into the ORM, once per process.

    Airflow 3.1 and 3.2 do not lock, so that two answers at once both get 200; all versions write an answer
    that arrives just after a clear. The hook runs where Airflow sets the answer, in Airflow's transaction.
    """
    from airflow.models.hitl import HITLDetail
    from sqlalchemy import event

    if not event.contains(HITLDetail.responded_at, "set", _confirm):
        event.listen(HITLDetail.responded_at, "set", _confirm)
        event.listen(HITLDetail, "load", _assign)


_MARKED: contextvars.ContextVar[Callable[[str], str | None] | None] = contextvars.ContextVar(
    "airflow_handoff_marked", default=None
)


@contextlib.contextmanager
def judging_marks(judge: Callable[[str], str | None]) -> Iterator[None]:
    """Let Airflow mark a task a success by hand in this context only if *judge* has nothing against it.

    Whatever is asked for, one task, its relatives, a group or a run, Airflow sets the state of each row.

    :param judge: takes an attempt's id and returns the reason for a 403.
    """
    from airflow.models.taskinstance import TaskInstance
    from sqlalchemy import event

    if not event.contains(TaskInstance.state, "set", _judge_mark):
        event.listen(TaskInstance.state, "set", _judge_mark)
    token = _MARKED.set(judge)
    try:
        yield
    finally:
        _MARKED.reset(token)


def _judge_mark(task: Any, state: Any, _old: Any, _initiator: Any) -> None:
    judge = _MARKED.get()
    if judge is None or state != "success":
        return
    if reason := judge(str(task.id)):
        from fastapi import HTTPException

        raise HTTPException(403, reason)


def is_sqlite() -> bool:
    """Say whether the database is SQLite.

    There a second writer blocks the api-server's event loop, which the first one needs to commit.
    """
    from airflow import settings

    return settings.engine is not None and settings.engine.dialect.name == "sqlite"


def _assign(detail: Any, _context: Any) -> None:
    expected = _EXPECTED.get()
    if expected is None or expected.assignees is None or str(detail.ti_id) != expected.ti_id:
        return
    from sqlalchemy.orm.attributes import set_committed_value

    # Seen by this one call of Airflow's handler, never stored.
    set_committed_value(detail, "assignees", [dict(person) for person in expected.assignees])


def _confirm(detail: Any, value: Any, _old: Any, _initiator: Any) -> None:
    expected = _EXPECTED.get()
    if expected is None or value is None:
        return
    from airflow.models.hitl import HITLDetail
    from fastapi import HTTPException
    from sqlalchemy import select
    from sqlalchemy.orm import object_session

    session = object_session(detail)
    if session is None:
        return
    with session.no_autoflush:
        _take_write_lock(session, [detail.ti_id])
        task = _locked_task(session, detail.ti_id)
        answered = session.scalar(
            select(HITLDetail.responded_at)
            .where(HITLDetail.ti_id == detail.ti_id)
            .with_for_update(of=HITLDetail)
        )
    if answered is not None:
        raise HTTPException(409, "This request has already been answered.")
    if task is None or str(task.id) != expected.ti_id or task.state not in PARKED_STATES:
        raise HTTPException(409, "This request is no longer open: its task does not wait any more.")
    if task.next_kwargs != expected.next_kwargs:
        raise HTTPException(409, "This request was asked again while it was answered.")
    if expected.person is not None:
        detail.responded_by = dict(expected.person)


def _take_write_lock(session: Any, ti_ids: Sequence[Any]) -> None:
    """SQLite has no row locks: a write that changes nothing makes a second writer wait here."""
    if session.get_bind().dialect.name != "sqlite":
        return
    from airflow.models.hitl import HITLDetail
    from sqlalchemy import update

    session.execute(
        update(HITLDetail)
        .where(HITLDetail.ti_id.in_(ti_ids))
        .values(multiple=HITLDetail.multiple)
        .execution_options(synchronize_session=False)
    )


def _locked_tasks(session: Any, ti_ids: Sequence[Any]) -> dict[str, Any]:
    """Lock task instances, always in the same order, and return what an answer needs to know of each."""
    from airflow.models.taskinstance import TaskInstance as TI
    from sqlalchemy import select

    query = select(TI.id, TI.state, raw_next_kwargs()).where(TI.id.in_(ti_ids)).order_by(TI.id)
    return {str(task.id): task for task in session.execute(query.with_for_update(of=TI))}


def _locked_task(session: Any, ti_id: Any) -> Any:
    return _locked_tasks(session, [ti_id]).get(str(ti_id))


def _store_kwargs(session: Any, ti_id: Any, kwargs: Any, **more: Any) -> None:
    """Write the resume kwargs of a parked task as they are encoded; the time of the park stays what it is."""
    from airflow.models.taskinstance import TaskInstance as TI
    from sqlalchemy import JSON, type_coerce, update

    table = TI.__table__
    values = {"next_kwargs": type_coerce(kwargs, JSON), "updated_at": table.c.updated_at, **more}
    session.execute(update(table).where(table.c.id == ti_id).values(values))


def replace_kwargs(ti_id: str, judged: Any, changed: Any) -> bool:
    """Write other resume kwargs to a parked task, if it still has those that were judged.

    The time of the park stays what it is: answers are held by it.

    :param judged: as stored.
    :param changed: encoded as *judged* is.
    :returns: whether they were written.
    """
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.utils.session import create_session

    with create_session(scoped=False) as session:
        task = _locked_task(session, native(TI.id, ti_id))
        if task is None or task.state not in PARKED_STATES or task.next_kwargs != judged:
            return False
        _store_kwargs(session, task.id, changed)
        return True


def lock_open(session: Any, record: RequestRecord) -> Any:
    """Lock a request that still waits as *record* says, in Airflow's order.

    :returns: its row; ``None`` where it was answered, asked again or cleared since.
    """
    from airflow.models.hitl import HITLDetail
    from airflow.models.taskinstance import TaskInstance as TI
    from sqlalchemy import select

    ti_id = native(HITLDetail.ti_id, record.ti_id)
    _take_write_lock(session, [ti_id])
    task = _locked_task(session, native(TI.id, record.ti_id))
    if task is None or task.state not in PARKED_STATES or task.next_kwargs != record.next_kwargs:
        return None
    detail = session.scalar(
        select(HITLDetail).where(HITLDetail.ti_id == ti_id).with_for_update(of=HITLDetail)
    )
    return None if detail is None or detail.responded_at is not None else detail


def note_progress(record: RequestRecord, changed: Any, body: str | None, event: str, extra: str) -> bool:
    """Write other resume kwargs and what the row shows to a request that still waits as *record* says.

    :param changed: encoded as those of *record* are.
    :param event: of the audit line that is written with them.
    :returns: whether they were written.
    """
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.utils.session import create_session

    with create_session(scoped=False) as session:
        detail = lock_open(session, record)
        if detail is None:
            return False
        detail.body = body
        _store_kwargs(session, native(TI.id, record.ti_id), changed)
        session.add(audit_line(event, record, "callback", extra))
        return True


def parked() -> list[RequestRecord]:
    """Read every request that waits for an answer."""
    from airflow.models.hitl import HITLDetail
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.utils.session import create_session

    query = request_columns().where(TI.state.in_(PARKED_STATES), HITLDetail.responded_at.is_(None))
    with create_session(scoped=False) as session:
        return [as_record(found) for found in session.execute(query)]


def reassign(
    record: RequestRecord, kwargs: Any, people: Sequence[Mapping[str, Any]], event: str, who: str, extra: str
) -> bool:
    """Write other resume kwargs and assignees to a request that still waits as *record* says.

    :returns: whether they were written; the audit line *event* with them.
    """
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.utils.session import create_session

    with create_session(scoped=False) as session:
        detail = lock_open(session, record)
        if detail is None:
            return False
        detail.assignees = [dict(person) for person in people]
        _store_kwargs(session, native(TI.id, record.ti_id), kwargs)
        session.add(audit_line(event, record, who, extra))
        return True


def park_as_standard(
    record: RequestRecord, kwargs: Any, defaults: Sequence[str] | None, deadline: datetime | None
) -> bool:
    """Leave a request that still waits as *record* says as the standard provider's operator would have.

    :param kwargs: the resume kwargs without ours, encoded as those of *record* are.
    :param defaults: what Airflow takes at *deadline*; ``None`` fails the task then.
    :returns: whether it was done.
    """
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.models.trigger import Trigger
    from airflow.utils.session import create_session

    with create_session(scoped=False) as session:
        detail = lock_open(session, record)
        task = session.get(TI, native(TI.id, record.ti_id))
        if detail is None or task is None:
            return False
        # The standard operators take a comment for a field that nobody has asked for.
        params = {name: field for name, field in (detail.params or {}).items() if name != "comment"}
        detail.params, detail.defaults = params, None if defaults is None else list(defaults)
        if task.trigger_id is not None and (trigger := session.get(Trigger, task.trigger_id)):
            kept = ("ti_id", "options", "multiple")
            trigger.kwargs = {
                **{name: value for name, value in trigger.kwargs.items() if name in kept},
                **{"params": params, "defaults": detail.defaults, "timeout_datetime": deadline},
            }
            trigger.classpath = "airflow.providers.standard.triggers.hitl.HITLTrigger"
        _store_kwargs(session, task.id, kwargs, trigger_timeout=deadline if HAS_AWAITING_INPUT else None)
        return True


#: What Airflow's audit log calls an answer on Airflow's own route.
ROUTE = "update_hitl_detail"


@dataclass(frozen=True)
class Judged:
    """An answer that was judged.

    :param record: the request, which has to be the same still.
    :param kwargs: what its task resumes with, encoded as the resume kwargs of *record* are.
    :param person: who answers: ``id`` and ``name``.
    :param audit: what Airflow's audit log is to say, as JSON, by the name of the event.
    """

    record: RequestRecord
    kwargs: Any
    chosen_options: Sequence[str]
    params_input: Mapping[str, Any]
    person: Mapping[str, str]
    audit: Mapping[str, str]


def write(judged: Sequence[Judged], trigger_classes: Sequence[str]) -> list[datetime | str]:
    """Write answers without Airflow's route, their audit lines, and resume their tasks: all or none.

    Airflow's locks in Airflow's order: the task instances, then their requests. Everything that could have
    changed since an answer was judged is looked at again under them. The tasks resume as on Airflow's own
    route; on Airflow 3.1 and 3.2 as :func:`resume` does, and so on SQLite by their triggers.

    :returns: for each answer when it was given, or a sentence that says why it was not written.
    """
    from airflow.models.hitl import HITLDetail
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.utils.session import create_session
    from sqlalchemy import select

    ids = [one.record.ti_id for one in judged]
    with create_session(scoped=False) as session, session.no_autoflush:
        _take_write_lock(session, [native(HITLDetail.ti_id, ti_id) for ti_id in ids])
        tasks = _locked_tasks(session, [native(TI.id, ti_id) for ti_id in ids])
        of_tasks = select(HITLDetail).where(HITLDetail.ti_id.in_([task.id for task in tasks.values()]))
        locked = of_tasks.order_by(HITLDetail.ti_id).with_for_update(of=HITLDetail)
        details = {str(detail.ti_id): detail for detail in session.scalars(locked)}
        return [
            _write(session, one, tasks.get(ti_id), details.get(ti_id), trigger_classes)
            for ti_id, one in zip(ids, judged, strict=True)
        ]


def _write(
    session: Any, judged: Judged, locked: Any, detail: Any, trigger_classes: Sequence[str]
) -> datetime | str:
    from airflow.models.taskinstance import TaskInstance as TI

    if locked is None or locked.state not in PARKED_STATES or detail is None:
        return "This request is no longer open: its task does not wait any more."
    if detail.responded_at is not None:
        return "This request has already been answered."
    if locked.next_kwargs != judged.record.next_kwargs:
        return "This request was asked again while it was answered."
    if changed := judged.kwargs is not judged.record.next_kwargs:
        _store_kwargs(session, locked.id, judged.kwargs)
    task = session.get(TI, locked.id, populate_existing=changed)
    answered_at = datetime.now(timezone.utc)
    detail.responded_by = dict(judged.person)
    detail.responded_at = answered_at
    detail.chosen_options = list(judged.chosen_options)
    detail.params_input = dict(judged.params_input)
    for event, extra in judged.audit.items():
        session.add(audit_line(event, judged.record, judged.person["name"], extra))
    if HAS_AWAITING_INPUT or _resumes_at_once(session, task, trigger_classes):
        _submit(session, task, detail)
    return answered_at


def _resumes_at_once(session: Any, task: Any, trigger_classes: Sequence[str]) -> bool:
    """Say whether a deferred task bears to be resumed past its trigger."""
    from airflow.models.trigger import Trigger
    from sqlalchemy import select

    if session.get_bind().dialect.name == "sqlite" or task.trigger_id is None:
        return False
    return session.scalar(select(Trigger.classpath).where(Trigger.id == task.trigger_id)) in trigger_classes


def _submit(session: Any, task: Any, detail: Any) -> None:
    from airflow.models.trigger import handle_event_submit
    from airflow.triggers.base import TriggerEvent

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
    """Say whether :func:`wake` does anything with this Airflow and database."""
    return HAS_AWAITING_INPUT or not is_sqlite()


def wake(record: RequestRecord, event: Mapping[str, Any], trigger_classes: Sequence[str]) -> bool:
    """Let the task of an open request go on before it is answered.

    Nothing happens unless it still waits as *record* says; on Airflow 3.1 and 3.2 as in :func:`resume`.

    :param event: what the task resumes with.
    :returns: whether it goes on.
    """
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.models.trigger import handle_event_submit
    from airflow.triggers.base import TriggerEvent
    from airflow.utils.session import create_session

    with create_session(scoped=False) as session:
        if lock_open(session, record) is None:
            return False
        task = session.get(TI, native(TI.id, record.ti_id))
        if task is None or not (HAS_AWAITING_INPUT or _resumes_at_once(session, task, trigger_classes)):
            return False
        told = TriggerEvent(dict(event))  # type: ignore[no-untyped-call]
        handle_event_submit(told, task_instance=task, session=session)
        return True


def can_resume() -> bool:
    """Say whether :func:`resume` does anything with this Airflow and database."""
    return not HAS_AWAITING_INPUT and not is_sqlite()


def resume(record: RequestRecord, trigger_classes: Sequence[str], settle: timedelta) -> bool:
    """Resume an answered, deferred task at once (3.1 and 3.2; later versions do so themselves).

    Nothing happens unless the task is still deferred in the attempt of *record*, to a trigger of
    *trigger_classes*, parked for at least *settle*, and its request is answered. On SQLite nothing happens
    either: trigger ids are reused there, and a stale event would resume another task.

    :returns: whether the task was resumed.
    """
    if HAS_AWAITING_INPUT:
        return False
    from airflow.models.hitl import HITLDetail
    from airflow.models.taskinstance import TaskInstance as TI
    from airflow.utils.session import create_session
    from sqlalchemy import select

    with create_session(scoped=False) as session:
        task = session.scalar(select(TI).where(TI.id == native(TI.id, record.ti_id)).with_for_update(of=TI))
        if task is None or task.state != "deferred" or not _resumes_at_once(session, task, trigger_classes):
            return False
        if datetime.now(timezone.utc) - task.updated_at < settle:
            return False
        detail = session.scalar(select(HITLDetail).where(HITLDetail.ti_id == task.id))
        if detail is None or detail.responded_at is None:
            return False
        _submit(session, task, detail)
        return True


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
    """Write the question of *upsert* to the row of the task instance that has just upserted it.

    Airflow keeps the first attempt's question for ever.

    :param began: when the upsert came in; a row that is older belongs to an earlier round.
    :returns: the fields that the row now holds.
    """
    from airflow.models.hitl import HITLDetail
    from airflow.utils.session import create_session
    from sqlalchemy import select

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
