"""The record of closed requests, kept as long as the audit log. All functions block on the database."""

from __future__ import annotations

import bisect
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import NamedTuple

from airflow_handoff._schema.entries import AboutRequest, Unreadable
from airflow_handoff._schema.keys import Event
from airflow_handoff._store import attempts, audit_log, deleted_dags, history, inbox, records, tries
from airflow_handoff._store.audit_log import AnyLogEntry
from airflow_handoff._store.history import Source
from airflow_handoff._store.records import TaskKey
from airflow_handoff._store.search_scope import narrow_search
from airflow_handoff.server.services.audit import other_providers, reading
from airflow_handoff.server.services.audit.readers import Reader
from airflow_handoff.server.services.audit.requests import (
    RecordedRequest,
    get_attempt_id,
    map_attempts_to_requests,
    read_known_requests,
)
from airflow_handoff.server.services.request import RequestStatus, StoredRequest

#: Counting stops here, because an exact count would scan the whole audit log.
MAX_COUNT = 200
#: The number of requests that an export finds at a time.
_KEYS_PER_QUERY = 10_000
#: The number of those whose entries it holds in memory. More would cause full garbage collections.
_REQUESTS_PER_BATCH = 50
CLOCK_SLACK = timedelta(seconds=1)


class ClosedRequest(NamedTuple):
    """A row of the history.

    :param stored: Its database rows, if it is the current request of its task.
    """

    recorded: RecordedRequest
    last_activity_at: datetime
    stored: StoredRequest | None = None

    @property
    def task_key(self) -> TaskKey:
        """The task instance."""
        return self.stored.task_key if self.stored else self.recorded.task_key


class HistoryPage(NamedTuple):
    """One page of the history. If it is capped, there are more than *total* requests."""

    requests: list[ClosedRequest]
    total: int
    is_capped: bool


def list_closed_requests(
    reader: Reader, filters: inbox.RequestFilters, order: inbox.Order, limit: int, offset: int
) -> HistoryPage:
    """List the closed requests that *reader* may read."""
    count_limit = max(MAX_COUNT, offset + limit)
    filters = narrow_search(reader.restrict_filters(filters))
    keys = _read_closed_keys(filters, order, count_limit + 1)
    dag_ids = {key.dag_id for key in keys}
    if reader.filter_listed_dags(dag_ids) != dag_ids:
        # Listing all Dags with requests is expensive, so it is done only for users with restricted access.
        readable_filters = replace(filters, dag_ids=reader.filter_listed_dags(history.read_dag_ids()))
        keys = _read_closed_keys(readable_filters, order, count_limit + 1)
    requests = _load_requests(keys[offset : offset + limit])
    return HistoryPage(requests, min(len(keys), count_limit), len(keys) > count_limit)


def _load_requests(keys: Sequence[history.ClosedRequestKey]) -> list[ClosedRequest]:
    """Read the requests, omitting any that have been deleted since."""
    logged_keys = _filter_logged_keys(keys)
    by_id = _read_requests_by_attempt(logged_keys, _read_known_retries(logged_keys))
    current_records = inbox.load_records(
        [str(key.ti_id) for key in keys if key.ti_id and key.source is not Source.UNCONFIRMED]
    )
    earlier_tries = tries.load_earlier_tries(
        [str(key.ti_id) for key in keys if key.source is Source.UNLOGGED_ROW]
    )
    for entry in other_providers.convert_tries(earlier_tries.values()):
        by_id[get_attempt_id(entry)] = RecordedRequest([entry])
    for entry in _read_unconfirmed_answers(keys).values():
        by_id[str(entry.id)] = RecordedRequest([entry])
    requests = []
    for key in keys:
        record = current_records.get(str(key.ti_id))
        stored = StoredRequest.from_record_ignoring_errors(record) if record else None
        recorded = by_id.get(str(key.ti_id), RecordedRequest())
        if stored or recorded.entries:
            requests.append(ClosedRequest(recorded, key.last_activity_at, stored))
    return requests


def _filter_logged_keys(keys: Sequence[history.ClosedRequestKey]) -> list[history.ClosedRequestKey]:
    """Return the requests that may have entries of Handoff's."""
    return [key for key in keys if key.source in (Source.ANSWERED_ROW, Source.ENTRIES)]


def _read_unconfirmed_answers(keys: Sequence[history.ClosedRequestKey]) -> dict[int, AnyLogEntry]:
    return other_providers.read_unconfirmed_by_id(
        [key.ti_id for key in keys if key.source is Source.UNCONFIRMED]
    )


def _read_known_retries(keys: Sequence[history.ClosedRequestKey]) -> list[list[str]]:
    return read_known_requests({key.task for key in keys if (key.try_number or 0) > 1})


def _read_requests_by_attempt(
    keys: Sequence[history.ClosedRequestKey], known_requests: Sequence[Sequence[str]]
) -> dict[str, RecordedRequest]:
    """Read only the entries of these requests, because a task in a loop can have thousands."""
    ti_ids = {str(key.ti_id) for key in keys}
    ti_ids |= {ti_id for ids in known_requests if not ti_ids.isdisjoint(ids) for ti_id in ids}
    log_entries = history.read_attempt_entries(keys, ti_ids)
    retried_ids = map_attempts_to_requests(log_entries, ()).keys() - ti_ids
    retried_entries = history.read_attempt_entries(keys, retried_ids)
    return map_attempts_to_requests([*retried_entries, *log_entries], known_requests)


class ExportBatch(NamedTuple):
    """Some requests to export.

    :param requests: The key and the entries of each.
    :param task_entries: All entries of their task instances, oldest first.
    """

    requests: list[tuple[history.ClosedRequestKey, list[AnyLogEntry]]]
    task_entries: list[AnyLogEntry]


def iter_export_batches(reader: Reader, filters: inbox.RequestFilters) -> Iterator[ExportBatch]:
    """Yield the requests that :func:`list_closed_requests` lists."""
    filters = reader.restrict_filters(filters)
    # The attempt, Dag, run and task IDs of the exported requests that the next query returns again.
    exported_ids = set[tuple[object, ...]]()
    while True:
        keys = _read_closed_keys(filters, "oldest", _KEYS_PER_QUERY + len(exported_ids))
        keys = [key for key in keys if key[:4] not in exported_ids]
        if not keys:
            return
        readable_dags = reader.filter_listed_dags({key.dag_id for key in keys})
        readable_keys = [key for key in keys if key.dag_id in readable_dags]
        for start in range(0, len(readable_keys), _REQUESTS_PER_BATCH):
            yield _read_batch(reader, readable_keys[start : start + _REQUESTS_PER_BATCH])
        if len(keys) < _KEYS_PER_QUERY:
            return
        # The next batch starts at the same time, which other requests may share.
        last_time = keys[-1].last_activity_at
        if last_time != filters.since:
            exported_ids.clear()
        exported_ids |= {key[:4] for key in keys if key.last_activity_at == last_time}
        filters = replace(filters, since=last_time)


def _read_batch(reader: Reader, keys: Sequence[history.ClosedRequestKey]) -> ExportBatch:
    logged_keys = _filter_logged_keys(keys)
    tasks = (key.task for key in logged_keys)
    task_entries = audit_log.read_task_entries(tasks, history.EVENTS, reader.entry_conditions)
    by_task = defaultdict(list)
    for entry in task_entries:
        by_task[entry.task].append(entry)
    known_requests = _read_known_retries(logged_keys)
    requests = [(key, _filter_request_entries(key, by_task[key.task], known_requests)) for key in logged_keys]
    requests += [(key, []) for key in keys if key.source is Source.UNLOGGED_ROW]
    unconfirmed = _read_unconfirmed_answers(keys)
    requests += [(key, [unconfirmed[key.ti_id]]) for key in keys if key.ti_id in unconfirmed]
    return ExportBatch(sorted(requests, key=lambda request: request[0].last_activity_at), task_entries)


def _filter_request_entries(
    key: history.ClosedRequestKey, task_entries: list[AnyLogEntry], known_requests: Sequence[Sequence[str]]
) -> list[AnyLogEntry]:
    """Return the entries of a request, and those without its IDs that the export must not lose."""
    if all(get_attempt_id(entry) == str(key.ti_id) for entry in task_entries):
        return task_entries
    request = map_attempts_to_requests(task_entries, known_requests).get(str(key.ti_id), RecordedRequest())
    ids = set(map(get_attempt_id, request.entries))
    is_in_loop = any(entry.details.iteration for entry in request.filter_entries(AboutRequest))
    if key.has_row and not is_in_loop and not any(entry.event == Event.ANSWER for entry in request.entries):
        # Before Airflow 3.4, a cleared task keeps its row under a new ID. Entries of version 1 have no ID.
        later_entries = [
            entry for entry in task_entries if entry.logged_at >= key.last_activity_at - CLOCK_SLACK
        ]
        ids.update(map_attempts_to_requests(later_entries, ()))
    # An unreadable entry may have lost its ID.
    try_numbers = {entry.try_number for entry in request.entries}
    return [
        entry
        for entry in task_entries
        if get_attempt_id(entry) in ids or (_is_damaged(entry) and entry.try_number in try_numbers)
    ]


def _is_damaged(entry: AnyLogEntry) -> bool:
    return isinstance(entry.details, Unreadable) and entry.details.ti_id is None


def read_recorded_requests(reader: Reader, task_key: TaskKey) -> list[RecordedRequest]:
    """Return all recorded requests of a task instance that *reader* may read, latest first."""
    if not reader.filter_listed_dags({task_key.dag_id}):
        return []
    # After a run is deleted, only the entries themselves record their iteration.
    log_entries = reading.read_entries(
        task_key._replace(iteration=None), *history.EVENTS, where=reader.entry_conditions, limit=5_000
    )
    by_attempt = map_attempts_to_requests(log_entries, read_known_requests({task_key[:4]}))
    latest_ids = dict.fromkeys(by_attempt[get_attempt_id(entry)].ti_id for entry in log_entries)
    requests = [by_attempt[ti_id] for ti_id in latest_ids]
    other_entries = other_providers.read_earlier_tries(task_key)
    other_entries += other_providers.read_unconfirmed_answers(reader, task_key)
    requests += [RecordedRequest([entry]) for entry in other_entries]
    requests = sorted(requests, key=lambda request: request.entries[0].logged_at)[::-1]
    if not isinstance(task_key.iteration, int):
        return requests
    return [request for request in requests if request.task_key.iteration in (None, task_key.iteration)]


class DagRequests(NamedTuple):
    """The requests of one of the Dags that have had an ID."""

    requests: list[RecordedRequest]
    is_deleted: bool


def group_by_dag(reader: Reader, requests: Sequence[RecordedRequest]) -> list[DagRequests]:
    """Divide the result of :func:`read_recorded_requests` by the Dag that asked, latest first."""
    last_entries = [request.entries[-1] for request in requests]
    deleted_ids = reader.find_entries_of_deleted_dags(last_entries)
    deletions = deleted_dags.read_deletions(last_entries[0].dag_id or "") if deleted_ids else []
    groups: dict[int | None, DagRequests] = {}
    for request, entry in zip(requests, last_entries, strict=True):
        is_deleted = entry.id in deleted_ids
        earlier_deletions = bisect.bisect(deletions, entry.logged_at) if is_deleted else None
        groups.setdefault(earlier_deletions, DagRequests([], is_deleted)).requests.append(request)
    return list(groups.values())


def _read_closed_keys(
    filters: inbox.RequestFilters, order: inbox.Order, limit: int
) -> list[history.ClosedRequestKey]:
    """Return up to *limit* keys, excluding requests that go on after their latest vote or in a retry."""
    fetch_limit = limit
    while True:
        keys = history.read_keys(filters, order, fetch_limit)
        active_records = inbox.load_records([str(key.ti_id) for key in keys if key.is_active])
        continued_ids = {
            ti_id
            for ti_id, record in active_records.items()
            if StoredRequest.from_record_ignoring_errors(record).is_pending
        }
        continued_ids |= _find_retried_attempts(
            [key for key in keys if key.is_active or key.source is Source.ENTRIES]
        )
        closed_keys = [key for key in keys if str(key.ti_id) not in continued_ids]
        if len(closed_keys) >= limit or len(keys) < fetch_limit:
            return closed_keys[:limit]
        fetch_limit *= 2


def _find_retried_attempts(keys: Sequence[history.ClosedRequestKey]) -> set[str]:
    """Return the attempts whose request is pending or has a later key, although no entry says so."""
    restarted_records = records.read_restarted_tasks({key.task for key in keys})
    ids_by_request = attempts.read_attempt_ids_by_request(restarted_records)
    retried_ids = set[str]()
    for record in restarted_records:
        *earlier_ids, _ = ids_by_request[record.ti_id][-1]
        status = StoredRequest(record, state=None).status
        if status is not RequestStatus.OVER or (record.row and record.row.responded_at):
            retried_ids.update(earlier_ids)
        if earlier_ids and status is RequestStatus.NOT_ASKED:  # It has the row of an earlier attempt.
            retried_ids.add(record.ti_id)
    known_requests = [ids for requests in ids_by_request.values() for ids in requests]
    candidate_ids = {ti_id for ids in known_requests for ti_id in ids[:-1]} - retried_ids
    candidates = [key for key in keys if str(key.ti_id) in candidate_ids]
    by_attempt = _read_requests_by_attempt(candidates, known_requests)
    return retried_ids | {key.ti_id for key in candidates if by_attempt[key.ti_id].ti_id != key.ti_id}
