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
from typing import TYPE_CHECKING, Any, NamedTuple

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
    fetch_scalar,
    json_between,
    ordered,
    text_after,
    within,
)
from airflow_handoff.compat.versions import HAS_REGIONS

if TYPE_CHECKING:
    from sqlalchemy.sql import ColumnElement

    from airflow_handoff._store.sql import AnySelect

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

    def get_sort_key(key: Key) -> tuple[str, datetime]:
        if order == "dag":
            return key.dag_id, key.at
        if order == "subject":
            return key.subject, key.at
        return "", key.at

    answered_keys = _sorted(_select_answered(filters), order, limit)
    if order == "newest" and len(answered_keys) == limit:
        filters = replace(filters, since=answered_keys[-1].at)  # Older entries cannot be in the result.
    elif order == "oldest" and len(answered_keys) == limit:
        filters = replace(filters, until=answered_keys[-1].at)
    logged_keys = _sorted(_select_logged(filters), order, limit)
    return list(heapq.merge(answered_keys, logged_keys, key=get_sort_key, reverse=order == "newest"))[:limit]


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
    other_log = aliased(Log)
    # Handoff forwards answers to other providers' requests, and records them afterwards.
    is_forwarded = select(other_log.id).where(
        *_same_task(other_log, Log),
        other_log.event == Event.ANSWER,
        other_log.owner == Log.owner,
        other_log.id > Log.id,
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
    return fetch_scalar(select(Log.dttm).order_by(Log.dttm).limit(1))


def entries(attempts: Sequence[Key]) -> list[audit_log.Line]:
    """Read the audit log entries of the given attempts, oldest first."""
    if not attempts:
        return []
    tasks = {(key.dag_id, key.run_id, key.task_id) for key in attempts}
    matches_task = tuple_(Log.dag_id, Log.run_id, Log.task_id).in_(tasks)
    matches_attempt = _attempt(Log).in_([str(key.ti_id) for key in attempts])
    return audit_log.read_where(Log.event.in_(EVENTS), matches_task, matches_attempt)


def entry_conditions(filters: Filters) -> list[Any]:
    """Match the audit log entries of the requests that have contained the search terms at any time."""
    if not filters.words:
        return filters.conditions(Log)
    other_log = aliased(Log)
    matching_entries = select(other_log.id).where(
        *_same_attempt(other_log), *(_has_word(other_log, word) for word in filters.words)
    )
    matching_rows = select_requests(filters, TI.id).where(
        *_same_task(TI, Log), map_index_column() == Log.map_index
    )
    matching_rows = matching_rows.where(TI.try_number == Log.try_number)
    return [*filters.conditions(Log), matching_entries.exists() | matching_rows.correlate(Log).exists()]


def _sorted(query: AnySelect, order: Order, limit: int) -> list[Key]:
    ti_id, dag_id, _, _, last_activity_at, subject, *_ = query.selected_columns
    leading_columns = {"dag": [dag_id], "subject": [subject]}.get(order, [])
    time_order = last_activity_at.desc() if order == "newest" else last_activity_at
    query = ordered(query, *leading_columns, time_order, ti_id).limit(limit)
    return [Key._make(row) for row in fetch(query)]


def _select_answered(filters: Filters) -> AnySelect:
    from airflow.models.hitl import HITLDetail

    task_columns = (HITLDetail.ti_id, TI.dag_id, TI.run_id, TI.task_id)
    detail_columns = (
        HITLDetail.responded_at,
        func.substr(HITLDetail.subject, 1, 100),
        TI.state.in_(ACTIVE_STATES),
    )
    query = select_requests(
        replace(filters, text=""), *task_columns, *detail_columns, true(), map_index_column()
    )
    query = query.where(
        HITLDetail.responded_at.is_not(None), *within(HITLDetail.responded_at, filters.since, filters.until)
    )
    logged_attempts = select(Log.dag_id, Log.run_id, Log.task_id, Log.map_index, Log.try_number)
    attempt = tuple_(TI.dag_id, TI.run_id, TI.task_id, map_index_column(), TI.try_number)
    if filters.approver:
        in_row = contains(HITLDetail.responded_by_user_name, filters.approver)
        query = query.where(in_row | attempt.in_(logged_attempts.where(_answered_by(Log, filters))))
    if not filters.words:
        return query
    # If a Dag sets a body, the row lacks the result. The outcome's entry has it.
    outcomes = logged_attempts.where(
        Log.event == Event.OUTCOME,
        *within(Log.dttm, filters.since, None),
        *(_has_word(Log, word) for word in filters.words),
    )
    return query.where(and_(*map(row_has_word, filters.words)) | attempt.in_(outcomes))


def _select_logged(filters: Filters) -> AnySelect:
    query = _last_entries(dialect())
    if filters.approver:
        other_log = aliased(Log)
        answers = select(other_log.id).where(*_same_attempt(other_log), _answered_by(other_log, filters))
        query = query.where(answers.exists())
    return query.where(
        *filters.conditions(Log),
        *within(Log.dttm, filters.since, filters.until),
        *(_has_word(Log, word) for word in filters.words),
    )


def _answered_by(log_table: Any, filters: Filters) -> Any:
    name = filters.approver
    delegator = text_after(json_between(log_table.extra, '"on_behalf_of": {', "}"), '"name": ')
    names = or_(
        contains(log_table.owner, name),
        contains(log_table.owner_display_name, name),
        log_table.owner.in_(filters.usernames),
    )
    return (log_table.event == Event.ANSWER) & (names | contains_json(delegator, name))


def _has_word(log_table: Any, word: str) -> ColumnElement[bool]:
    question = json_between(log_table.extra, _SUBJECT, '"responded_at": ')
    return or_(
        contains_json(question, word), contains(log_table.dag_id, word), contains(log_table.run_id, word)
    )


@functools.cache
def _last_entries(database: str) -> AnySelect:
    """Select the last entry of each attempt that has no pending or answered row in ``hitl_detail``."""
    other_log = aliased(Log)
    later_entries = select(other_log.id).where(
        *_same_attempt(other_log),
        # A withdrawal may have no question, so it is used only if an older version recorded nothing else.
        (other_log.id > Log.id) | (Log.event == Event.WITHDRAWN),
    )
    subject = text_after(Log.extra, _SUBJECT, 100)
    task = (_attempt(Log), Log.dag_id, Log.run_id, Log.task_id)
    return select(*task, Log.dttm, subject, false(), false().label("has_row"), Log.map_index).where(
        Log.event.in_((*_DESCRIBED, Event.WITHDRAWN)), ~_has_row(database), ~later_entries.exists()
    )


def _has_row(database: str) -> ColumnElement[bool]:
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


def _same_task(left: Any, right: Any) -> tuple[Any, ...]:
    return left.dag_id == right.dag_id, left.run_id == right.run_id, left.task_id == right.task_id


def _same_attempt(other_log: Any) -> tuple[Any, ...]:
    """Match the entries that describe the same attempt as the entry of the enclosing query."""
    attempt_conditions = (other_log.map_index == Log.map_index, _attempt(other_log) == _attempt(Log))
    return *_same_task(other_log, Log), other_log.event.in_(_DESCRIBED), *attempt_conditions


def _attempt(log_table: Any) -> Any:
    return text_after(log_table.extra, '"ti_id": "', 36)
