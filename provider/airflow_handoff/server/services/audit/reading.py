"""Read audit log entries as a user may see them. ``recording.py`` writes them."""

from __future__ import annotations

import functools
import re
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any, TypedDict

from pydantic import BaseModel, Field, field_validator

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import entries, keys
from airflow_handoff._store import airflow_answers, audit_log, dags, history
from airflow_handoff._store.audit_log import AnyLogEntry, D, LogEntry
from airflow_handoff._store.inbox import RequestFilters
from airflow_handoff._store.records import TaskKey
from airflow_handoff._utils.timestamps import assume_utc
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.models import Audit, AuditEntry, StoredEntries, StoredEntry
from airflow_handoff.server.services.audit import gaps, snapshots
from airflow_handoff.server.services.audit.gaps import summarize_names
from airflow_handoff.server.services.audit.readers import Reader

if TYPE_CHECKING:
    from airflow_handoff._store.airflow_types import BaseUser

ANSWER = keys.Event.ANSWER
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND = timedelta(microseconds=1)
_NO_ANSWER = entries.Answer()
_DELETED_DAGS_MESSAGE = (
    "Reading a deleted Dag's entries requires permission to read the audit log of all Dags. With teams, that "
    "means every team, and from Airflow 3.4 also the AUDIT_LOGS_ALL permission."
)


class AuditFields(TypedDict):
    """The fields of an :class:`AuditEntry`, as dictionaries, lists and scalars."""

    id: int
    when: datetime
    who: str | None
    dag_id: str
    run_id: str | None
    task_id: str | None
    map_index: int
    iteration: int | None
    try_number: int | None
    approval_key: str | None
    chosen_options: list[str]
    params_input: dict[str, Any]
    comment: str | None
    channel: str | None
    digest: str | None
    for_whom: str | None
    requester: str | None
    question: dict[str, Any] | None


class AuditQuery(BaseModel):
    """Filters for the audit log."""

    dag_id: str | None = Field(None, max_length=1000)
    run_id: str | None = Field(None, max_length=1000)
    task_id: str | None = Field(None, max_length=1000)
    iteration: int | None = Field(
        None, ge=1, le=2**31 - 1, description="Only answers in this iteration of a loop."
    )
    since: datetime | None = Field(None, description="Interpreted as UTC if it has no time zone.")
    until: datetime | None = Field(
        None,
        description="Inclusive, so a date means the end of that day. UTC if it has no time zone.",
    )
    search: str = Field("", max_length=1000, description="Words to search for in the requests.")
    dag_id_contains: str = Field("", max_length=1000)
    full: bool = Field(False, description="Add the other decisions, and each entry's effect and Dag version.")
    rows: bool = Field(False, description="With `full`, add the released rows. Pages may then be short.")
    limit: int = Field(100, ge=1, le=1000)
    offset: int = Field(0, ge=0, le=2**31 - 1)
    cursor: str | None = Field(
        None, pattern="^[0-9]{1,17}-[0-9]{1,10}$", description="The `next_cursor` of the previous page."
    )

    @field_validator("until", mode="before")
    @classmethod
    def _include_the_last_day(cls, value: object) -> object:
        if isinstance(value, str) and re.fullmatch(r"\d{4}-\d\d-\d\d", value):
            return f"{value}T23:59:59.999999"
        return value

    @property
    def is_first_page(self) -> bool:
        """Whether it starts at the oldest entry."""
        return self.cursor is None and not self.offset

    @property
    def filters(self) -> RequestFilters:
        """The conditions that the history also has."""
        return RequestFilters(
            dag_ids=None if self.dag_id is None else [self.dag_id],
            dag=self.dag_id_contains,
            run_id=self.run_id or "",
            task_id=self.task_id or "",
            since=_convert_to_utc(self.since, "since"),
            until=_convert_to_utc(self.until, "until"),
        )


def read_entries(task_key: TaskKey, *events: str, limit: int, **filters: Any) -> list[AnyLogEntry]:
    """Read a task instance's audit log entries. Blocks on the database."""
    task_filters: Any = {name: value for name, value in task_key._asdict().items() if name != "dag_id"}
    return audit_log.read_entries(events, dag_ids=[task_key.dag_id], limit=limit, **task_filters, **filters)


def read_entries_by_kind(
    task_key: TaskKey, kind: type[D], *, limit: int, **filters: Any
) -> list[LogEntry[D]]:
    """Like :func:`read_entries`, for the readable entries of one kind."""
    return audit_log.filter_by_kind(read_entries(task_key, kind.event, limit=limit, **filters), kind)


def get_respondent(entry: AnyLogEntry) -> Respondent:
    """Return who gave an answer or uploaded a file, as its request refers to them."""
    details = entry.details
    if isinstance(details, entries.Answer | entries.Uploaded) and details.respondent:
        return Respondent(id=details.respondent.id, name=details.respondent.name)
    return Respondent.from_value(entry.owner or "")


def describe_unreadable_entry(entry: LogEntry[entries.Unreadable]) -> str:
    """Explain why an entry cannot be shown."""
    return f"The audit log entry {entry.id} ({entry.event}) cannot be read. {entry.details.problem}"


def read_answers(user: BaseUser, query: AuditQuery) -> Audit:
    """List answers."""
    reader = Reader(user)
    log_entries, page = read_visible_page(reader, query, (ANSWER,))
    page.entries = [AuditEntry(**extract_audit_fields(entry)) for entry in log_entries]
    page.incomplete = describe_unreadable_entries(log_entries)
    if query.is_first_page:
        page.incomplete += gaps.describe_unlisted_answers(reader, query.filters)
    return page


def read_backup_page(user: BaseUser, dag_id: str | None, cursor: int, limit: int) -> StoredEntries:
    """List entries of every kind as they are stored, for a backup.

    :raises ApiError: If the user may not read those of a Dag, because the backup would lack decisions.
    """
    reader = Reader(user)
    requires_dag = dag_id is None and not apiserver.may_read_entries_without_dag(user)
    conditions = reader.entry_conditions
    rows = audit_log.read_raw_entries(dag_id, cursor, limit + 1, requires_dag=requires_dag, where=conditions)
    page = rows[:limit]
    for checked_dag_id in {dag_id, *(row["dag_id"] for row in page)}:
        if not apiserver.may_access(user, "GET", "AUDIT_LOG", checked_dag_id):
            scope = "all Dags" if dag_id is None else f"the Dag {dag_id}"
            raise ApiError(403, f"A backup requires permission to read the audit log of {scope}.")
    if dag_id is not None and not (reader.may_read_deleted_dags or dags.filter_existing_dags([dag_id])):
        raise ApiError(403, f"There is no Dag {dag_id}. {_DELETED_DAGS_MESSAGE}")
    next_cursor = page[-1]["id"] if len(rows) > limit else None
    incomplete = []
    if conditions and next_cursor is None and history.has_hidden_entries(dag_id, conditions):
        incomplete.append(f"The entries of deleted Dags are missing. {_DELETED_DAGS_MESSAGE}")
    if requires_dag and history.has_entries_without_dag():
        incomplete.append(
            "Entries that belong to no Dag, such as delegations and link revocations, are missing. They "
            "require Airflow's AUDIT_LOGS_ALL permission, which FAB calls All Audit Logs."
        )
    stored_entries = [StoredEntry(**row) for row in page]
    return StoredEntries(entries=stored_entries, next_cursor=next_cursor, incomplete=incomplete)


def read_visible_page(
    reader: Reader, query: AuditQuery, events: Sequence[str]
) -> tuple[list[AnyLogEntry], Audit]:
    """Read a page of entries. Without audit log permission on a Dag, callers see only their own.

    :returns: The entries, and a response to add them to.
    """
    after = _parse_cursor(query.cursor)
    since = _convert_to_utc(query.since, "since")
    until = _convert_to_utc(query.until, "until")
    if since and until and until < since:
        raise ApiError(400, "until must not be earlier than since.")
    if query.search and not apiserver.may_access(reader.user, "GET", "HITL_DETAIL", query.dag_id):
        raise ApiError(403, "Searching requires permission to read requests.")
    search_filters = RequestFilters(dag=query.dag_id_contains, text=query.search)
    read_page = functools.partial(
        audit_log.read_entries,
        events,
        where=[
            airflow_answers.match_unserved(),
            *history.build_entry_conditions(search_filters),
            *reader.entry_conditions,
        ],
        run_id=query.run_id,
        task_id=query.task_id,
        iteration=query.iteration,
        since=since,
        until=until,
        after=after,
        limit=query.limit + 1,
        offset=query.offset,
    )
    if after and query.dag_id is None:
        # Listing the Dags scans all answers. Authorize only this page's, so that an export takes linear time.
        log_entries = read_page(dag_ids=None)
        reader.authorize_dags({entry.dag_id or "" for entry in log_entries})
    else:
        reader.authorize_dags(audit_log.read_audited_dags(events) if query.dag_id is None else {query.dag_id})
        if query.dag_id is not None and not _is_known_and_readable(reader, query.dag_id):
            raise ApiError(403, f"You do not have permission to read Dag {query.dag_id}.")
        own_entries = (entries.User(id=reader.user_id, name=reader.username), sorted(reader.restricted_dags))
        log_entries = read_page(dag_ids=sorted(reader.audited_dags), own_entries=own_entries)
    page = log_entries[: query.limit]
    response = Audit(
        entries=[],
        full=query.full,
        next_offset=None,
        next_cursor=None,
        withheld=describe_restricted_dags(reader.restricted_dags),
    )
    if len(log_entries) > query.limit:
        response.next_cursor = build_next_cursor(page[-1])
        if not after:
            response.next_offset = query.offset + query.limit
    return list(filter(reader.may_export, page)), response


def _is_known_and_readable(reader: Reader, dag_id: str) -> bool:
    if dag_id not in reader.audited_dags | reader.restricted_dags:
        return False
    return bool(dags.filter_existing_dags([dag_id]) or audit_log.read_raw_entries(dag_id, 0, limit=1))


def build_next_cursor(entry: AnyLogEntry) -> str:
    """Return the cursor of the page that follows an entry."""
    return f"{(entry.logged_at - _EPOCH) // _MICROSECOND}-{entry.id}"


def _parse_cursor(cursor: str | None) -> tuple[datetime, int] | None:
    if cursor is None:
        return None
    microseconds, entry_id = map(int, cursor.split("-"))
    return _EPOCH + microseconds * _MICROSECOND, entry_id


def describe_restricted_dags(dag_ids: set[str]) -> str | None:
    """Name the Dags for which a user sees only their own answers."""
    if not dag_ids:
        return None
    names = summarize_names(dag_ids, "Dags")
    return f"Showing only your own answers for {names}. Other answers require permission to read audit logs."


def describe_unreadable_entries(log_entries: Iterable[AnyLogEntry]) -> list[str]:
    """Describe the unreadable entries in one sentence, if there are any."""
    unreadable_entries = audit_log.filter_by_kind(log_entries, entries.Unreadable)
    if len(unreadable_entries) <= 1:
        return [describe_unreadable_entry(entry) for entry in unreadable_entries]
    entry_ids = summarize_names((str(entry.id) for entry in unreadable_entries), "entries")
    return [f"The audit log entries {entry_ids} cannot be read."]


def _convert_to_utc(timestamp: datetime | None, name: str) -> datetime | None:
    if timestamp is None:
        return None
    try:
        timestamp = assume_utc(timestamp).astimezone(UTC)
    except OverflowError:
        raise ApiError(400, f"{name} is out of range.") from None
    return max(timestamp, _EPOCH)


def extract_audit_fields(entry: AnyLogEntry) -> AuditFields:
    """Return the fields of an :class:`AuditEntry`. An unreadable entry has only Airflow's own columns."""
    details = entry.details if isinstance(entry.details, entries.Decision) else _NO_ANSWER
    answer = details if isinstance(details, entries.Answer) else _NO_ANSWER
    snapshot = snapshots.get_entry_snapshot(details)
    options = (
        entry.details.chosen_options
        if isinstance(entry.details, entries.AirflowAnswer)
        else details.chosen_options
    )
    return {
        "id": entry.id,
        "when": entry.logged_at,
        "who": entry.owner,
        "dag_id": entry.dag_id or "",
        "run_id": entry.run_id,
        "task_id": entry.task_id,
        "map_index": -1 if entry.map_index is None else entry.map_index,
        "iteration": entry.iteration or details.iteration,
        "try_number": entry.try_number,
        "approval_key": details.approval_key,
        "chosen_options": options or [],
        "params_input": answer.params_input or {},
        "comment": answer.comment,
        "channel": details.channel,
        "digest": details.digest,
        "for_whom": answer.on_behalf_of.name if answer.on_behalf_of else None,
        "requester": details.requester.name if details.requester else None,
        "question": snapshots.serialize_snapshot(snapshot) if snapshot else None,
    }
