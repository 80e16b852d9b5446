"""Find closed requests.

They come from two disjoint sources. ``hitl_detail`` has the answered requests of current attempts, including
those of other providers. The audit log has all the others: unanswered requests, automatic approvals, earlier
attempts and deleted runs.
"""

from __future__ import annotations

import functools
import heapq
from collections.abc import Collection, Sequence
from dataclasses import replace
from datetime import datetime
from typing import TYPE_CHECKING, Any, NamedTuple

from airflow.models.log import Log
from airflow.models.taskinstance import TaskInstance as TI
from sqlalchemy import Text, and_, cast, false, func, or_, select, true, tuple_
from sqlalchemy.orm import aliased

from airflow_handoff._schema.keys import Event
from airflow_handoff._store import audit_log
from airflow_handoff._store.entry_conditions import (
    match_name_in_answer,
    match_retry,
    match_same_task,
    match_tasks_with_answer,
    select_attempt_id,
)
from airflow_handoff._store.inbox import (
    ACTIVE_STATES,
    Order,
    RequestFilters,
    match_word_in_detail,
    match_word_in_request,
    match_word_in_task,
    select_requests,
)
from airflow_handoff._store.records import build_iteration_column, build_map_index_column
from airflow_handoff._store.sql import (
    fetch_rows,
    fetch_scalar,
    get_dialect,
    match_json_substring,
    match_substring,
    match_time_range,
    select_json_between,
    select_text_after,
    sort_query,
)
from airflow_handoff.compat.versions import HAS_REGIONS

if TYPE_CHECKING:
    from sqlalchemy.sql import ColumnElement

    from airflow_handoff._store.sql import AnySelect

#: The events whose entries describe the request.
_DESCRIBING_EVENTS = (Event.REQUESTED, Event.ANSWER, Event.OUTCOME, Event.MARKED)
EVENTS = (*_DESCRIBING_EVENTS, Event.WITHDRAWN, Event.REASSIGNED)
#: The text that precedes the subject in an entry.
_SUBJECT_MARKER = '"question": {"subject": "'


class ClosedRequestKey(NamedTuple):
    """A closed request.

    :param last_activity_at: The time of its answer or its last audit log entry.
    :param subject: The start of the subject, for sorting.
    :param is_active: Whether its task is still processing the answer, and so might reopen the request.
    :param has_row: Whether it was found in ``hitl_detail``.
    """

    ti_id: Any
    dag_id: str
    run_id: str
    task_id: str
    last_activity_at: datetime
    subject: str
    is_active: bool
    has_row: bool
    map_index: int | None

    @property
    def task(self) -> audit_log.TaskColumns:
        """The task instance."""
        return self.dag_id, self.run_id, self.task_id, self.map_index


def read_keys(filters: RequestFilters, order: Order, limit: int) -> list[ClosedRequestKey]:
    """Return up to *limit* keys in the given order."""

    def get_sort_key(key: ClosedRequestKey) -> tuple[str, datetime]:
        if order == "dag":
            return key.dag_id, key.last_activity_at
        if order == "subject":
            return key.subject, key.last_activity_at
        return "", key.last_activity_at

    answered_keys = _fetch_sorted_keys(_select_answered(filters), order, limit)
    if order == "newest" and len(answered_keys) == limit:
        filters = replace(
            filters, since=answered_keys[-1].last_activity_at
        )  # Older entries cannot be in the result.
    elif order == "oldest" and len(answered_keys) == limit:
        filters = replace(filters, until=answered_keys[-1].last_activity_at)
    logged_keys = _fetch_sorted_keys(_select_logged(filters), order, limit)
    return list(heapq.merge(answered_keys, logged_keys, key=get_sort_key, reverse=order == "newest"))[:limit]


def read_dag_ids() -> set[str]:
    """Return the Dags that have any request."""
    rows = fetch_rows(select_requests(RequestFilters(), TI.dag_id).distinct())
    return {dag_id for (dag_id,) in rows} | audit_log.read_audited_dags(EVENTS)


def read_dags_with_events(events: Sequence[str], filters: RequestFilters) -> set[str]:
    """Return the Dags that have entries of *events* for the tasks and in the period of *filters*."""
    query = select(Log.dag_id).where(
        Log.event.in_(events), Log.dag_id.is_not(None), *_match_tasks_and_period(filters)
    )
    return {dag_id for (dag_id,) in fetch_rows(query.distinct())}


def count_unrecorded_answers(filters: RequestFilters) -> dict[tuple[str, str], int]:
    """Count the calls of Airflow's answer endpoint that Handoff has not seen, by Dag and task.

    Airflow logs a call before it checks it, so some of them may have failed.
    """
    other_log = aliased(Log)
    # Handoff forwards answers to other providers' requests, and records them afterwards.
    is_forwarded = select(other_log.id).where(
        *match_same_task(other_log, Log),
        other_log.event == Event.ANSWER,
        other_log.owner == Log.owner,
        other_log.id > Log.id,
    )
    # If Handoff serves the endpoint, it writes this entry itself, beginning with one of these fields.
    is_served = Log.extra.startswith('{"version": ') | Log.extra.startswith('{"ti_id": ')
    query = select(Log.dag_id, Log.task_id, func.count()).where(
        Log.event == Event.AIRFLOW_ANSWER,
        *_match_tasks_and_period(filters),
        ~is_served,
        ~is_forwarded.exists(),
    )
    return {
        (dag_id, task_id): count
        for dag_id, task_id, count in fetch_rows(query.group_by(Log.dag_id, Log.task_id))
    }


def _match_tasks_and_period(filters: RequestFilters) -> list[Any]:
    return [*filters.build_conditions(Log), *match_time_range(Log.dttm, filters.since, filters.until)]


def read_oldest_entry_time() -> datetime | None:
    """Return how far the audit log reaches back."""
    return fetch_scalar(select(Log.dttm).order_by(Log.dttm).limit(1))


def read_attempt_entries(
    keys: Sequence[ClosedRequestKey], ti_ids: Collection[str]
) -> list[audit_log.AnyLogEntry]:
    """Read the audit log entries of the attempts *ti_ids* of the requests' tasks, oldest first."""
    if not ti_ids:
        return []
    tasks = {(key.dag_id, key.run_id, key.task_id) for key in keys}
    matches_task = tuple_(Log.dag_id, Log.run_id, Log.task_id).in_(tasks)
    matches_attempt = select_attempt_id(Log).in_(sorted(ti_ids))
    return audit_log.read_matching_entries(Log.event.in_(EVENTS), matches_task, matches_attempt)


def build_entry_conditions(filters: RequestFilters) -> list[Any]:
    """Match the audit log entries of the requests that have contained the search terms at any time."""
    if not filters.words:
        return filters.build_conditions(Log)
    other_log = aliased(Log)
    matching_entries = select(other_log.id).where(
        *_match_same_attempt(other_log), *(_match_word(other_log, word) for word in filters.words)
    )
    matching_rows = select_requests(filters, TI.id).where(
        *match_same_task(TI, Log), build_map_index_column() == Log.map_index
    )
    is_current_answer = match_tasks_with_answer(lambda answer: answer.id == Log.id)
    matching_rows = matching_rows.where((TI.try_number == Log.try_number) | is_current_answer)
    return [*filters.build_conditions(Log), matching_entries.exists() | matching_rows.correlate(Log).exists()]


def _fetch_sorted_keys(query: AnySelect, order: Order, limit: int) -> list[ClosedRequestKey]:
    ti_id, dag_id, _, _, last_activity_at, subject, *_ = query.selected_columns
    leading_columns = {"dag": [dag_id], "subject": [subject]}.get(order, [])
    time_order = last_activity_at.desc() if order == "newest" else last_activity_at
    query = sort_query(query, *leading_columns, time_order, ti_id).limit(limit)
    return [ClosedRequestKey._make(row) for row in fetch_rows(query)]


def _select_answered(filters: RequestFilters) -> AnySelect:
    from airflow.models.hitl import HITLDetail

    task_columns = (HITLDetail.ti_id, TI.dag_id, TI.run_id, TI.task_id)
    detail_columns = (
        HITLDetail.responded_at,
        func.substr(HITLDetail.subject, 1, 100),
        TI.state.in_(ACTIVE_STATES),
    )
    query = select_requests(
        replace(filters, text=""), *task_columns, *detail_columns, true(), build_map_index_column()
    )
    query = query.where(
        HITLDetail.responded_at.is_not(None),
        *match_time_range(HITLDetail.responded_at, filters.since, filters.until),
    )
    if filters.approver:
        in_row = match_substring(HITLDetail.responded_by_user_name, filters.approver)
        query = query.where(in_row | match_tasks_with_answer(lambda answer: _match_approver(answer, filters)))
    if not filters.words:
        return query
    # If a Dag sets a body, the row lacks the result. The outcome's entry has it.
    attempt = tuple_(TI.dag_id, TI.run_id, TI.task_id, build_map_index_column(), TI.try_number)
    outcomes = select(Log.dag_id, Log.run_id, Log.task_id, Log.map_index, Log.try_number).where(
        Log.event == Event.OUTCOME,
        *match_time_range(Log.dttm, filters.since, until=None),
        *(_match_word(Log, word) for word in filters.words),
    )
    in_rows = (_match_word_in_answered(word, filters) for word in filters.words)
    return query.where(and_(*in_rows) | attempt.in_(outcomes))


def _match_word_in_answered(word: str, filters: RequestFilters) -> ColumnElement[bool]:
    from airflow.models.hitl import HITLDetail

    if get_dialect() != "postgresql" or len(filters.words) > 1:
        return match_word_in_request(word)
    # Without a subquery, the join with the task instances carries every body and form, and spills to disk.
    # With several words, that costs less than one scan for each.
    detail = aliased(HITLDetail)
    matching_details = select(detail.ti_id).where(
        detail.ti_id == HITLDetail.ti_id,
        *match_time_range(detail.responded_at, filters.since, filters.until),
        match_word_in_detail(detail, word),
    )
    return matching_details.exists() | match_word_in_task(word)


def _select_logged(filters: RequestFilters) -> AnySelect:
    query = _select_last_entries(get_dialect())
    if filters.approver:
        other_log = aliased(Log)
        answers = select(other_log.id).where(
            *match_same_task(other_log, Log),
            other_log.map_index == Log.map_index,
            other_log.event == Event.ANSWER,
            (select_attempt_id(other_log) == select_attempt_id(Log)) | match_retry(Log, other_log),
            _match_approver(other_log, filters),
        )
        query = query.where(answers.exists())
    return query.where(
        *filters.build_conditions(Log),
        *match_time_range(Log.dttm, filters.since, filters.until),
        *(_match_word(Log, word) for word in filters.words),
    )


def _match_approver(log_table: Any, filters: RequestFilters) -> Any:
    return log_table.owner.in_(filters.usernames) | match_name_in_answer(log_table, filters.approver)


def _match_word(log_table: Any, word: str) -> ColumnElement[bool]:
    question = select_json_between(log_table.extra, _SUBJECT_MARKER, '"responded_at": ')
    return or_(
        match_json_substring(question, word),
        match_substring(log_table.dag_id, word),
        match_substring(log_table.run_id, word),
    )


@functools.cache
def _select_last_entries(database: str) -> AnySelect:
    """Select the last entry of each attempt that has no pending or answered row in ``hitl_detail``."""
    other_log = aliased(Log)
    later_entries = select(other_log.id).where(
        *_match_same_attempt(other_log),
        # A withdrawal may have no question, so it is used only if an older version recorded nothing else.
        (other_log.id > Log.id) | (Log.event == Event.WITHDRAWN),
    )
    subject = select_text_after(Log.extra, _SUBJECT_MARKER, 100)
    task = (select_attempt_id(Log), Log.dag_id, Log.run_id, Log.task_id)
    return select(*task, Log.dttm, subject, false(), false().label("has_row"), Log.map_index).where(
        Log.event.in_((*_DESCRIBING_EVENTS, Event.WITHDRAWN)),
        ~_match_hitl_row(database),
        ~later_entries.exists(),
    )


def _match_hitl_row(database: str) -> ColumnElement[bool]:
    from airflow.models.hitl import HITLDetail

    ti_id: Any = cast(TI.id, Text) if database == "postgresql" else TI.id
    is_same = func.replace(ti_id, "-", "") == func.replace(select_attempt_id(Log), "-", "")
    is_answered = HITLDetail.responded_at.is_not(None)
    # Before Airflow 3.4, a cleared or retried task gets a new ID and keeps its row until it asks again.
    is_inherited = (
        is_answered & (HITLDetail.created_at <= Log.dttm) & (build_map_index_column() == Log.map_index)
    )
    query = select_requests(RequestFilters(), TI.id).where(
        *match_same_task(TI, Log),
        (is_same & (is_answered | TI.state.in_(ACTIVE_STATES)))
        | (is_inherited & build_iteration_column().is_(None)),
    )
    if HAS_REGIONS:
        query = query.where(TI.working_set.is_(True))
    return query.correlate(Log).exists()


def _match_same_attempt(other_log: Any) -> tuple[Any, ...]:
    """Match the entries that describe the same attempt as the entry of the enclosing query."""
    attempt_conditions = (
        other_log.map_index == Log.map_index,
        select_attempt_id(other_log) == select_attempt_id(Log),
    )
    return *match_same_task(other_log, Log), other_log.event.in_(_DESCRIBING_EVENTS), *attempt_conditions
