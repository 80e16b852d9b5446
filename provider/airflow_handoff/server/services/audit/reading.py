"""Read audit log entries as a user may see them. ``recording.py`` writes them."""

from __future__ import annotations

import functools
import re
from collections.abc import Container, Iterable, Sequence
from datetime import datetime, timedelta, timezone
from typing import Any

from pydantic import BaseModel, Field, field_validator

from airflow_handoff._airflow import apiserver
from airflow_handoff._airflow.permissions import permitted_dags
from airflow_handoff._schema import entries, keys
from airflow_handoff._store import audit_log, dags, history
from airflow_handoff._store.audit_log import D, Line, LogEntry
from airflow_handoff._store.inbox import Filters
from airflow_handoff._store.records import TaskKey
from airflow_handoff.hitl.question import Respondent
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.models import Audit, AuditEntry, StoredEntries, StoredEntry
from airflow_handoff.server.services.audit import snapshots
from airflow_handoff.server.services.users.identity import require_session

ANSWER = keys.Event.ANSWER
_OUTCOME = keys.Event.OUTCOME
_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
_MICROSECOND = timedelta(microseconds=1)
_NO_ANSWER = entries.Answer()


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
    def _include_the_last_day(cls, given: Any) -> Any:
        is_date = isinstance(given, str) and re.fullmatch(r"\d{4}-\d\d-\d\d", given)
        return f"{given}T23:59:59.999999" if is_date else given

    @property
    def filters(self) -> Filters:
        """The conditions that the history also has."""
        return Filters(
            dag_ids=None if self.dag_id is None else [self.dag_id],
            dag=self.dag_id_contains,
            run_id=self.run_id or "",
            task_id=self.task_id or "",
            since=_utc(self.since, "since"),
            until=_utc(self.until, "until"),
        )


def read_entries(task_key: TaskKey, *events: str, limit: int, **narrower: Any) -> list[Line]:
    """Read a task instance's audit log entries. Blocks on the database."""
    where: Any = {name: value for name, value in task_key._asdict().items() if name != "dag_id"}
    return audit_log.read_audit(events, dag_ids=[task_key.dag_id], limit=limit, **where, **narrower)


def read_kind(task_key: TaskKey, kind: type[D], *, limit: int, **narrower: Any) -> list[LogEntry[D]]:
    """Like :func:`read_entries`, for the readable entries of one kind."""
    return audit_log.only(read_entries(task_key, kind.event, limit=limit, **narrower), kind)


def respondent_of(line: Line) -> Respondent:
    """Return who gave an answer, as its request refers to them."""
    user = line.details.respondent if isinstance(line.details, entries.Answer) else None
    return Respondent(id=user.id, name=user.name) if user else Respondent.of(line.who or "")


def unreadable(line: LogEntry[entries.Unreadable]) -> str:
    """Explain why an entry cannot be shown."""
    return f"The audit log entry {line.id} ({line.event}) cannot be read. {line.details.problem}"


def read(user: Any, query: AuditQuery) -> Audit:
    """List answers."""
    lines, page = select(user, query, (ANSWER,))
    page.entries = [AuditEntry(**fields_of(line)) for line in lines]
    page.incomplete = unreadable_among(lines)
    return page


def read_stored(user: Any, dag_id: str | None, cursor: int, limit: int) -> StoredEntries:
    """List entries of every kind as they are stored, for a backup.

    :raises ApiError: If the user may not read one of them, because the backup would be incomplete.
    """
    found = audit_log.read_stored(dag_id, cursor, limit + 1)
    page = found[:limit]
    # Unlike ``permitted_dags``, this also covers deleted Dags.
    for name in {dag_id, *(one["dag_id"] for one in page)}:
        if not apiserver.may_access(user, "GET", "AUDIT_LOG", name):
            scope = "all Dags" if dag_id is None else f"the Dag {dag_id}"
            raise ApiError(403, f"A backup requires permission to read the audit log of {scope}.")
    return StoredEntries(
        entries=[StoredEntry(**one) for one in page], next_cursor=page[-1]["id"] if found[limit:] else None
    )


def select(user: Any, query: AuditQuery, events: Sequence[str]) -> tuple[list[Line], Audit]:
    """Read a page of entries. Without audit log permission on a Dag, callers see only their own.

    :returns: The entries, and a response to add them to.
    """
    name = str(user.get_name())
    after = _position(query.cursor)
    since = _utc(query.since, "since")
    until = _utc(query.until, "until")
    if since and until and until < since:
        raise ApiError(400, "until must not be earlier than since.")
    if query.search and not apiserver.may_access(user, "GET", "HITL_DETAIL", query.dag_id):
        raise ApiError(403, "Searching requires permission to read requests.")
    read_lines = functools.partial(
        audit_log.read_audit,
        events,
        where=history.entry_conditions(Filters(dag=query.dag_id_contains, text=query.search)),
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
        lines = read_lines(dag_ids=None)
        dag_ids, others = readable(user, {line.dag_id or "" for line in lines})
    else:
        named = audit_log.read_audited_dags(events) if query.dag_id is None else {query.dag_id}
        dag_ids, others = readable(user, named)
        if query.dag_id is not None and not dag_ids | others and not _may_back_up_deleted_dag(user, query):
            raise ApiError(403, f"You do not have permission to read Dag {query.dag_id}.")
        lines = read_lines(dag_ids=sorted(dag_ids), own=(name, sorted(others)))
    page = lines[: query.limit]
    has_more = len(lines) > query.limit
    return visible(page, name, dag_ids, others), Audit(
        entries=[],
        full=query.full,
        next_offset=query.offset + query.limit if has_more and not after else None,
        next_cursor=cursor_after(page[-1]) if has_more else None,
        withheld=withheld(others),
    )


def _may_back_up_deleted_dag(user: Any, query: AuditQuery) -> bool:
    """Return whether to answer with no decisions and a note about the deleted Dag, instead of a denial."""
    if not query.full or query.dag_id is None or dags.read_teams([query.dag_id]):
        return False
    if not apiserver.may_access(user, "GET", "AUDIT_LOG", query.dag_id):
        return False
    return bool(audit_log.read_stored(query.dag_id, 0, 1))


def visible(lines: Iterable[Line], name: str, audited: Container[str], others: Container[str]) -> list[Line]:
    """Return all entries of the *audited* Dags, and those of the user *name* in the *others*."""
    return [
        one
        for one in lines
        if one.dag_id in audited or (one.dag_id in others and one.who == name and one.event != _OUTCOME)
    ]


def cursor_after(line: Line) -> str:
    """Return the cursor of the page that follows an entry."""
    return f"{(line.when - _EPOCH) // _MICROSECOND}-{line.id}"


def _position(cursor: str | None) -> tuple[datetime, int] | None:
    if cursor is None:
        return None
    microseconds, entry_id = map(int, cursor.split("-"))
    return _EPOCH + microseconds * _MICROSECOND, entry_id


def readable(user: Any, dag_ids: set[str]) -> tuple[set[str], set[str]]:
    """Split the readable Dags into those with and without audit log permission."""
    audited = permitted_dags(user, dag_ids, ("GET", "AUDIT_LOG"))
    others = permitted_dags(user, dag_ids - audited)
    if audited != dag_ids:
        require_session(user)
    return audited, others


def withheld(dag_ids: set[str]) -> str | None:
    """Name the Dags for which a user sees only their own answers."""
    if not dag_ids:
        return None
    named = few(dag_ids, "Dags")
    return f"Showing only your own answers for {named}. Other answers require permission to read audit logs."


def unreadable_among(lines: Iterable[Line]) -> list[str]:
    """Describe the unreadable entries in one sentence, if there are any."""
    found = audit_log.only(lines, entries.Unreadable)
    if len(found) <= 1:
        return [unreadable(line) for line in found]
    return [f"The audit log entries {few((str(line.id) for line in found), 'entries')} cannot be read."]


def few(names: Iterable[str], noun: str) -> str:
    """List the first five names, and count the others."""
    listed = sorted(names)
    first = ", ".join(listed[:5])
    return f"{first} and {len(listed) - 5:,} more {noun}" if listed[5:] else first


def _utc(given: datetime | None, name: str) -> datetime | None:
    if given is None:
        return None
    try:
        at = given.replace(tzinfo=timezone.utc) if given.tzinfo is None else given.astimezone(timezone.utc)
    except OverflowError:
        raise ApiError(400, f"{name} is out of range.") from None
    return max(at, _EPOCH)


def fields_of(line: Line) -> dict[str, Any]:
    """Return the fields of an :class:`AuditEntry`. An unreadable entry has only Airflow's own columns."""
    details = line.details if isinstance(line.details, entries.Decision) else _NO_ANSWER
    answer = details if isinstance(details, entries.Answer) else _NO_ANSWER
    snapshot = snapshots.in_entry(details)
    return {
        "id": line.id,
        "when": line.when,
        "who": line.who,
        "dag_id": line.dag_id or "",
        "run_id": line.run_id,
        "task_id": line.task_id,
        "map_index": -1 if line.map_index is None else line.map_index,
        "iteration": line.iteration or details.iteration,
        "try_number": line.try_number,
        "approval_key": details.approval_key,
        "chosen_options": details.chosen_options or [],
        "params_input": answer.params_input or {},
        "comment": answer.comment,
        "channel": details.channel,
        "digest": details.digest,
        "for_whom": answer.on_behalf_of and answer.on_behalf_of.name,
        "requester": details.requester and details.requester.name,
        "question": snapshot and snapshots.as_json(snapshot),
    }
