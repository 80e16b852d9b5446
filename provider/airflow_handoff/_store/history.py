"""Find closed requests.

They come from two disjoint sources. ``hitl_detail`` has the answered requests of current attempts, including
those of other providers. The audit log has all the others: unanswered requests, automatic approvals, earlier
attempts and deleted runs.
"""

from __future__ import annotations

import functools
import heapq
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime
from typing import Any, NamedTuple

from airflow.models.log import Log
from airflow.models.taskinstance import TaskInstance as TI
from sqlalchemy import Text, and_, cast, false, func, or_, select, true, tuple_
from sqlalchemy.orm import aliased

from airflow_handoff._schema.keys import Event
from airflow_handoff._store import audit_log
from airflow_handoff._store.inbox import ACTIVE_STATES, Filters, Order, row_has_word, select_requests
from airflow_handoff._store.records import iteration_column, map_index_column
from airflow_handoff._store.sql import (
    contains,
    contains_json,
    dialect,
    fetch,
    json_between,
    ordered,
    text_after,
    within,
)
from airflow_handoff.compat.versions import HAS_REGIONS

#: The events whose entries describe the request.
_DESCRIBED = (Event.REQUESTED, Event.ANSWER, Event.OUTCOME, Event.MARKED)
EVENTS = (*_DESCRIBED, Event.WITHDRAWN, Event.REASSIGNED)
#: The text that precedes the subject in an entry.
_SUBJECT = '"question": {"subject": "'


class Key(NamedTuple):
    """A closed request.

    :param at: The time of its answer or its last audit log entry.
    :param subject: The start of the subject, for sorting.
    :param is_active: Whether its task is still processing the answer, and so might reopen the request.
    :param has_row: Whether it was found in ``hitl_detail``.
    """

    ti_id: Any
    dag_id: str
    run_id: str
    task_id: str
    at: datetime
    subject: str
    is_active: bool
    has_row: bool
    map_index: int | None

    @property
    def task(self) -> audit_log.Task:
        """The task instance."""
        return self.dag_id, self.run_id, self.task_id, self.map_index


def keys(filters: Filters, order: Order, limit: int) -> list[Key]:
    """Return up to *limit* keys in the given order."""

    def sort_key(key: Key) -> tuple[str, datetime]:
        return {"dag": key.dag_id, "subject": key.subject}.get(order, ""), key.at

    answered = _sorted(_select_answered(filters), order, limit)
    if order == "newest" and len(answered) == limit:
        filters = replace(filters, since=answered[-1].at)  # Older entries cannot be in the result.
    elif order == "oldest" and len(answered) == limit:
        filters = replace(filters, until=answered[-1].at)
    logged = _sorted(_select_logged(filters), order, limit)
    return list(heapq.merge(answered, logged, key=sort_key, reverse=order == "newest"))[:limit]


def dag_ids() -> set[str]:
    """Return the Dags that have any request."""
    rows = fetch(select_requests(Filters(), TI.dag_id).distinct())
    return {dag_id for (dag_id,) in rows} | audit_log.read_audited_dags(EVENTS)


def dags_with(events: Sequence[str], filters: Filters) -> set[str]:
    """Return the Dags that have entries of *events* for the tasks and in the period of *filters*."""
    query = select(Log.dag_id).where(Log.event.in_(events), Log.dag_id.is_not(None), *_in_scope(filters))
    return {dag_id for (dag_id,) in fetch(query.distinct())}


def count_unrecorded_answers(filters: Filters) -> dict[tuple[str, str], int]:
    """Count the calls of Airflow's answer endpoint that Handoff has not seen, by Dag and task.

    Airflow logs a call before it checks it, so some of them may have failed.
    """
    other = aliased(Log)
    # Handoff forwards answers to other providers' requests, and records them afterwards.
    is_forwarded = select(other.id).where(
        *_same_task(other, Log), other.event == Event.ANSWER, other.owner == Log.owner, other.id > Log.id
    )
    # If Handoff serves the endpoint, it writes this entry itself, beginning with one of these fields.
    is_served = Log.extra.startswith('{"version": ') | Log.extra.startswith('{"ti_id": ')
    query = select(Log.dag_id, Log.task_id, func.count()).where(
        Log.event == Event.AIRFLOW_ANSWER, *_in_scope(filters), ~is_served, ~is_forwarded.exists()
    )
    return {
        (dag_id, task_id): count for dag_id, task_id, count in fetch(query.group_by(Log.dag_id, Log.task_id))
    }


def _in_scope(filters: Filters) -> list[Any]:
    return [*filters.conditions(Log), *within(Log.dttm, filters.since, filters.until)]


def oldest_entry() -> datetime | None:
    """Return how far the audit log reaches back."""
    return next((at for (at,) in fetch(select(Log.dttm).order_by(Log.dttm).limit(1))), None)


def entries(attempts: Sequence[Key]) -> list[audit_log.Line]:
    """Read the audit log entries of the given attempts, oldest first."""
    tasks = tuple_(Log.dag_id, Log.run_id, Log.task_id).in_({key[1:4] for key in attempts})
    ids = _attempt(Log).in_([str(key.ti_id) for key in attempts])
    return audit_log.read_where(Log.event.in_(EVENTS), tasks, ids) if attempts else []


def entry_conditions(filters: Filters) -> list[Any]:
    """Match the audit log entries of the requests that have contained the search terms at any time."""
    if not filters.words:
        return filters.conditions(Log)
    other = aliased(Log)
    logged = select(other.id).where(*_same_attempt(other), *(_has_word(other, one) for one in filters.words))
    row = select_requests(filters, TI.id).where(*_same_task(TI, Log), map_index_column() == Log.map_index)
    row = row.where(TI.try_number == Log.try_number)
    return [*filters.conditions(Log), logged.exists() | row.correlate(Log).exists()]


def _sorted(query: Any, order: Order, limit: int) -> list[Key]:
    ti_id, dag_id, _, _, at, subject, *_ = query.selected_columns
    first = {"dag": [dag_id], "subject": [subject]}.get(order, [])
    query = ordered(query, *first, at.desc() if order == "newest" else at, ti_id).limit(limit)
    return [Key._make(row) for row in fetch(query)]


def _select_answered(filters: Filters) -> Any:
    from airflow.models.hitl import HITLDetail

    task = (HITLDetail.ti_id, TI.dag_id, TI.run_id, TI.task_id)
    rest = (HITLDetail.responded_at, func.substr(HITLDetail.subject, 1, 100), TI.state.in_(ACTIVE_STATES))
    query = select_requests(replace(filters, text=""), *task, *rest, true(), map_index_column())
    query = query.where(
        HITLDetail.responded_at.is_not(None), *within(HITLDetail.responded_at, filters.since, filters.until)
    )
    logged = select(Log.dag_id, Log.run_id, Log.task_id, Log.map_index, Log.try_number)
    attempt = tuple_(TI.dag_id, TI.run_id, TI.task_id, map_index_column(), TI.try_number)
    if filters.approver:
        in_row = contains(HITLDetail.responded_by_user_name, filters.approver)
        query = query.where(in_row | attempt.in_(logged.where(_answered_by(Log, filters))))
    if not filters.words:
        return query
    # If a Dag sets a body, the row lacks the result. The outcome's entry has it.
    outcomes = logged.where(
        Log.event == Event.OUTCOME,
        *within(Log.dttm, filters.since, None),
        *(_has_word(Log, word) for word in filters.words),
    )
    return query.where(and_(*map(row_has_word, filters.words)) | attempt.in_(outcomes))


def _select_logged(filters: Filters) -> Any:
    other = aliased(Log)
    answers = select(other.id).where(*_same_attempt(other), _answered_by(other, filters))
    return _last_entries(dialect()).where(
        answers.exists() if filters.approver else true(),
        *filters.conditions(Log),
        *within(Log.dttm, filters.since, filters.until),
        *(_has_word(Log, word) for word in filters.words),
    )


def _answered_by(log: Any, filters: Filters) -> Any:
    name = filters.approver
    delegator = text_after(json_between(log.extra, '"on_behalf_of": {', "}"), '"name": ')
    names = or_(
        contains(log.owner, name), contains(log.owner_display_name, name), log.owner.in_(filters.usernames)
    )
    return (log.event == Event.ANSWER) & (names | contains_json(delegator, name))


def _has_word(log: Any, word: str) -> Any:
    question = json_between(log.extra, _SUBJECT, '"responded_at": ')
    return or_(contains_json(question, word), contains(log.dag_id, word), contains(log.run_id, word))


@functools.cache
def _last_entries(database: str) -> Any:
    """Select the last entry of each attempt that has no pending or answered row in ``hitl_detail``."""
    other = aliased(Log)
    superseded = select(other.id).where(
        *_same_attempt(other),
        # A withdrawal may have no question, so it is used only if an older version recorded nothing else.
        (other.id > Log.id) | (Log.event == Event.WITHDRAWN),
    )
    subject = text_after(Log.extra, _SUBJECT, 100)
    task = (_attempt(Log), Log.dag_id, Log.run_id, Log.task_id)
    return select(*task, Log.dttm, subject, false(), false().label("has_row"), Log.map_index).where(
        Log.event.in_((*_DESCRIBED, Event.WITHDRAWN)), ~_has_row(database), ~superseded.exists()
    )


def _has_row(database: str) -> Any:
    from airflow.models.hitl import HITLDetail

    ti_id: Any = cast(TI.id, Text) if database == "postgresql" else TI.id
    is_same = func.replace(ti_id, "-", "") == func.replace(_attempt(Log), "-", "")
    is_answered = HITLDetail.responded_at.is_not(None)
    # Before Airflow 3.4, a cleared or retried task gets a new ID and keeps its row until it asks again.
    is_inherited = is_answered & (HITLDetail.created_at <= Log.dttm) & (map_index_column() == Log.map_index)
    query = select_requests(Filters(), TI.id).where(
        *_same_task(TI, Log),
        (is_same & (is_answered | TI.state.in_(ACTIVE_STATES)))
        | (is_inherited & iteration_column().is_(None)),
    )
    if HAS_REGIONS:
        query = query.where(TI.working_set.is_(True))
    return query.correlate(Log).exists()


def _same_task(one: Any, other: Any) -> tuple[Any, ...]:
    return one.dag_id == other.dag_id, one.run_id == other.run_id, one.task_id == other.task_id


def _same_attempt(other: Any) -> tuple[Any, ...]:
    """Match the entries that describe the same attempt as the entry of the enclosing query."""
    same = (other.map_index == Log.map_index, _attempt(other) == _attempt(Log))
    return *_same_task(other, Log), other.event.in_(_DESCRIBED), *same


def _attempt(log: Any) -> Any:
    return text_after(log.extra, '"ti_id": "', 36)
