"""The timeline of a request: votes, comments, corrections and reassignments."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta, timezone
from typing import Any

from airflow_handoff._airflow import apiserver
from airflow_handoff._store import attempts
from airflow_handoff._store.audit_log import LogEntry
from airflow_handoff._store.keys import Event
from airflow_handoff.hitl import channels
from airflow_handoff.hitl.fields import Formats, display
from airflow_handoff.hitl.question import PATCH_FIELDS, REJECT, Vote, comment_in
from airflow_handoff.hitl.review import Patch
from airflow_handoff.hitl.state import ShownTable
from airflow_handoff.server.pages.status import requester, verb
from airflow_handoff.server.services import audit, changes, decisions, files
from airflow_handoff.server.services.request import OpenRequest, RequestStatus
from airflow_handoff.server.services.runs import Outcome, outcomes_of

#: An audit log entry may be timestamped slightly before its answer.
_CLOCK_SLACK = timedelta(seconds=1)
_NOTICEABLE = timedelta(seconds=10)
#: Describes the old and new value of each form field.
Compare = Callable[[Mapping[str, Any]], Sequence[display.Change]]
INVALID = "sent an invalid answer"
_ASKED_AGAIN = "asked again after a change"
_WITHHELD = "Showing only your own answers to earlier attempts. Others require permission to read audit logs."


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
    #: The other users that *action* ends with, each after a phrase such as "on behalf of".
    others: Sequence[tuple[str, str]] = ()
    #: When an answer was sent, if it was saved noticeably later.
    sent_at: datetime | None = None

    @property
    def is_void(self) -> bool:
        """Whether it is a vote that no longer counts."""
        return not {"not counted", _ASKED_AGAIN}.isdisjoint(self.notes)

    def described(self, names: Mapping[str, str]) -> str:
        """Return the action, with the page's name for each user."""
        return " ".join([self.action, *(f"{phrase} {names[name]}" for phrase, name in self.others)])

    def is_logged_as(self, line: LogEntry) -> bool:
        """Return whether *line* can be the audit log's record of this answer."""
        # A request may refer to the user by email address, but the audit log has the username.
        names = (line.who, (line.facts.get("respondent") or {}).get("name"))
        if self.user not in names or not action(line).startswith(self.action):
            return False
        if self.at and "responded_at" in line.facts:
            return abs(decisions.answered_at(line) - self.at) < _CLOCK_SLACK
        return self.at is None or line.when >= self.at - _CLOCK_SLACK


def timeline(request: OpenRequest, formats: Formats, user: Any = None) -> tuple[list[Entry], str | None]:
    """Return the events of a request. Blocks on the database.

    Everyone who can see a request sees its votes, both while it is pending and afterwards.

    :param user: A logged-in user, who may be permitted to see more of the audit log.
    :returns: The events, and a message if some are hidden from the user.
    """
    record, (entries, withheld) = request.record, answers(request, formats, user)
    if (started := record.started_at) is None:
        return entries, withheld
    if entries and entries[0].at and entries[0].at < started:  # Clearing a finished run resets its start.
        started = attempts.run_created_at(record.dag_id, record.run_id)
    return [Entry(started, requester(request), "started the run"), *entries], withheld


def answers(request: OpenRequest, formats: Formats, user: Any = None) -> tuple[list[Entry], str | None]:
    """Like :func:`timeline`, but without the start of the run."""
    record = request.record
    # Entries of a deleted run with the same ID are not part of this request.
    since = attempts.run_created_at(record.dag_id, record.run_id)
    lines = audit.read_entries(
        request.task_key, Event.REASSIGNED, *decisions.EVENTS, since=since, limit=5_000
    )
    outcome = {} if request.status is RequestStatus.OPEN else outcomes_of([request]).get(record.ti_id, {})
    # Users can edit the outcome XCom, so it only annotates entries of the audit log.
    compare = _comparison(request, lines, outcome, formats)
    visible, recorded = _visible_answers(request, compare), list(_stored_votes(outcome, compare))
    effects = decisions.effects_within(lines)
    current = {one.id for one in attempts.read(record).current} if record.try_number > 1 else {record.ti_id}
    is_auditor = user is not None and apiserver.may_access(user, "GET", "AUDIT_LOG", record.dag_id)
    asked_again = request.state is not None or any(one.try_number == record.try_number for one in lines)
    entries, withheld = list(_other_events(lines, user)), None
    for line in (line for line in lines if line.event == Event.ANSWER):
        shown = _pop_match(visible, line)
        match = _pop_match(recorded, line) or shown
        is_vote = "changed" in line.facts and line.facts.get("ti_id") in current
        if not (match or is_vote or is_auditor or (user is not None and line.who == user.get_name())):
            withheld = _WITHHELD
            continue
        if line.id in effects:
            is_void = effects[line.id].counted is False
        else:  # A pending request has dropped a vote that was replaced or invalid.
            is_void = request.status is RequestStatus.OPEN and is_vote and not match
        notes = list(match.notes if match and match.notes else ["not counted"] if is_void else ())
        if line.try_number and line.try_number < record.try_number:
            counted = match or (line.id in effects and line.facts.get("ti_id") in current)
            again = [f"{'counted' if counted else 'asked again'} in attempt {record.try_number}"]
            notes += [
                f"attempt {line.try_number}",
                *(again if not notes and (counted or asked_again) else ()),
            ]
        found = (match and match.changes) or (shown and shown.changes)
        entry = logged(line)
        found = found or compare(line.facts.get("changed") or {}) or list(changes.shown(line, formats))
        entries.append(replace(entry, changes=found, notes=[*entry.notes, *notes]))
    return _sorted([*entries, *visible]), withheld if user is not None else None


def action(line: LogEntry) -> str:
    """Describe what the user of an audit log entry did."""
    if line.event == Event.ANSWER:
        return verb(line.facts.get("chosen_options") or ())
    return {
        Event.WITHDRAWN: "withdrew the request",
        Event.MARKED: "marked the task as successful",
        Event.REASSIGNED: "reassigned",
    }.get(line.event, "")


def logged(line: LogEntry) -> Entry:
    """Convert an audit log entry."""
    facts = line.facts
    channel = facts.get("channel", facts.get("door")) if line.event == Event.ANSWER else None
    notes = [f"via {channels.label(channel)}"] if channel else []
    comment = facts.get("comment") or facts.get("note")
    others = [(side, str(facts.get(side))) for side in ("from", "to") if line.event == Event.REASSIGNED]
    others += [("on behalf of", facts["on_behalf_of"]["name"])] if facts.get("on_behalf_of") else []
    at = decisions.answered_at(line)
    arrived_at = datetime.fromisoformat(facts["arrived_at"]) if "arrived_at" in facts else at
    sent_at = arrived_at if at - arrived_at > _NOTICEABLE else None
    return Entry(at, line.who or "", action(line), comment, (), notes, others, sent_at)


def _other_events(lines: Sequence[LogEntry], user: Any) -> Iterator[Entry]:
    """Yield withdrawals, marks and, for logged-in users, reassignments."""
    events = (Event.WITHDRAWN, Event.MARKED, *([Event.REASSIGNED] if user is not None else ()))
    return (logged(line) for line in lines if line.event in events)


def _sorted(entries: list[Entry]) -> list[Entry]:
    return sorted(entries, key=lambda entry: entry.at or datetime.now(timezone.utc))


def _pop_match(entries: list[Entry], line: LogEntry) -> Entry | None:
    index = next((index for index, entry in enumerate(entries) if entry.is_logged_as(line)), None)
    return None if index is None else entries.pop(index)


def _visible_answers(request: OpenRequest, compare: Compare) -> list[Entry]:
    """Return the answers in the request's state and in its HITL row."""
    state, row, entries = request.state, request.record.row, list[Entry]()
    if state is not None:
        entries += _stored_votes({"earlier": state.earlier, "votes": state.votes}, compare)
        for invalid in state.refused:
            name = invalid.respondent.name if invalid.respondent else "A user"
            entries.append(Entry(invalid.at, name, INVALID, " ".join(invalid.reasons)))
    if row and row.responded_at and request.status is not RequestStatus.NOT_ASKED:
        before, comment = display.defaults(request.question.form), comment_in(row.params_input)
        changed = {name: (before[name], value) for name, value in row.params_input.items() if name in before}
        found = [] if REJECT in row.chosen_options else compare(changed)
        name = (row.responded_by or {}).get("name") or "The timeout default"
        entries.append(Entry(row.responded_at, name, verb(row.chosen_options), comment, found))
    return entries


def _stored_votes(stored: Outcome, compare: Compare) -> Iterator[Entry]:
    counted = stored.get("votes") or ([stored["answer"]] if stored.get("answer") else ())
    for votes, notes in ((stored.get("earlier") or (), [_ASKED_AGAIN]), (counted, [])):
        for vote in map(Vote.model_validate, votes):
            yield Entry(
                vote.responded_at,
                vote.respondent.name if vote.respondent else "",
                verb(vote.chosen_options),
                vote.comment,
                compare(vote.changed),
                notes,
                [("on behalf of", vote.on_behalf_of.name)] if vote.on_behalf_of else (),
            )


def _comparison(
    request: OpenRequest, lines: Sequence[LogEntry], outcome: Outcome, formats: Formats
) -> Compare:
    """Return a function that describes corrections. It reads the request's table once, if it needs it."""
    own = (one.facts.get("question") for one in lines if one.facts.get("ti_id") == request.record.ti_id)
    stored = next((one["table"] for one in (*own, outcome.get("result")) if one and one.get("table")), None)
    table = request.state.table if request.state else stored and ShownTable.model_validate(stored)
    read = functools.cache(lambda: files.read_table(request.record, table) if table else None)
    form = request.question.form if request.record.row else {}

    def compare(changed: Mapping[str, Any]) -> list[display.Change]:
        before, after = ({name: pair[side] for name, pair in changed.items()} for side in (0, 1))
        old, new = Patch.of(before), Patch.of(after)
        others = {name: value for name, value in before.items() if not (table and name in PATCH_FIELDS)}
        found = display.changes(form, others, after, formats, audit.masked)
        review = read() if old != new else None
        return found + (
            [review.described(one, formats) for one in review.changes(old, new)] if review else []
        )

    return compare
