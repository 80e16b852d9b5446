"""The record of closed requests, kept as long as the audit log. All functions block on the database."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, NamedTuple

from airflow_handoff._airflow.permissions import filter_permitted_dags
from airflow_handoff._schema.entries import AboutRequest, Answer, Outcome, Requester, Snapshot, Unreadable
from airflow_handoff._schema.keys import Event
from airflow_handoff._store import audit_log, history, inbox
from airflow_handoff._store.audit_log import AnyLogEntry, D, LogEntry
from airflow_handoff._store.records import TaskKey
from airflow_handoff.hitl.question import APPROVED_OUTCOMES
from airflow_handoff.server.services.audit import reading
from airflow_handoff.server.services.lists.inbox import READ_PERMISSION
from airflow_handoff.server.services.request import StoredRequest

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

#: Counting stops here, because an exact count would scan the whole audit log.
MAX_COUNT = 200
#: The number of requests that an export finds at a time.
_KEYS_PER_QUERY = 10_000
#: The number of those whose entries it holds in memory. More would cause full garbage collections.
_REQUESTS_PER_BATCH = 50
_CLOCK_SLACK = timedelta(seconds=1)


@dataclass(frozen=True)
class RecordedAttempt:
    """The record of one task attempt's request.

    :param entries: Its audit log entries, oldest first.
    :param request: Its database rows, if it is the task's current attempt.
    :param retried_entries: The entries of the attempts that it retries, whose answers it takes over.
    """

    ti_id: str
    last_activity_at: datetime
    entries: Sequence[AnyLogEntry]
    request: StoredRequest | None = None
    retried_entries: Sequence[AnyLogEntry] = ()

    @property
    def task_key(self) -> TaskKey:
        """The task instance."""
        if self.request:
            return self.request.task_key
        entry = self.entries[-1]
        recorded_iteration = next(
            (details.iteration for details in self._request_details if details.iteration), None
        )
        return entry.task_key._replace(iteration=entry.iteration or recorded_iteration)

    @property
    def outcome(self) -> Outcome | None:
        """The outcome that the task reported."""
        return next((entry.details for entry in reversed(self.filter_entries(Outcome))), None)

    @property
    def all_answers(self) -> list[LogEntry[Answer]]:
        """Its answers, after those of the attempts that it retries."""
        return audit_log.filter_by_kind([*self.retried_entries, *self.entries], Answer)

    @property
    def is_released(self) -> bool:
        """Whether its result was approved."""
        return self.outcome is not None and self.outcome.outcome in APPROVED_OUTCOMES

    @property
    def snapshots(self) -> list[Snapshot]:
        """The recorded copies of its question, latest first."""
        return [details.question for details in self._request_details if details.question]

    @property
    def question(self) -> Snapshot | None:
        """The latest of them."""
        return next(iter(self.snapshots), None)

    @property
    def requester(self) -> Requester | None:
        """Who triggered the run, if that was recorded."""
        return next((details.requester for details in self._request_details if details.requester), None)

    @property
    def _request_details(self) -> list[AboutRequest]:
        return [entry.details for entry in reversed(self.filter_entries(AboutRequest))]

    def filter_entries(self, kind: type[D]) -> list[LogEntry[D]]:
        """Return the entries of one kind."""
        return audit_log.filter_by_kind(self.entries, kind)


class HistoryPage(NamedTuple):
    """One page of the history. If it is capped, there are more than *total* requests."""

    attempts: list[RecordedAttempt]
    total: int
    is_capped: bool


def list_closed_requests(
    user: BaseUser, filters: inbox.RequestFilters, order: inbox.Order, limit: int, offset: int
) -> HistoryPage:
    """List the closed requests that *user* may read."""
    count_limit = max(MAX_COUNT, offset + limit)
    keys = _read_closed_keys(filters, order, count_limit + 1)
    dag_ids = {key.dag_id for key in keys}
    if filter_permitted_dags(user, dag_ids, READ_PERMISSION) != dag_ids:
        # Listing all Dags with requests is expensive, so it is done only for users with restricted access.
        readable_filters = replace(
            filters, dag_ids=filter_permitted_dags(user, history.read_dag_ids(), READ_PERMISSION)
        )
        keys = _read_closed_keys(readable_filters, order, count_limit + 1)
    page = keys[offset : offset + limit]
    entries = _read_entries_by_attempt(page)
    records = inbox.load_records([str(key.ti_id) for key in page if key.ti_id])
    attempts = []
    for key in page:
        ti_id = str(key.ti_id)
        request = StoredRequest.from_record_ignoring_errors(records[ti_id]) if ti_id in records else None
        if request or entries[ti_id]:
            retried_entries = _list_retried_entries(ti_id, entries)
            attempts.append(
                RecordedAttempt(ti_id, key.last_activity_at, entries[ti_id], request, retried_entries)
            )
    return HistoryPage(attempts, min(len(keys), count_limit), len(keys) > count_limit)


def _read_entries_by_attempt(keys: Sequence[history.ClosedRequestKey]) -> defaultdict[str, list[AnyLogEntry]]:
    """Read the entries of requests, and of the attempts that they retry."""
    own_ids = {str(key.ti_id) for key in keys}
    own_entries = history.read_attempt_entries(keys, own_ids)
    retried_ids = set(_list_attempt_ids(own_entries)) - own_ids
    return _group_by_attempt([*own_entries, *history.read_attempt_entries(keys, retried_ids)])


def _list_retried_entries(ti_id: str, by_attempt: Mapping[str, list[AnyLogEntry]]) -> list[AnyLogEntry]:
    return [
        entry
        for retried_id in _list_attempt_ids(by_attempt.get(ti_id, ()))
        if retried_id != ti_id
        for entry in by_attempt.get(retried_id, ())
    ]


def _list_attempt_ids(entries: Iterable[AnyLogEntry]) -> list[str]:
    """Return the attempts since the last clear, which the entries of a retry name."""
    request_entries = audit_log.filter_by_kind(entries, AboutRequest)
    return list(dict.fromkeys(ti_id for entry in request_entries for ti_id in entry.details.attempts))


class ExportBatch(NamedTuple):
    """Some requests to export.

    :param requests: The Dag ID and the entries of each.
    :param task_entries: All entries of their task instances, oldest first.
    """

    requests: list[tuple[str, list[AnyLogEntry]]]
    task_entries: list[AnyLogEntry]


def iter_export_batches(user: BaseUser, filters: inbox.RequestFilters) -> Iterator[ExportBatch]:
    """Yield the requests that :func:`list_closed_requests` lists."""
    # The attempt, Dag, run and task IDs of the exported requests that the next query returns again.
    exported_ids = set[tuple[object, ...]]()
    while True:
        keys = _read_closed_keys(filters, "oldest", _KEYS_PER_QUERY + len(exported_ids))
        keys = [key for key in keys if key[:4] not in exported_ids]
        if not keys:
            return
        readable_dags = filter_permitted_dags(user, {key.dag_id for key in keys}, READ_PERMISSION)
        readable_keys = [key for key in keys if key.dag_id in readable_dags]
        for start in range(0, len(readable_keys), _REQUESTS_PER_BATCH):
            yield _read_batch(readable_keys[start : start + _REQUESTS_PER_BATCH])
        if len(keys) < _KEYS_PER_QUERY:
            return
        # The next batch starts at the same time, which other requests may share.
        last_time = keys[-1].last_activity_at
        if last_time != filters.since:
            exported_ids.clear()
        exported_ids |= {key[:4] for key in keys if key.last_activity_at == last_time}
        filters = replace(filters, since=last_time)


def _read_batch(keys: Sequence[history.ClosedRequestKey]) -> ExportBatch:
    task_entries = audit_log.read_task_entries((key.task for key in keys), history.EVENTS)
    by_task = defaultdict(list)
    for entry in task_entries:
        by_task[entry.task].append(entry)
    return ExportBatch(
        [(key.dag_id, _filter_request_entries(key, by_task[key.task])) for key in keys], task_entries
    )


def _filter_request_entries(
    key: history.ClosedRequestKey, task_entries: Sequence[AnyLogEntry]
) -> list[AnyLogEntry]:
    by_attempt = _group_by_attempt(task_entries)
    own_entries = by_attempt[str(key.ti_id)]
    if len(own_entries) == len(task_entries):
        return own_entries
    request_details = [line.details for line in audit_log.filter_by_kind(own_entries, AboutRequest)]
    # A retry takes over the answers of the attempts before it.
    ids = {str(key.ti_id), *_list_attempt_ids(own_entries)}
    is_in_loop = any(details.iteration for details in request_details)
    if key.has_row and not is_in_loop and not any(entry.event == Event.ANSWER for entry in own_entries):
        # Before Airflow 3.4, a cleared task keeps its row under a new ID. Entries of version 1 have no ID.
        ids |= {
            _get_attempt_id(entry)
            for entry in task_entries
            if entry.logged_at >= key.last_activity_at - _CLOCK_SLACK
        }
    # An unreadable entry may have lost its ID.
    try_numbers = {entry.try_number for entry in own_entries}
    return [
        entry
        for entry in task_entries
        if _get_attempt_id(entry) in ids or (_is_damaged(entry) and entry.try_number in try_numbers)
    ]


def _get_attempt_id(entry: AnyLogEntry) -> str:
    return entry.details.ti_id or ""


def _is_damaged(entry: AnyLogEntry) -> bool:
    return isinstance(entry.details, Unreadable) and entry.details.ti_id is None


def read_recorded_attempts(user: BaseUser, task_key: TaskKey) -> list[RecordedAttempt]:
    """Return all recorded attempts of a task instance that *user* may read, latest first."""
    if not filter_permitted_dags(user, [task_key.dag_id], READ_PERMISSION):
        return []
    # After a run is deleted, only the entries themselves record their iteration.
    entries = _group_by_attempt(
        reading.read_entries(task_key._replace(iteration=None), *history.EVENTS, limit=5_000)
    )
    attempts = [
        RecordedAttempt(
            ti_id,
            attempt_entries[-1].logged_at,
            attempt_entries,
            retried_entries=_list_retried_entries(ti_id, entries),
        )
        for ti_id, attempt_entries in reversed(entries.items())
    ]
    if not isinstance(task_key.iteration, int):
        return attempts
    return [attempt for attempt in attempts if attempt.task_key.iteration in (None, task_key.iteration)]


def _read_closed_keys(
    filters: inbox.RequestFilters, order: inbox.Order, limit: int
) -> list[history.ClosedRequestKey]:
    """Return up to *limit* keys, excluding requests that reopen once their latest vote is counted."""
    fetch_limit = limit
    while True:
        keys = history.read_keys(filters, order, fetch_limit)
        active_records = inbox.load_records([str(key.ti_id) for key in keys if key.is_active])
        pending_ids = {
            ti_id
            for ti_id, record in active_records.items()
            if StoredRequest.from_record_ignoring_errors(record).is_pending
        }
        closed_keys = [key for key in keys if str(key.ti_id) not in pending_ids]
        if len(closed_keys) >= limit or len(keys) < fetch_limit:
            return closed_keys[:limit]
        fetch_limit *= 2


def _group_by_attempt(entries: Iterable[AnyLogEntry]) -> defaultdict[str, list[AnyLogEntry]]:
    grouped = defaultdict(list)
    for entry in entries:
        grouped[_get_attempt_id(entry)].append(entry)
    return grouped
