"""Find closed requests.

They come from disjoint sources, which :class:`Source` lists. Each request is found by its latest attempt.
"""

from __future__ import annotations

import heapq
import json
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from datetime import datetime
from enum import StrEnum
from typing import TYPE_CHECKING, Any, NamedTuple

from airflow.models.dagrun import DagRun
from airflow.models.log import Log
from airflow.models.taskinstance import TaskInstance as TI
from sqlalchemy import Text, and_, case, cast, false, func, literal, null, or_, select, tuple_
from sqlalchemy.orm import aliased

from airflow_handoff._schema.keys import Event
from airflow_handoff._store import airflow_answers, audit_log, tries
from airflow_handoff._store.entry_conditions import (
    match_answered_row,
    match_attempt_of_row,
    match_current_attempt,
    match_name_in_answer,
    match_retry,
    match_same_task,
    match_tasks_with_answer,
    select_attempt_id,
    select_comparable_ids,
    select_delegator,
)
from airflow_handoff._store.inbox import (
    ACTIVE_STATES,
    Order,
    RequestFilters,
    list_spellings,
    match_word_in_detail,
    match_word_in_origin,
    match_word_in_request,
    match_word_in_task,
    select_requests,
)
from airflow_handoff._store.records import build_map_index_column
from airflow_handoff._store.sql import (
    cache_by_dialect,
    fetch_rows,
    fetch_scalar,
    get_dialect,
    match_exactly,
    match_json_substring,
    match_substring,
    match_time_range,
    select_json_between,
    select_text_after,
    sort_query,
)
from airflow_handoff._store.tries import DESCRIBING_EVENTS
from airflow_handoff.compat.versions import HAS_REGIONS

if TYPE_CHECKING:
    from sqlalchemy.sql import ColumnElement

    from airflow_handoff._store.sql import AnySelect

EVENTS = (*DESCRIBING_EVENTS, Event.WITHDRAWN, Event.REASSIGNED)
#: The text that precedes the subject in an entry.
_SUBJECT_MARKER = '"question": {"subject": "'


class Source(StrEnum):
    """Where a closed request was found."""

    #: The HITL row of a current attempt that is answered, also for other providers.
    ANSWERED_ROW = "answered_row"
    #: Handoff's entries, for unanswered requests, automatic approvals, cleared tasks and deleted runs.
    ENTRIES = "entries"
    #: The row of another provider's task that has failed without an answer, or of one of its earlier tries.
    UNLOGGED_ROW = "unlogged_row"
    #: Airflow's entry for an answer that no row confirms.
    UNCONFIRMED = "unconfirmed"


class ClosedRequestKey(NamedTuple):
    """A closed request.

    :param ti_id: The ID of its attempt, or of the entry of an unconfirmed answer.
    :param last_activity_at: The time of its answer or its last audit log entry.
    :param subject: The start of the subject, for sorting.
    :param is_active: Whether its task is processing the answer or will retry, so the request may reopen.
    """

    ti_id: Any
    dag_id: str
    run_id: str
    task_id: str
    last_activity_at: datetime
    subject: str
    is_active: bool
    map_index: int | None
    try_number: int | None
    source: Source

    @property
    def has_row(self) -> bool:
        """Whether it was found by a HITL row."""
        return self.source in (Source.ANSWERED_ROW, Source.UNLOGGED_ROW)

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
    other_keys = [_fetch_sorted_keys(query, order, limit) for query in _list_other_queries(filters)]
    return list(heapq.merge(answered_keys, *other_keys, key=get_sort_key, reverse=order == "newest"))[:limit]


def _list_other_queries(filters: RequestFilters) -> Iterator[AnySelect]:
    yield _select_logged(filters)
    for table in tries.list_tables():
        # A try that was cleared while it waited also counts as failed.
        is_listed = table.match_failed() & (table.is_current | table.match_overdue())
        yield _select_unlogged(table, filters, table.task.end_date).where(is_listed)
    for earlier in () if HAS_REGIONS else tries.list_earlier_tries():
        yield _select_unlogged(earlier, filters, earlier.detail.responded_at)
    if airflow_answers.has_answers(filters):
        yield _select_unconfirmed(filters)


def read_dag_ids() -> set[str]:
    """Return the Dags that have any request."""
    rows = [
        row for table in tries.list_tables() for row in fetch_rows(table.select(table.task.dag_id).distinct())
    ]
    return {dag_id for (dag_id,) in rows} | audit_log.read_audited_dags((*EVENTS, Event.AIRFLOW_ANSWER))


def count_unlogged_timeouts(filters: RequestFilters) -> Counter[tuple[str, str]]:
    """Count the timeouts that only a HITL row has, by Dag and task."""
    counts = Counter[tuple[str, str]]()
    for source in tries.list_tables():
        has_no_user = func.coalesce(cast(source.detail.responded_by, Text), "null") == "null"
        for query in (
            _select_unlogged(source, filters, source.detail.responded_at).where(has_no_user),
            _select_unlogged(source, filters, source.task.end_date).where(source.match_overdue()),
        ):
            counts.update((dag_id, task_id) for _, dag_id, _, task_id, *_ in fetch_rows(query))
    return counts


def has_entries_without_dag() -> bool:
    """Return whether Handoff has logged anything that belongs to no Dag, such as a delegation."""
    query = select(Log.id).where(Log.dag_id.is_(None), Log.event.startswith("handoff_", autoescape=True))
    return fetch_scalar(query.limit(1)) is not None


def has_hidden_entries(dag_id: str | None, conditions: Sequence[Any]) -> bool:
    """Return whether a backup of one Dag, or of all, has entries that do not meet *conditions*."""
    query = select(Log.id).where(audit_log.match_backed_up_events(), Log.dag_id.is_not(None))
    if dag_id is not None:
        query = query.where(match_exactly(Log.dag_id, dag_id))
    return fetch_scalar(query.where(~and_(*conditions)).limit(1)) is not None


def read_oldest_entry_time() -> datetime | None:
    """Return how far the audit log reaches back."""
    return fetch_scalar(select(Log.dttm).where(Log.dttm.is_not(None)).order_by(Log.dttm).limit(1))


def read_oldest_open_run() -> tuple[str, str, datetime] | None:
    """Return the Dag ID, the run ID and the start of the oldest running Dag run that has a request."""
    query = select_requests(RequestFilters(), DagRun.dag_id, DagRun.run_id, DagRun.start_date)
    query = query.join(DagRun, (TI.dag_id == DagRun.dag_id) & (TI.run_id == DagRun.run_id))
    query = query.where(DagRun.state == "running", DagRun.start_date.is_not(None))
    rows = fetch_rows(query.order_by(DagRun.start_date).limit(1))
    return rows[0] if rows else None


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
        *_match_same_or_retry(other_log, Log),
        other_log.event.in_(DESCRIBING_EVENTS),
        *(_match_word(other_log, word, filters) for word in filters.words),
    )
    matching_rows = select_requests(filters, TI.id).where(
        *match_same_task(TI, Log), build_map_index_column() == Log.map_index
    )
    is_current_answer = match_tasks_with_answer(lambda answer: answer.id == Log.id)
    matching_rows = matching_rows.where(match_attempt_of_row(Log) | is_current_answer)
    matching_rows = matching_rows.correlate(Log)
    is_matching_answer = airflow_answers.match_written_by_airflow() & (
        airflow_answers.match_confirmed(lambda source: _match_words_in_try(source, filters))
        | and_(*(match_word_in_origin(Log, word, filters) for word in filters.words))
    )
    return [
        *filters.build_conditions(Log),
        matching_entries.exists() | matching_rows.exists() | is_matching_answer,
    ]


def _fetch_sorted_keys(query: AnySelect, order: Order, limit: int) -> list[ClosedRequestKey]:
    ti_id, dag_id, _, _, last_activity_at, subject, *_ = query.selected_columns
    leading_columns = {"dag": [dag_id], "subject": [subject]}.get(order, [])
    time_order = last_activity_at.desc() if order == "newest" else last_activity_at
    query = sort_query(query, *leading_columns, time_order, ti_id).limit(limit)
    return [ClosedRequestKey._make((*columns, Source(source))) for *columns, source in fetch_rows(query)]


def _select_answered(filters: RequestFilters) -> AnySelect:
    from airflow.models.hitl import HITLDetail

    current = tries.get_current_tries()
    task_columns = (HITLDetail.ti_id, TI.dag_id, TI.run_id, TI.task_id)
    detail_columns = (
        HITLDetail.responded_at,
        func.substr(HITLDetail.subject, 1, 100),
        TI.state.in_((*ACTIVE_STATES, "up_for_retry")) & current.is_current,
    )
    source = case((current.is_current, Source.ANSWERED_ROW.value), else_=Source.UNLOGGED_ROW.value)
    query = select_requests(
        replace(filters, text=""),
        *task_columns,
        *detail_columns,
        build_map_index_column(),
        TI.try_number,
        source,
    )
    if HAS_REGIONS:  # The earlier tries would otherwise need a second scan.
        query = tries.include_all(query.where(current.is_current | current.match_unlogged()))
    query = query.where(
        HITLDetail.responded_at.is_not(None),
        *match_time_range(HITLDetail.responded_at, filters.since, filters.until),
    )
    if filters.approver:
        in_row = _match_approver_in_row(HITLDetail, filters)
        query = query.where(in_row | match_tasks_with_answer(lambda answer: _match_approver(answer, filters)))
    if not filters.words:
        return query
    in_rows = (_match_word_in_answered(word, filters) for word in filters.words)
    return query.where(and_(*in_rows) | _match_words_in_outcome(filters) | _match_earlier_question(filters))


def _match_approver_in_row(detail: Any, filters: RequestFilters) -> Any:
    name = detail.responded_by_user_name
    has_id = detail.responded_by_user_id.in_(filters.user_ids)
    return match_substring(name, filters.approver) | name.in_(filters.usernames) | has_id


def _select_unlogged(source: tries.Tries, filters: RequestFilters, closed_at: Any) -> AnySelect:
    task = source.task
    columns = (source.id, task.dag_id, task.run_id, task.task_id, closed_at)
    subject = func.substr(source.detail.subject, 1, 100)
    query = source.select(
        *columns, subject, false(), source.map_index, task.try_number, literal(Source.UNLOGGED_ROW.value)
    ).where(
        closed_at.is_not(None),
        *match_time_range(closed_at, filters.since, filters.until),
        *filters.build_conditions(task),
        *_match_words_in_try(source, filters),
        source.match_unlogged(),
    )
    return query.where(_match_approver_in_row(source.detail, filters)) if filters.approver else query


def _match_words_in_try(source: tries.Tries, filters: RequestFilters) -> list[Any]:
    return [
        match_word_in_detail(source.detail, word) | match_word_in_origin(source.task, word, filters)
        for word in filters.words
    ]


def _select_unconfirmed(filters: RequestFilters) -> AnySelect:
    """Airflow's entry has no question, and its values are not shown, so only its origin is searched."""
    columns = (Log.id, Log.dag_id, Log.run_id, Log.task_id, Log.dttm, Log.task_id.label("subject"))
    query = select(
        *columns,
        false(),
        null().label("map_index"),
        null().label("try_number"),
        literal(Source.UNCONFIRMED.value),
    ).where(
        airflow_answers.match_unconfirmed(),
        *filters.build_conditions(Log),
        *filters.entry_conditions,
        *match_time_range(Log.dttm, filters.since, filters.until),
        *(match_word_in_origin(Log, word, filters) for word in filters.words),
    )
    return tries.include_all(query.where(_match_approver(Log, filters)) if filters.approver else query)


def _match_earlier_question(filters: RequestFilters, log_table: Any = None) -> ColumnElement[bool]:
    """Match the current attempts, or the entries of *log_table*, by any question of their request."""
    asked = aliased(Log)
    later = aliased(Log)
    current_id, later_id = select_comparable_ids(later)
    # A new round has no entry, but a request for changes has the draft that it rejects.
    is_draft = (asked.event == Event.ANSWER) & asked.extra.contains('"final": false')
    conditions = (
        (asked.event == Event.REQUESTED) | is_draft,
        *filters.build_conditions(asked),
        *match_time_range(asked.dttm, filters.since, filters.until),
        *(_match_word(asked, word, filters) for word in filters.words),
        later.event.in_(DESCRIBING_EVENTS),
        *_match_same_or_retry(later, asked),
    )
    if log_table is None:
        is_match: ColumnElement[bool] = current_id.in_(select(later_id).where(*conditions))
    else:
        is_match = log_table.id.in_(select(later.id).where(*conditions))
    return is_match


def _match_words_in_outcome(filters: RequestFilters) -> Any:
    """Match answered requests by the entry of their outcome. Unlike the row, it has the whole result."""
    current_id, logged_id = select_comparable_ids(Log)
    outcomes = select(logged_id).where(
        Log.event == Event.OUTCOME,
        *filters.build_conditions(Log),
        *match_time_range(Log.dttm, filters.since, until=None),
        *(_match_word(Log, word, filters) for word in filters.words),
    )
    if HAS_REGIONS:
        return current_id.in_(outcomes)
    inherited_outcomes = outcomes.where(*match_same_task(Log, TI), match_answered_row(Log))
    return current_id.in_(outcomes) | (TI.state.is_distinct_from("success") & inherited_outcomes.exists())


def _match_word_in_answered(word: str, filters: RequestFilters) -> ColumnElement[bool]:
    from airflow.models.hitl import HITLDetail

    if get_dialect() != "postgresql" or len(filters.words) > 1 or filters.run_ids is not None:
        return match_word_in_request(word, filters)
    # Without a subquery, the join with the task instances carries every body and form, and spills to disk.
    # With several words, that costs less than one scan for each.
    detail = aliased(HITLDetail)
    matching_details = select(detail.ti_id).where(
        detail.ti_id == HITLDetail.ti_id,
        *match_time_range(detail.responded_at, filters.since, filters.until),
        match_word_in_detail(detail, word),
    )
    return matching_details.exists() | match_word_in_task(word, filters)


def _select_logged(filters: RequestFilters) -> AnySelect:
    query = _select_last_entries()
    if filters.approver:
        other_log = aliased(Log)
        answers = select(other_log.id).where(
            *_match_same_or_retry(Log, other_log),
            other_log.event == Event.ANSWER,
            _match_approver(other_log, filters),
        )
        query = query.where(answers.exists())
    if filters.words:
        in_last_entry = and_(*(_match_word(Log, word, filters) for word in filters.words))
        query = query.where(
            in_last_entry | _match_words_before_retry(filters) | _match_earlier_question(filters, Log)
        )
    return query.where(
        *filters.build_conditions(Log),
        *filters.entry_conditions,
        *match_time_range(Log.dttm, filters.since, filters.until),
    )


def _match_words_before_retry(filters: RequestFilters) -> ColumnElement[bool]:
    """Match a retry's outcome by its task's first one, if an earlier release omitted its question."""
    # A correlated subquery would raise the estimated cost so much that PostgreSQL compiles the query.
    task = (Log.dag_id, Log.run_id, Log.task_id, Log.map_index)
    tasks = select(*task).where(
        Log.event == Event.OUTCOME,
        *filters.build_conditions(Log),
        *filters.entry_conditions,
        *match_time_range(Log.dttm, filters.since, filters.until),
        *(_match_word(Log, word, filters) for word in filters.words),
    )
    is_match = tuple_(*task).in_(tasks.correlate(None))
    return and_(Log.try_number > 1, ~Log.extra.contains(_SUBJECT_MARKER), is_match)


def _match_approver(log_table: Any, filters: RequestFilters) -> Any:
    is_delegator = select_delegator(log_table).in_(_list_json_spellings(filters.usernames))
    return (
        log_table.owner.in_(filters.usernames)
        | is_delegator
        | match_name_in_answer(log_table, filters.approver)
    )


def _list_json_spellings(names: Sequence[str]) -> list[str]:
    return sorted({json.dumps(name, ensure_ascii=is_ascii) for name in names for is_ascii in (True, False)})


def _match_word(log_table: Any, word: str, filters: RequestFilters) -> ColumnElement[bool]:
    question = select_json_between(log_table.extra, _SUBJECT_MARKER, '"responded_at": ')
    return or_(
        *(match_json_substring(question, spelling) for spelling in list_spellings(word)),
        match_substring(log_table.dag_id, word),
        match_substring(log_table.run_id, word),
        _match_requester(log_table, filters.usernames_by_word.get(word, ())),
    )


def _match_requester(log_table: Any, usernames: Sequence[str]) -> ColumnElement[bool]:
    """Match the entries that name one of these accounts as the requester. They outlive their run."""
    if not usernames:
        return false()
    requester = select_json_between(log_table.extra, '"requester": {', ', "run_type": ')
    username = select_json_between(requester, '"username": ', "}")
    is_match: ColumnElement[bool] = username.in_(_list_json_spellings(usernames))
    return is_match


@cache_by_dialect
def _select_last_entries() -> AnySelect:
    """Select the last entry of each request that has no pending or answered row in ``hitl_detail``."""
    other_log = aliased(Log)
    later_entries = select(other_log.id).where(
        *_match_same_or_retry(other_log, Log),
        other_log.event.in_(DESCRIBING_EVENTS),
        # A withdrawal may have no question, so it is used only if an older version recorded nothing else.
        (other_log.id > Log.id) | (Log.event == Event.WITHDRAWN),
    )
    subject = select_text_after(Log.extra, _SUBJECT_MARKER, 100)
    task = (select_attempt_id(Log), Log.dag_id, Log.run_id, Log.task_id)
    return select(
        *task, Log.dttm, subject, false(), Log.map_index, Log.try_number, literal(Source.ENTRIES.value)
    ).where(
        Log.event.in_((*DESCRIBING_EVENTS, Event.WITHDRAWN)),
        ~_match_hitl_row(),
        ~later_entries.exists(),
    )


def _match_hitl_row() -> ColumnElement[bool]:
    from airflow.models.hitl import HITLDetail

    is_listed = HITLDetail.responded_at.is_not(None) | TI.state.in_(ACTIVE_STATES)
    query = select_requests(RequestFilters(), TI.id).where(
        *match_same_task(TI, Log), (match_current_attempt(Log) & is_listed) | match_answered_row(Log)
    )
    if HAS_REGIONS:
        query = query.where(TI.working_set.is_(True))
    return query.correlate(Log).exists()


def _match_same_or_retry(log_table: Any, earlier_table: Any) -> tuple[Any, ...]:
    """Match the entries of the same attempt as another entry, and those of its retries."""
    is_same_attempt = select_attempt_id(log_table) == select_attempt_id(earlier_table)
    return (
        *match_same_task(log_table, earlier_table),
        log_table.map_index == earlier_table.map_index,
        is_same_attempt | match_retry(log_table, earlier_table),
    )
