"""The timeline of a request: votes, comments, corrections and reassignments."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta, timezone
from typing import Any

from airflow_handoff._store import attempts, keys
from airflow_handoff.hitl.fields import Formats, display
from airflow_handoff.hitl.question import COMMENT, REJECT, Vote
from airflow_handoff.server.errors import ApiError
from airflow_handoff.server.models import AuditEntry
from airflow_handoff.server.pages.status import requester, verb
from airflow_handoff.server.services import audit, recovery
from airflow_handoff.server.services.request import OpenRequest, RequestStatus
from airflow_handoff.server.services.runs import Outcome

#: An audit log entry may be timestamped slightly before its answer.
_CLOCK_SLACK = timedelta(seconds=1)


@dataclass(frozen=True)
class Entry:
    """One event.

    :param notes: Short remarks, such as the channel or that the vote no longer counts.
    """

    at: datetime | None
    user: str
    action: str
    comment: str | None = None
    changes: Sequence[display.Change] = ()
    notes: Sequence[str] = ()

    def is_logged_as(self, other: Entry) -> bool:
        """Return whether *other* can be a later record of this event."""
        in_order = not (self.at and other.at) or other.at >= self.at - _CLOCK_SLACK
        return in_order and self.user == other.user and other.action.startswith(self.action)


def basic_timeline(request: OpenRequest, formats: Formats) -> list[Entry]:
    """Return the events that anyone who can see the request may see."""
    return _sorted([*_started(request), *_visible_answers(request, formats)])


def full_timeline(
    request: OpenRequest, user: Any, outcome: Outcome | None, formats: Formats
) -> tuple[list[Entry], str | None]:
    """Add the audit log entries that *user* may read. Blocks on the database.

    :returns: The events, and a message if some are hidden from the user.
    """
    record = request.record
    visible = _visible_answers(request, formats)
    # The outcome is an XCom, so it only annotates entries that the user may read anyway.
    recorded = list(_stored_votes(request, outcome or {}, formats))
    logged, withheld = _audit_entries(request, user)
    asked_again = request.state is not None or any(one.try_number == record.try_number for one in logged)
    entries = list(_started(request))
    for one in logged:
        entry = Entry(one.when, one.who or "", _action(one.chosen_options, one.for_whom), one.comment)
        shown = _pop_match(visible, entry)
        match = _pop_match(recorded, entry) or shown
        notes = [*([via(one.channel)] if one.channel else ()), *(match.notes if match else ())]
        if one.try_number and one.try_number < record.try_number:
            notes.append(f"attempt {one.try_number}")
            # With a custom XCom backend, the outcome does not show which answers counted.
            if not (match and match.notes) and (
                match or (asked_again and "answer" in (outcome or ["answer"]))
            ):
                notes.append(f"{'counted' if match else 'asked again'} in attempt {record.try_number}")
        entries.append(
            replace(entry, changes=(match and match.changes) or (shown.changes if shown else ()), notes=notes)
        )
    has_more = record.try_number > 1 or len((outcome or {}).get("votes") or ()) > 1
    return _sorted([*entries, *visible, *_reassignments(request)]), withheld if has_more else None


def _sorted(entries: list[Entry]) -> list[Entry]:
    return sorted(entries, key=lambda entry: entry.at or datetime.now(timezone.utc))


def _pop_match(entries: list[Entry], logged: Entry) -> Entry | None:
    index = next((index for index, entry in enumerate(entries) if entry.is_logged_as(logged)), None)
    return None if index is None else entries.pop(index)


def _action(options: Sequence[str], delegator: str | None) -> str:
    return f"{verb(options)} on behalf of {delegator}" if delegator else verb(options)


def _started(request: OpenRequest) -> Iterator[Entry]:
    if request.record.started_at:
        yield Entry(request.record.started_at, requester(request), "started the run")


def _visible_answers(request: OpenRequest, formats: Formats) -> list[Entry]:
    """Return the answers in the request's state and in its HITL row."""
    state, row, entries = request.state, request.record.row, list[Entry]()
    if state is not None:
        entries += _stored_votes(request, {"earlier": state.earlier, "votes": state.votes}, formats)
        for invalid in state.refused:
            name = invalid.respondent.name if invalid.respondent else "A user"
            entries.append(Entry(invalid.at, name, "sent an invalid answer", " ".join(invalid.reasons)))
    if row and row.responded_at and request.status is not RequestStatus.NOT_ASKED:
        form, comment = request.question.form, row.params_input.get(COMMENT)
        before = {name: value for name, value in display.defaults(form).items() if name != COMMENT}
        changes = (
            [] if REJECT in row.chosen_options else display.changes(form, before, row.params_input, formats)
        )
        name = (row.responded_by or {}).get("name") or "The timeout default"
        entries.append(Entry(row.responded_at, name, verb(row.chosen_options), comment, changes))
    return entries


def _stored_votes(request: OpenRequest, stored: Outcome, formats: Formats) -> Iterator[Entry]:
    counted = stored.get("votes") or ([stored["answer"]] if stored.get("answer") else ())
    for votes, notes in ((stored.get("earlier") or (), ["asked again after a change"]), (counted, [])):
        for vote in map(Vote.model_validate, votes):
            before, after = ({name: pair[side] for name, pair in vote.changed.items()} for side in (0, 1))
            yield Entry(
                vote.responded_at,
                vote.respondent.name if vote.respondent else "",
                _action(vote.chosen_options, vote.on_behalf_of.name if vote.on_behalf_of else None),
                vote.comment,
                display.changes(request.question.form if request.record.row else {}, before, after, formats),
                notes,
            )


def _audit_entries(request: OpenRequest, user: Any) -> tuple[list[AuditEntry], str | None]:
    record = request.record
    query = audit.AuditQuery(
        dag_id=record.dag_id,
        run_id=record.run_id,
        task_id=record.task_id,
        iteration=record.iteration,
        limit=1000,
    )
    try:
        found = audit.read(user, query)
    except ApiError:
        return [], None
    # Entries of a deleted run with the same ID are not part of this request.
    since = attempts.run_created_at(record.dag_id, record.run_id)
    return [
        one for one in found.entries if one.map_index == record.map_index and one.when >= since
    ], found.withheld


def _reassignments(request: OpenRequest) -> Iterator[Entry]:
    for line in recovery.entries_of(request.record, keys.Event.REASSIGNED):
        facts = line.facts
        action = f"reassigned from {facts.get('from')} to {facts.get('to')}"
        yield Entry(line.when, line.who or "", action, facts.get("note"))


def via(channel: str) -> str:
    """Describe the channel of an answer."""
    return "via REST API" if channel == "answer" else f"via {channel}"
