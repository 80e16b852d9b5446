"""The timeline of a request: votes, comments, corrections and reassignments."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta, timezone
from typing import Any

from airflow_handoff._airflow import apiserver
from airflow_handoff._schema import entries as kinds
from airflow_handoff._schema.keys import Event
from airflow_handoff._store import attempts, audit_log
from airflow_handoff._store.audit_log import Line, LogEntry
from airflow_handoff.hitl.fields import Formats, display
from airflow_handoff.hitl.presentation import channels
from airflow_handoff.hitl.question import PATCH_FIELDS, REJECT, Vote, comment_in
from airflow_handoff.hitl.state import ShownTable
from airflow_handoff.hitl.tables.review import Patch
from airflow_handoff.server.pages.status import requester, verb
from airflow_handoff.server.pages.table.index import load as load_table
from airflow_handoff.server.services.audit import corrected_cells, effects, masking, reading, snapshots
from airflow_handoff.server.services.lists.runs import Outcome, outcomes_of
from airflow_handoff.server.services.request import OpenRequest, RequestStatus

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
    #: The chosen options, if it is a valid answer.
    options: Sequence[str] | None = None

    @property
    def is_void(self) -> bool:
        """Whether it is a vote that no longer counts."""
        return not {"not counted", _ASKED_AGAIN}.isdisjoint(self.notes)

    def described(self, names: Mapping[str, str]) -> str:
        """Return the action, with the page's name for each user."""
        return " ".join([self.action, *(f"{phrase} {names[name]}" for phrase, name in self.others)])

    def is_logged_as(self, line: LogEntry[kinds.Answer]) -> bool:
        """Return whether *line* can be the audit log's record of this answer."""
        answer = line.details
        # A request may refer to the user by email address, but the audit log has the username.
        names = (line.who, reading.respondent_of(line).name)
        if self.user not in names or self.options is None or list(self.options) != answer.chosen_options:
            return False
        if self.at and answer.responded_at:
            return abs(answer.responded_at - self.at) < _CLOCK_SLACK
        return self.at is None or line.when >= self.at - _CLOCK_SLACK


def timeline(request: OpenRequest, formats: Formats, user: Any = None) -> tuple[list[Entry], str | None]:
    """Return the events of a request. Blocks on the database.

    Everyone who can see a request sees its votes, both while it is pending and afterwards.

    :param user: A logged-in user, who may be permitted to see more of the audit log.
    :returns: The events, and a message if some are hidden from the user.
    """
    record = request.record
    entries, withheld = answers(request, formats, user)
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
    lines = reading.read_entries(
        request.task_key, Event.REASSIGNED, *effects.EVENTS, since=since, limit=5_000
    )
    outcome = {} if request.status is RequestStatus.OPEN else outcomes_of([request]).get(record.ti_id, {})
    # Users can edit the outcome XCom, so it only annotates entries of the audit log.
    compare = _comparison(request, lines, outcome, formats)
    visible = _visible_answers(request, compare)
    recorded = list(_stored_votes(outcome, compare))
    remarks = _Remarks(request, lines)
    is_auditor = user is not None and apiserver.may_access(user, "GET", "AUDIT_LOG", record.dag_id)
    entries = list(_other_events(lines, user))
    withheld = None
    for line in audit_log.only(lines, kinds.Answer):
        shown = _pop_match(visible, line)
        match = _pop_match(recorded, line) or shown
        is_own = user is not None and line.who == user.get_name()
        if not (match or remarks.is_current_vote(line) or is_auditor or is_own):
            withheld = _WITHHELD
            continue
        entry = logged(line)
        found = _changes_of(line, (match, shown), compare, formats)
        entries.append(replace(entry, changes=found, notes=[*entry.notes, *remarks.about(line, match)]))
    return _sorted([*entries, *visible]), withheld if user is not None else None


def _changes_of(
    line: LogEntry[kinds.Answer], matches: Sequence[Entry | None], compare: Compare, formats: Formats
) -> Sequence[display.Change]:
    """Describe an answer's corrections, preferably from its vote, with which the form's labels are known."""
    of_vote = next((match.changes for match in matches if match and match.changes), None)
    return (
        of_vote
        or compare(line.details.changed or {})
        or [one.shown(formats) for one in corrected_cells.corrections(line)]
    )


class _Remarks:
    """Says whether the answers in the audit log still count for a request."""

    def __init__(self, request: OpenRequest, lines: Sequence[Line]) -> None:
        record = request.record
        self._request = request
        self._effects = effects.within(lines)
        self._current = {record.ti_id}
        if record.try_number > 1:
            self._current = {one.id for one in attempts.read(record).current}
        self._has_asked = request.state is not None or any(
            one.try_number == record.try_number for one in lines
        )

    def is_current_vote(self, line: LogEntry[kinds.Answer]) -> bool:
        """Return whether an entry is a vote that was cast since the last clear."""
        return line.details.is_vote and line.details.ti_id in self._current

    def about(self, line: LogEntry[kinds.Answer], match: Entry | None) -> list[str]:
        """Return the notes for an answer.

        :param match: The same answer in the request's state or outcome.
        """
        if line.id in self._effects:
            is_void = self._effects[line.id].counted is False
        else:  # A pending request has dropped a vote that was replaced or invalid.
            is_void = self._request.status is RequestStatus.OPEN and self.is_current_vote(line) and not match
        notes = list(match.notes) if match else []
        if is_void and not notes:
            notes.append("not counted")
        attempt = self._request.record.try_number
        if not line.try_number or line.try_number >= attempt:
            return notes
        if notes:
            return [*notes, f"attempt {line.try_number}"]
        notes.append(f"attempt {line.try_number}")
        if match or (line.id in self._effects and line.details.ti_id in self._current):
            notes.append(f"counted in attempt {attempt}")
        elif self._has_asked:
            notes.append(f"asked again in attempt {attempt}")
        return notes


def action(line: Line) -> str:
    """Describe what the user of an audit log entry did."""
    match line.details:
        case kinds.Answer(chosen_options=options):
            return verb(options or ())
        case kinds.Withdrawn():
            return "withdrew the request"
        case kinds.Marked():
            return "marked the task as successful"
        case kinds.Reassigned():
            return "reassigned"
        case kinds.Unreadable():
            return "left an entry that cannot be read"
    return ""


def logged(line: Line) -> Entry:
    """Convert an audit log entry."""
    entry = Entry(line.when, line.who or "", action(line))
    match line.details:
        case kinds.Answer() as answer:
            at = answer.responded_at or line.when
            was_delayed = answer.arrived_at is not None and at - answer.arrived_at > _NOTICEABLE
            return replace(
                entry,
                at=at,
                comment=answer.comment or None,
                notes=[f"via {channels.label(answer.channel)}"] if answer.channel else [],
                others=[("on behalf of", answer.on_behalf_of.name)] if answer.on_behalf_of else [],
                sent_at=answer.arrived_at if was_delayed else None,
            )
        case kinds.Withdrawn(note=note):
            return replace(entry, comment=note)
        case kinds.Reassigned(note=note, delegator=delegator, receiver=receiver):
            return replace(entry, comment=note, others=[("from", str(delegator)), ("to", str(receiver))])
        case kinds.Unreadable(problem=problem):
            return replace(entry, notes=[f"audit log entry {line.id}", problem])
    return entry


def _other_events(lines: Sequence[Line], user: Any) -> Iterator[Entry]:
    """Yield withdrawals, marks and, for logged-in users, reassignments and unreadable entries."""
    for line in lines:
        is_public = isinstance(line.details, kinds.Withdrawn | kinds.Marked)
        if is_public or (user is not None and isinstance(line.details, kinds.Reassigned | kinds.Unreadable)):
            yield logged(line)


def _sorted(entries: list[Entry]) -> list[Entry]:
    return sorted(entries, key=lambda entry: entry.at or datetime.now(timezone.utc))


def _pop_match(entries: list[Entry], line: LogEntry[kinds.Answer]) -> Entry | None:
    index = next((index for index, entry in enumerate(entries) if entry.is_logged_as(line)), None)
    return None if index is None else entries.pop(index)


def _visible_answers(request: OpenRequest, compare: Compare) -> list[Entry]:
    """Return the answers in the request's state and in its HITL row."""
    state = request.state
    row = request.record.row
    entries = list[Entry]()
    if state is not None:
        entries += _stored_votes({"earlier": state.earlier, "votes": state.votes}, compare)
        for invalid in state.refused:
            name = invalid.respondent.name if invalid.respondent else "A user"
            entries.append(Entry(invalid.at, name, INVALID, " ".join(invalid.reasons)))
    if row and row.responded_at and request.status is not RequestStatus.NOT_ASKED:
        before = display.defaults(request.question.form)
        comment = comment_in(row.params_input)
        changed = {name: (before[name], value) for name, value in row.params_input.items() if name in before}
        found = [] if REJECT in row.chosen_options else compare(changed)
        name = (row.responded_by or {}).get("name") or "The timeout default"
        entries.append(
            Entry(
                row.responded_at, name, verb(row.chosen_options), comment, found, options=row.chosen_options
            )
        )
    return entries


def _stored_votes(stored: Outcome, compare: Compare) -> Iterator[Entry]:
    counted = stored.get("votes") or ([stored["answer"]] if stored.get("answer") else ())
    votes = [Vote.model_validate(one) for one in counted]
    rejecting = [vote.respondent for vote in votes if not vote.approved]
    for vote in map(Vote.model_validate, stored.get("earlier") or ()):
        is_replaced = vote.changed and vote.respondent in rejecting
        yield _of_vote(vote, compare, ["not counted" if is_replaced else _ASKED_AGAIN])
    for vote in votes:
        yield _of_vote(vote, compare, [])


def _of_vote(vote: Vote, compare: Compare, notes: Sequence[str]) -> Entry:
    return Entry(
        vote.responded_at,
        vote.respondent.name if vote.respondent else "",
        verb(vote.chosen_options),
        vote.comment,
        compare(vote.changed),
        notes,
        [("on behalf of", vote.on_behalf_of.name)] if vote.on_behalf_of else (),
        options=vote.chosen_options,
    )


def _table_of(request: OpenRequest, lines: Sequence[Line], outcome: Outcome) -> ShownTable | None:
    if request.state:
        return request.state.table
    for details in (line.details for line in audit_log.only(lines, kinds.AboutRequest)):
        if details.ti_id == request.record.ti_id and details.question and details.question.table:
            return snapshots.shown_table(details.question.table)
    stored = (outcome.get("result") or {}).get("table")
    return ShownTable.model_validate(stored) if stored else None


def _comparison(request: OpenRequest, lines: Sequence[Line], outcome: Outcome, formats: Formats) -> Compare:
    """Return a function that describes corrections. It reads the request's table once, if it needs it."""
    table = _table_of(request, lines, outcome)
    read = functools.cache(lambda: load_table(request.record, table) if table else None)
    form = request.question.form if request.record.row else {}
    redact = masking.for_result(request.state.result if request.state else None)

    def compare(changed: Mapping[str, Any]) -> list[display.Change]:
        before, after = ({name: pair[side] for name, pair in changed.items()} for side in (0, 1))
        old = Patch.of(before)
        new = Patch.of(after)
        others = {name: value for name, value in before.items() if not (table and name in PATCH_FIELDS)}
        found = display.changes(form, others, after, formats, redact)
        if old != new and (rows := read()):
            found += [correction.shown(formats) for correction in rows.review.changes(old, new)]
        return found

    return compare
