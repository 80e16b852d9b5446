"""Tickets: audit log entries that hold the place of a delayed answer.

A ticket does not contain the answer. One that expires without being released shows that its user was turned
away. Entries are never changed: the latest one with a key renews or releases that ticket. Places and expiry
use the database's clock, which all API servers share.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any, NamedTuple

from airflow.models.log import Log
from airflow.utils.session import create_session
from sqlalchemy import literal_column, select

from airflow_handoff._schema import entries
from airflow_handoff._schema.keys import Event
from airflow_handoff._store import audit_log
from airflow_handoff._store.records import RequestRecord
from airflow_handoff._store.sql import get_dialect, open_read_session

if TYPE_CHECKING:
    from sqlalchemy.orm import Session

#: The key of the ticket that a requester takes to withdraw a request.
WITHDRAWAL_KEY = "withdrawal"
#: The current Unix time, with fractions of a second.
_UNIX_TIME_SQL = {
    "postgresql": "EXTRACT(EPOCH FROM clock_timestamp())",
    "mysql": "UNIX_TIMESTAMP(NOW(6))",
    "sqlite": "(julianday('now') - 2440587.5) * 86400",
}


class Ticket(NamedTuple):
    """The place of an answer among those that are waiting for the same request.

    :param place: When it arrived, by the database's clock.
    :param key: Identifies the user and the content of the answer.
    :param arrived_at: When it arrived, by the API server's clock. This is compared with the deadline.
    :param question_number: The round or ``ask()`` call that was open then.
    :param digest: The digest of that question.
    """

    place: float
    key: str
    arrived_at: datetime
    question_number: int
    digest: str | None = None


def read_tickets(record: RequestRecord) -> list[Ticket]:
    """Return the valid tickets of an attempt, in order."""
    with open_read_session() as session:
        return read_tickets_by_attempt(session, [record])[record.ti_id]


def read_tickets_by_attempt(session: Session, records: Sequence[RequestRecord]) -> dict[str, list[Ticket]]:
    """Return the valid tickets of several attempts in order, by attempt ID."""
    columns = ("dag_id", "task_id", "run_id", "map_index")
    same_tasks = (getattr(Log, name).in_({getattr(record, name) for record in records}) for name in columns)
    is_ticket = audit_log.match_task_events([Event.TICKET])
    query = select(Log.extra, _select_unix_time()).where(is_ticket, *same_tasks).order_by(Log.id)
    tickets_by_attempt: dict[str, dict[str, Ticket]] = defaultdict(dict)
    for extra, now in session.execute(query):
        details = entries.parse_details(Event.TICKET, extra)
        if not isinstance(details, entries.Ticket):
            continue
        attempt_tickets = tickets_by_attempt[details.ti_id or ""]
        if details.released or details.arrived_at is None or details.expires <= float(now):
            attempt_tickets.pop(details.key, None)
        else:
            attempt_tickets[details.key] = Ticket(
                details.place, details.key, details.arrived_at, details.question_number, details.digest
            )
    return {record.ti_id: sorted(tickets_by_attempt[record.ti_id].values()) for record in records}


def read_database_time() -> float:
    """Return the database's time."""
    with open_read_session() as session:
        return float(session.scalar(select(_select_unix_time())))


def write_ticket(
    record: RequestRecord, username: str, respondent: entries.User, ticket: Ticket, expires: float
) -> None:
    """Take or renew a ticket."""
    details = entries.Ticket(**ticket._asdict(), respondent=respondent, expires=expires)
    audit_log.append_entry(details, record, username)


def release_ticket(record: RequestRecord, username: str, key: str) -> None:
    """Release a ticket in a separate transaction."""
    with create_session(scoped=False) as session:
        session.add(build_release_entry(record, username, key))


def build_release_entry(record: RequestRecord, username: str, key: str) -> Log:
    """Build the entry that releases a ticket, for the caller's transaction."""
    return audit_log.build_entry(entries.Ticket(key=key, released=True), record, username)


def _select_unix_time() -> Any:
    return literal_column(_UNIX_TIME_SQL[get_dialect()])
